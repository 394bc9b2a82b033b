// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/cnitest"
)

// checkFor runs the periodic checks for a while.
func (r *rig) checkFor(d time.Duration) {
	for range d / checkEvery {
		time.Sleep(checkEvery)
		r.checkAll(r.T.Context())
	}
}

// setPlugin stores the NetworkAttachmentDefinition shop/lan, which attaches pods to red with a CNI plugin.
func (r *rig) setPlugin(plugin string) {
	r.Definition.Store(fmt.Sprintf(`{"type": %q, "network": "red"}`, plugin))
}

// listInStatus marks a pod as running, with the annotation that Multus writes for an interface in shop/lan.
func (r *rig) listInStatus(pod *corev1.Pod, mac string) {
	pod.Annotations[statusKey] = fmt.Sprintf(`[{"name": "primary", "interface": "eth0", "default": true},
		{"name": "shop/lan", "interface": %q, "mac": %q}]`, cnitest.FirstNIC, mac)
	pod.Status.Phase = corev1.PodRunning
	r.API.Put(pod.DeepCopy())
}

// The runtime has deleted the pod's first sandbox, so neither a record nor an endpoint shows that the annotation's
// interface was picot's. The agent has restarted too.
func TestStatusOfAFormerSandboxIsNotBelieved(t *testing.T) {
	const otherMAC = "02:00:00:00:00:99"
	for name, x := range map[string]struct {
		// next does what happens to the pod's next sandbox.
		next    func(r *rig, pod *corev1.Pod)
		missing bool
		reads   int64 // the highest number of requests for the definition, if the pod is healthy
	}{
		"Multus does not run": {
			next:    func(*rig, *corev1.Pod) {},
			missing: true,
		},
		"picot attaches it": {
			next: func(r *rig, pod *corev1.Pod) { r.RunPod(pod) },
		},
		"another plugin attaches it, and the definition returns to picot": {
			next: func(r *rig, pod *corev1.Pod) { r.listInStatus(pod, otherMAC) },
		},
		"another plugin gives it the same MAC, and the definition returns to picot": {
			next: func(r *rig, _ *corev1.Pod) {
				r.setPlugin("bridge")
				r.checkFor(checkEvery)
				r.setPlugin("picot")
			},
			reads: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.o.HistoryFile = HistoryPath(r.T.TempDir(), "node")
				r.setPlugin("picot")
				pod := cnitest.PodIn("shop", "web")
				pod.Annotations[multusNetworksKey] = "lan"
				first := r.RunPod(pod)
				r.listInStatus(pod, first.Attachments[0].MAC)
				r.checkFor(checkEvery)
				r.Del(first)
				r.history = readHistory(r.o.HistoryFile, r.o.Log)

				x.next(r, pod)
				r.checkFor(3 * definitionTTL)
				found := r.Report().Findings.WithCode(finding.NetworkInterfaceMissing)
				if (len(found) > 0) != x.missing {
					r.T.Errorf("findings %q; want a missing interface: %t", found.Strings(), x.missing)
				}
				if got := r.DefinitionReads.Load(); !x.missing && got > x.reads {
					r.T.Errorf("the agent read the definition of a healthy pod %d times, want at most %d", got, x.reads)
				}
			})
		})
	}
}

func TestHistoryForgetsAnEndedPod(t *testing.T) {
	inRig(t, func(r *rig) {
		r.o.HistoryFile = HistoryPath(r.T.TempDir(), "node")
		pod := cnitest.PodIn("shop", "web")
		pod.Annotations[multusNetworksKey] = "lan"
		call := r.RunPod(pod)
		r.listInStatus(pod, call.Attachments[0].MAC)
		r.checkFor(checkEvery)
		if saved := readHistory(r.o.HistoryFile, r.o.Log); len(saved[pod.UID]) != 1 {
			r.T.Fatalf("the history is %v, want the pod's interface", saved)
		}
		r.Del(call)
		testkit.Must(r.T, r.o.Client.Core().Pods("shop").Delete(r.T.Context(), "web", metav1.DeleteOptions{}))
		r.checkFor(checkEvery)
		if saved := readHistory(r.o.HistoryFile, r.o.Log); len(saved) > 0 {
			r.T.Errorf("the history is %v, want it empty", saved)
		}
	})
}

func TestHistoryIsSavedAfterAFailedWrite(t *testing.T) {
	inRig(t, func(r *rig) {
		dir := filepath.Join(r.T.TempDir(), "state")
		testkit.Must(r.T, os.WriteFile(dir, nil, 0o600)) // the file keeps the directory from being created
		r.o.HistoryFile = HistoryPath(dir, "node")
		pod := cnitest.PodIn("shop", "web")
		pod.Annotations[multusNetworksKey] = "lan"
		r.listInStatus(pod, r.RunPod(pod).Attachments[0].MAC)
		r.checkFor(checkEvery)
		testkit.Must(r.T, os.Remove(dir))
		r.checkFor(checkEvery)
		if saved := readHistory(r.o.HistoryFile, r.o.Log); len(saved[pod.UID]) != 1 {
			r.T.Errorf("the history is %v, want the pod's interface", saved)
		}
	})
}

func TestSavedHistory(t *testing.T) {
	written, err := json.Marshal(history{"uid": {{Name: "net1", MAC: "02:00:00:00:00:05"}}})
	testkit.Must(t, err)
	savedtest.Check(t, "history.json", written, func(data []byte) (any, error) {
		var got history
		err := json.Unmarshal(data, &got)
		return map[string]any{"history": got, "file": HistoryPath("/state", "node1")}, err
	})
}
