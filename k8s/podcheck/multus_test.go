// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/multus"
)

func (r *rig) wantAsked(key model.EndpointKey, want model.Definitions) {
	r.T.Helper()
	if e, _ := r.o.Source.Endpoint(key); e.Asked != want {
		r.T.Errorf("endpoint %s asked for %q, want %q", key, e.Asked, want)
	}
}

func TestAnEndpointRecordsTheDefinitionThatItsPodAskedFor(t *testing.T) {
	for _, c := range []struct {
		annotation, text, ifname string
		want                     model.Definitions
	}{
		{multus.Annotation, "lan", "net1", "shop/lan"},
		{multus.Annotation, "other, infra/lan", "net2", "infra/lan"},
		{multus.Annotation, "other@net7, lan@Data_1", "Data_1", "shop/lan"},
		{multus.Annotation, "other@net7", "net1", ""},
		{multus.Annotation, `[{"name": "other"}, {"name": "lan", "namespace": "infra"}]`, "net2", "infra/lan"},
		{multus.Annotation, `[{"name": "lan", "interface": "data"}]`, "data", "shop/lan"},
		{multus.DefaultAnnotation, "infra/lan", "eth0", "infra/lan"},
		{wellknown.NetworksAnnotation, "red", "net1", ""},
	} {
		inRig(t, func(r *rig) {
			pod := cnitest.PodIn("shop", "db")
			pod.Annotations[c.annotation] = c.text
			call := r.Request(pod, "red", c.ifname)
			call.Trunk = []cniapi.VLAN{{ID: 20, Network: "blue"}}
			testkit.Must(r.T, r.Add(call))
			for _, a := range call.Attachments {
				r.wantAsked(model.EndpointKey{Namespace: "shop", Name: a.Endpoint}, c.want)
			}
		})
	}
}

func TestAnExistingEndpointGetsTheDefinitionThatMultusReports(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.PodIn("shop", "db")
		call := r.Request(pod, "red", "net1")
		testkit.Must(r.T, r.Add(call))
		pod.Annotations[multus.Annotation] = "edited"
		pod.Annotations[statusKey] = `[{"name": "pods", "interface": "eth0", "default": true}, {"name": "infra/lan", "interface": "net1"}]`
		r.API.Put(pod)
		time.Sleep(time.Second)
		key := cnitest.EndpointKeyOf(call)
		testkit.Must(r.T, r.maintain(r.T.Context(), r.o.Records.Get(key)))
		r.wantAsked(key, "infra/lan")

		pod.Annotations[statusKey] = `[{"name": "shop/open", "interface": "net1"}]`
		r.API.Put(pod)
		time.Sleep(time.Second)
		testkit.Must(r.T, r.maintain(r.T.Context(), r.o.Records.Get(key)))
		r.wantAsked(key, "infra/lan")
		r.wantDefinitions(key, "")
	})
}

func (r *rig) wantDefinitions(key model.EndpointKey, want model.Definitions) {
	r.T.Helper()
	if e, _ := r.o.Source.Endpoint(key); e.Definitions != want {
		r.T.Errorf("endpoint %s has the definitions %q, want %q", key, e.Definitions, want)
	}
}

// storeDefinition writes the definition shop/net into the status of an endpoint.
func (r *rig) storeDefinition(key model.EndpointKey) {
	patch := []byte(`{"status": {"definitions": ["shop/net"]}}`)
	_, err := r.o.Client.Endpoints(key.Namespace).Patch(r.T.Context(), key.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	testkit.Must(r.T, err)
	time.Sleep(time.Second)
}

func TestAMigrationTargetInheritsTheDefinitionsOfItsSource(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := r.VMPod("shop", "vm")
		r.storeDefinition(cnitest.EndpointKeyOf(r.RunPod(pod)))
		target := pod.DeepCopy()
		target.Name = "target"
		target.UID = "target"
		r.wantDefinitions(cnitest.EndpointKeyOf(r.RunPod(target)), "shop/net")
	})
}

func TestOnlyTheSamePodInheritsTheDefinitionsOfASandbox(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := cnitest.PodIn("shop", "db")
		call := r.RunPod(pod)
		key := cnitest.EndpointKeyOf(call)
		r.storeDefinition(key)
		r.Del(call)
		r.forgetEndedPods()
		call = r.RunPod(pod)
		r.wantDefinitions(key, "shop/net")

		r.Del(call)
		pod.UID = "recreated"
		r.RunPod(pod)
		r.wantDefinitions(key, "")
	})
}
