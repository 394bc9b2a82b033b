// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"slices"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

func TestDefinitionIsWrittenOnce(t *testing.T) {
	inRig(t, nil, func(r *rig) {
		r.Put(pod("a", 1))
		r.want(3, "a:Programmed mac1=a")
		r.static.o.Source.AddDefinitions(model.EndpointKey{Namespace: "default", Name: "a"}, "", "infra/lan")
		r.want(1, "a:Programmed mac1=a")
		want := []string{"infra/lan"}
		if got := apisim.All[*v1alpha1.NetworkEndpoint](r.Server)[0].Status.Definitions; !slices.Equal(got, want) {
			r.t.Errorf("the status has the definitions %v, want %v", got, want)
		}
	})
}
