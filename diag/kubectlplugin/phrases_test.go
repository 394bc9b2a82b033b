// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containernetworking/cni/libcni"
	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/multus"
)

func TestErrorOfLibCNINamesThePlugin(t *testing.T) {
	p := withCondition(corev1.Pod{Annotations: map[string]string{multus.Annotation: "red"}},
		corev1.PodCondition{Type: corev1.PodReadyToStartContainers, Status: corev1.ConditionFalse})
	for plugin, reported := range map[string]int{"picot": 1, "macvlan": 0} {
		list, err := libcni.NetworkConfFromBytes(fmt.Appendf(nil, `{"cniVersion": "1.0.0", "name": "red", "plugins": [{"type": %q}]}`, plugin))
		testkit.Must(t, err)
		_, err = libcni.NewCNIConfig([]string{t.TempDir()}, nil).AddNetworkList(t.Context(), list, &libcni.RuntimeConf{ContainerID: "c", IfName: "net1"})

		failure := fromPlugin(fmt.Sprint("Failed to create pod sandbox: ", err))

		if failure != fmt.Sprint(err) || !strings.Contains(failure, plugin) {
			t.Errorf("got %q, want the error %v", failure, err)
		}
		if got := waitingPod(&p, failure); len(got) != reported {
			t.Errorf("%s: got %v, want %d findings", failure, got, reported)
		}
	}
}

// A kubelet reports on its Node only with a container runtime, so this test just looks for the format in its program.
func TestKubeletHasThePhraseForAMissingPodNetwork(t *testing.T) {
	testkit.SkipInCore(t, "the kubelet")
	kubelet := filepath.Join(os.Getenv("KUBERNETES_BIN"), "kubelet")
	if os.Getenv("KUBERNETES_BIN") == "" {
		kubelet = testkit.RequireCached(t, "kubernetes", "scripts/build-apiserver", "./kube")
	}
	program, err := os.ReadFile(kubelet)
	testkit.Must(t, err)
	if !bytes.Contains(program, []byte(noPodNetwork+": %v")) {
		t.Errorf("%s lacks the message %q", kubelet, noPodNetwork)
	}
}
