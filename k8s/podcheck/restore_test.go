// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/cni/cnitest"
)

func TestDeletedEndpointIsRecreatedOnlyForItsOwnPod(t *testing.T) {
	inRig(t, func(r *rig) {
		running := r.RunPod(cnitest.PodIn("shop", "web"))
		r.RunPod(cnitest.PodIn("bank", "web"))
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](r.API) {
			r.API.Delete(e)
		}
		r.RunPod(cnitest.PodIn("bank", "db"))
		for _, name := range []string{"web", "db"} {
			successor := cnitest.PodIn("bank", name)
			successor.UID += "-successor"
			r.API.Put(successor)
		}
		for range 2 {
			time.Sleep(time.Second)
			r.checkAll(r.T.Context())
		}
		r.WantAttached(running)
		e, _ := r.o.Source.Endpoint(cnitest.EndpointKeyOf(running))
		if x := r.o.Records.Get(e.EndpointKey); e.Deleting || x == nil || string(x.Endpoint.UID) != e.UID {
			r.T.Errorf("the endpoint was not recreated and recorded: %+v", e)
		}
	})
}

func TestLateWorkOnAnEarlierPodSparesItsSuccessor(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := r.VMPod("shop", "web")
		earlier := r.RunPod(pod)
		outdated := r.o.Records.Get(cnitest.EndpointKeyOf(earlier))
		pod.UID = "successor"
		successor := r.RunPod(pod)
		r.o.Records.MarkLost(outdated.Key(), outdated.ID)
		r.o.Records.Refresh(outdated)
		testkit.Must(r.T, r.maintain(r.T.Context(), outdated))
		r.Del(earlier)
		r.WantAttached(successor)
		if e, _ := r.o.Source.Endpoint(outdated.Key()); e.Deleting {
			r.T.Error("the successor's endpoint was deleted")
		}
	})
}

func TestEndpointIsNotRecreatedForAnEarlierSandbox(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.PodIn("shop", "web")
		call := r.RunPod(pod)
		earlier := r.o.Records.Get(cnitest.EndpointKeyOf(call))
		r.Del(call)
		successor := *earlier
		successor.ID = "successor"
		r.o.Records.Add(&successor)
		missing, _ := r.o.Source.Endpoint(earlier.Key())
		testkit.Must(r.T, r.recreate(r.T.Context(), earlier, &missing, pod))
		for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](r.API) {
			if e.DeletionTimestamp == nil {
				r.T.Errorf("the endpoint of the earlier sandbox stays: %v", e.Labels)
			}
		}
	})
}

func TestRecreatedEndpointAwaitsOnlyAGuestThatHasNotArrived(t *testing.T) {
	inRig(t, func(r *rig) {
		call := r.Request(r.TargetPod(cnitest.RunsWithLAN, "bridge"), "red", cnitest.LANInPod)
		testkit.Must(r.T, r.Add(call))
		key := cnitest.EndpointKeyOf(call)
		recreate := func(wantIncoming bool) model.EndpointRef {
			r.T.Helper()
			old, _ := r.o.Source.Endpoint(key)
			testkit.Must(r.T, r.server.Remove(r.T.Context(), old.EndpointRef))
			time.Sleep(time.Second)
			r.checkAll(r.T.Context())
			time.Sleep(time.Second)
			e, err := r.o.Client.Endpoints(key.Namespace).Get(r.T.Context(), key.Name, metav1.GetOptions{})
			testkit.Must(r.T, err)
			if string(e.UID) == old.UID || e.Spec.IncomingMigration != wantIncoming || e.Status.Dormant() != wantIncoming {
				r.T.Fatalf("got %+v, want a new endpoint that awaits its guest: %t", e, wantIncoming)
			}
			return model.EndpointRef{EndpointKey: key, UID: string(e.UID)}
		}
		r.Static.Migrated(recreate(true), true)
		time.Sleep(time.Second)
		recreate(false)
	})
}
