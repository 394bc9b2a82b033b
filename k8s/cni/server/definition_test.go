// SPDX-License-Identifier: Apache-2.0

package server

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

func (r *rig) wantAsked(key model.EndpointKey, want model.Definitions) {
	r.t.Helper()
	if e, _ := r.o.Source.Endpoint(key); e.Asked != want {
		r.t.Errorf("endpoint %s asked for %q, want %q", key, e.Asked, want)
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
			pod := podIn("shop", "db")
			pod.Annotations[c.annotation] = c.text
			call := r.request(pod, "red", c.ifname)
			call.Trunk = []cniapi.VLAN{{ID: 20, Network: "blue"}}
			testkit.Must(r.t, r.add(call))
			for _, a := range call.Attachments {
				r.wantAsked(model.EndpointKey{Namespace: "shop", Name: a.Endpoint}, c.want)
			}
		})
	}
}

func TestAnExistingEndpointGetsTheDefinitionThatMultusReports(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := podIn("shop", "db")
		call := r.request(pod, "red", "net1")
		testkit.Must(r.t, r.add(call))
		pod.Annotations[multus.Annotation] = "edited"
		pod.Annotations[statusKey] = `[{"name": "pods", "interface": "eth0", "default": true}, {"name": "infra/lan", "interface": "net1"}]`
		r.api.Put(pod)
		time.Sleep(time.Second)
		key := endpointKeyOf(call)
		testkit.Must(r.t, r.maintain(r.t.Context(), r.records.get(key)))
		r.wantAsked(key, "infra/lan")

		pod.Annotations[statusKey] = `[{"name": "shop/open", "interface": "net1"}]`
		r.api.Put(pod)
		time.Sleep(time.Second)
		testkit.Must(r.t, r.maintain(r.t.Context(), r.records.get(key)))
		r.wantAsked(key, "infra/lan")
		r.wantDefinitions(key, "")
	})
}

func (r *rig) wantDefinitions(key model.EndpointKey, want model.Definitions) {
	r.t.Helper()
	if e, _ := r.o.Source.Endpoint(key); e.Definitions != want {
		r.t.Errorf("endpoint %s has the definitions %q, want %q", key, e.Definitions, want)
	}
}

// storeDefinition writes the definition shop/net into the status of an endpoint.
func (r *rig) storeDefinition(key model.EndpointKey) {
	patch := []byte(`{"status": {"definitions": ["shop/net"]}}`)
	_, err := r.o.Client.Endpoints(key.Namespace).Patch(r.t.Context(), key.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	testkit.Must(r.t, err)
	time.Sleep(time.Second)
}

func TestAMigrationTargetInheritsTheDefinitionsOfItsSource(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := r.vmPod("shop", "vm")
		r.storeDefinition(endpointKeyOf(r.run(pod)))
		target := pod.DeepCopy()
		target.Name = "target"
		target.UID = "target"
		r.wantDefinitions(endpointKeyOf(r.run(target)), "shop/net")
	})
}

func TestOnlyTheSamePodInheritsTheDefinitionsOfASandbox(t *testing.T) {
	inRig(t, func(r *rig) {
		pod := podIn("shop", "db")
		call := r.run(pod)
		key := endpointKeyOf(call)
		r.storeDefinition(key)
		r.del(call)
		r.forgetEndedPods()
		call = r.run(pod)
		r.wantDefinitions(key, "shop/net")

		r.del(call)
		pod.UID = "recreated"
		r.run(pod)
		r.wantDefinitions(key, "")
	})
}
