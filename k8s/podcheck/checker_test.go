// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
)

// The cache truncates huge pod annotations, and the agent reports the truncation. The limit is needed because a tenant
// can change annotations while the pod runs, and the agent parses the annotations at every check.
func TestHugeAnnotationsAreCutAndReported(t *testing.T) {
	for _, key := range []string{wellknown.NetworksAnnotation, multusNetworksKey, statusKey} {
		whole := &corev1.Pod{}
		whole.Annotations = map[string]string{key: "[" + strings.Repeat("{},", 80_000) + "{}]"}
		pod := stripPod(whole)
		if n := len(pod.Annotations[key]); n > cniapi.MaxAnnotation+1 {
			t.Errorf("the cache has %d bytes of %s", n, key)
		}
		if found := absent(pod, nil); key == wellknown.NetworksAnnotation && (len(found) != 1 || !strings.Contains(found[0].Cause, "longer than")) {
			t.Errorf("findings %v, want that the annotation is too long", found)
		}
	}
}

func TestCachedPodIsSmallWhateverATenantWrites(t *testing.T) {
	long := strings.Repeat("x", 100_000)
	whole := &corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodPhase(long)}}
	for i := range 10 {
		whole.OwnerReferences = append(whole.OwnerReferences, metav1.OwnerReference{APIVersion: long, Kind: long, Name: long, UID: "1", Controller: new(i == 5)})
		whole.Status.Conditions = append(whole.Status.Conditions, corev1.PodCondition{Type: corev1.ContainersReady, Status: corev1.ConditionStatus(long)})
	}
	if pod := stripPod(whole); pod.Size() > 2000 || metav1.GetControllerOf(pod) == nil {
		t.Errorf("the cache has %d bytes and %d owners", pod.Size(), len(pod.OwnerReferences))
	}
}

func TestLabelsAndReadinessComeFromTheEndpointsOwnPod(t *testing.T) {
	inRig(t, func(r *rig) {
		// Static pods are matched without their UIDs, so only their names tell them apart.
		static := func(namespace, name string) *corev1.Pod {
			pod := cnitest.PodIn(namespace, name)
			pod.Annotations[corev1.MirrorPodAnnotationKey] = "hash"
			return pod
		}
		changed := r.RunPod(static("shop", "web"))
		all := []*cniapi.Request{changed, r.RunPod(static("bank", "web")), r.RunPod(static("shop", "db")), r.RunPod(cnitest.PodIn("shop", "job"))}
		for _, pod := range []*corev1.Pod{static("shop", "web"), cnitest.PodIn("shop", "job")} {
			pod.UID += "-successor"
			pod.Labels = map[string]string{"role": "admin"}
			pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.ContainersReady, Status: corev1.ConditionFalse}}
			r.API.Put(pod)
			time.Sleep(time.Second)
			r.relabel("shop/" + pod.Name)
		}
		r.noteUnready()
		for _, call := range all {
			e, _ := r.o.Source.Endpoint(cnitest.EndpointKeyOf(call))
			want := call == changed
			if strings.Contains(string(e.Profile), "admin") != want || r.Unready(e.EndpointKey) != want {
				r.T.Errorf("%v has the labels %q, and is unready: %t", call.Pod, e.Profile, r.Unready(e.EndpointKey))
			}
		}
	})
}
