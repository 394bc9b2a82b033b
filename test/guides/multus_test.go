// SPDX-License-Identifier: Apache-2.0

package guides

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// oneAnnotation has the reason why a file, or its part with a given text, has only one of the two annotations.
var oneAnnotation = map[place]string{
	{"bridge-macvlan-whereabouts.md", ""}:   "its reader has Multus",
	{"install.md", "via-multus"}:            "it shows that Multus works",
	{"outside-address.yaml", ""}:            "the router's eth0 comes from Multus",
	{"pod-on-lan.yaml", ""}:                 "an IPAM plugin requires Multus",
	{"virtual-machines.md", "interface\":"}: "KubeVirt writes the annotation for Multus",
	{"vlan-trunk.md", ""}:                   "a trunk requires Multus",
}

// notGenerated has the reason why a Network has no generated NetworkAttachmentDefinitions.
var notGenerated = map[place]string{
	{"direct-server-return.yaml", ""}:        "it has no pods",
	{"dpu.yaml", ""}:                         "it has no pods",
	{"live-migration.yaml", ""}:              "it has no pods",
	{"network.yaml", ""}:                     "it has no pods",
	{"routes.yaml", ""}:                      "it has no pods",
	{"from-bridge.yaml", ""}:                 "the old definition has the Network's name",
	{"outside-address.yaml", "name: public"}: "each router's definition has its address",
	{"platforms.md", "name: guests"}:         "Harvester refuses a generated definition",
}

// place is a YAML document or a code block. In a list of reasons, text is only a part of it.
type place struct{ file, text string }

// places returns the YAML documents and code blocks of the README, the guides and the examples.
func places(t *testing.T) (all []place) {
	t.Helper()
	paths := append(filesIn(t, Path(""), ".md"), Path(README), filepath.Join(root, "deploy", "demo.yaml"))
	paths = append(paths, filesIn(t, filepath.Join(root, "examples"), ".yaml")...)
	separator := regexp.MustCompile(`(?m)^ *---$`)
	for _, path := range paths {
		for i, part := range strings.Split(textOf(t, path), "```") {
			if strings.HasSuffix(path, ".md") && i%2 == 0 {
				continue // prose
			}
			for _, text := range separator.Split(part, -1) {
				all = append(all, place{filepath.Base(path), text})
			}
		}
	}
	return all
}

// wantEverywhere reports each place that breaks a rule without a reason, and each reason that no place needs.
func wantEverywhere(t *testing.T, reasons map[place]string, rule func(text string) error) {
	t.Helper()
	needed := map[place]bool{}
	for _, p := range places(t) {
		err := rule(p.text)
		if err == nil {
			continue
		}
		listed := false
		for r := range reasons {
			if r.file == p.file && strings.Contains(p.text, r.text) {
				listed = true
				needed[r] = true
			}
		}
		if !listed {
			t.Errorf("%s: %v\n%s", p.file, err, p.text)
		}
	}
	for r, reason := range reasons {
		if !needed[r] {
			t.Errorf("%s follows the rule: delete the reason %q", r.file, reason)
		}
	}
}

// annotationValue matches the rest of an annotation in YAML or in an argument of kubectl. Its group is the value.
const annotationValue = `(?:: +|=)('.*'|"(?:\\.|[^"\\])*"|\[.*\]|[\w@-]+(?:, ?[\w@-]+)+$|[\w$@-]+)`

// requestsIn returns the requests of all annotations with this key, in a form that can be compared.
func requestsIn(t *testing.T, text, key string) (requests []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(`(?m)`+regexp.QuoteMeta(key)+annotationValue).FindAllStringSubmatch(text, -1) {
		value := strings.Trim(m[1], "'")
		if unquoted, err := strconv.Unquote(value); err == nil {
			value = unquoted
		}
		selections, err := cniapi.ParseNetworks(value)
		if err != nil {
			requests = append(requests, value) // a shell variable, or the request of a VM
		}
		for _, s := range selections {
			for _, rate := range []*cniapi.Rate{&s.Bandwidth.Ingress, &s.Bandwidth.Egress} {
				bits, err := model.ParseRate(string(*rate))
				testkit.Must(t, err)
				*rate = cniapi.Rate(fmt.Sprint(bits))
			}
			requests = append(requests, fmt.Sprintf("%+v, default route: %t", s, s.DefaultRoute != nil))
		}
	}
	return requests
}

// Each kind of cluster attaches pods only by its own annotation.
func TestPodsRequestTheSameWithAndWithoutMultus(t *testing.T) {
	notForMultus := regexp.MustCompile(`cncf\.io/networks.*("routes\\?"|Rate\\?": *\\?")`)
	wantEverywhere(t, oneAnnotation, func(text string) error {
		without := requestsIn(t, text, "picot.dev/networks")
		with := requestsIn(t, text, "k8s.v1.cni.cncf.io/networks")
		if !slices.Equal(without, with) {
			return fmt.Errorf("the pods request %q without Multus, but %q with it: give them both annotations", without, with)
		}
		if m := notForMultus.FindString(text); m != "" {
			return fmt.Errorf("%s: the annotation for Multus has no routes, and its rates are plain numbers", m)
		}
		return nil
	})
}

func TestNetworksGenerateTheirDefinitions(t *testing.T) {
	const field = "attachmentDefinitions: Generate"
	wantEverywhere(t, notGenerated, func(text string) error {
		if strings.Contains(text, "kind: Network\n") && !strings.Contains(text, field) {
			return fmt.Errorf("no pod can join the Network through Multus: add %q", field)
		}
		return nil
	})
}

func TestADrainMigratesTheVMs(t *testing.T) {
	const field = "evictionStrategy: LiveMigrateIfPossible"
	wantEverywhere(t, nil, func(text string) error {
		if strings.Contains(text, "kind: VirtualMachine\n") && !strings.Contains(text, field) {
			return fmt.Errorf("a drain would restart the VM: add %q", field)
		}
		return nil
	})
}
