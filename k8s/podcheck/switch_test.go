// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/cni/cnitest"
)

func TestPodHasANoteIfItsReplacementWouldLackAnInterface(t *testing.T) {
	const picotKey = wellknown.NetworksAnnotation
	withMultus := Installation{NoChain: true}
	withoutMultus := Installation{NoMultus: true}
	for name, x := range map[string]struct {
		annotations  []string
		vm           bool
		installation Installation
		remedy       string
	}{
		"before the switch":    {annotations: []string{picotKey}, installation: withoutMultus},
		"after the switch":     {annotations: []string{picotKey}, installation: withMultus, remedy: "Network red with a NetworkAttachmentDefinition"},
		"Multus is missing":    {annotations: []string{picotKey}, installation: Installation{NoChain: true, NoMultus: true}, remedy: "cni.multus to false"},
		"both annotations":     {annotations: []string{picotKey, multusNetworksKey}, installation: withMultus},
		"a VM":                 {annotations: []string{picotKey}, vm: true, installation: withMultus},
		"a pod of Multus":      {annotations: []string{multusNetworksKey}, installation: withMultus},
		"after switching back": {annotations: []string{multusNetworksKey}, installation: withoutMultus, remedy: "with the annotation " + picotKey},
		"both, switched back":  {annotations: []string{picotKey, multusNetworksKey}, installation: withoutMultus},
		"Multus still runs":    {annotations: []string{multusNetworksKey}},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				pod := cnitest.PodIn("shop", "web")
				if x.vm {
					pod = r.VMPod("shop", "web")
				}
				for _, key := range x.annotations {
					pod.Annotations[key] = `[{"name": "red"}]`
				}
				r.RunPod(pod)
				r.o.Installer = func() Installation { return x.installation }
				time.Sleep(time.Second)
				r.checkAll(r.T.Context())
				got := r.Report().Findings
				if len(got) != min(len(x.remedy), 1) {
					r.T.Fatalf("got %q, want the remedy %q", got.Strings(), x.remedy)
				}
				for _, f := range got {
					if f.Severity != finding.Note || f.Object.Name != "web" || !strings.Contains(f.Remedy, x.remedy) {
						r.T.Errorf("got %+v, want a note about the pod with the remedy %q", f, x.remedy)
					}
				}
			})
		})
	}
}
