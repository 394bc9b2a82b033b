// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// usualRanges are the default ranges of Services and pods. Cilium's pool is all of 10.0.0.0/8, which leaves too little
// for examples. It hands out that pool from the start, so the list has the part of its first 256 nodes.
var usualRanges = map[string]string{
	"10.0.0.0/16":      "AKS's Services and Cilium's pods",
	"10.1.0.0/16":      "MicroK8s' pods",
	"10.16.0.0/16":     "Kube-OVN's pods",
	"10.42.0.0/15":     "the pods and Services of k3s and RKE2",
	"10.52.0.0/15":     "Harvester's pods and Services",
	"10.96.0.0/12":     "the Services of kubeadm, kind, Talos and EKS",
	"10.128.0.0/14":    "OpenShift's pods",
	"10.152.183.0/24":  "MicroK8s' Services",
	"10.233.0.0/16":    "Kubespray's pods and Services",
	"10.244.0.0/16":    "the pods of Flannel, kind, Talos and AKS",
	"100.64.0.0/10":    "kOps' pods and Services",
	"172.20.0.0/16":    "EKS's Services",
	"172.30.0.0/16":    "OpenShift's Services",
	"192.168.0.0/16":   "Calico's pods",
	"fd00::/104":       "Cilium's pods",
	"fd00:10:16::/64":  "Kube-OVN's pods",
	"fd00:10:96::/112": "kind's Services",
	"fd00:10:244::/56": "kind's pods",
	"fd01::/48":        "OpenShift's pods",
	"fd02::/112":       "OpenShift's Services",
}

// foreignAddresses lists the addresses that picot's examples do not choose. The files have them on purpose.
var foreignAddresses = []struct{ why, files, addresses string }{
	{"the reader's LAN or imported subnet", `.`, `^192\.168\.(1|50)\.`},
	{"the cluster's DNS Service", `.`, `^10\.96\.0\.10$`},
	{"the nodes' LAN in recorded output", `^docs/guides/`, `^172\.30\.0\.`},
	{"a warning about this range", `^docs/guides/platforms\.md$`, `^10\.100\.0\.0/16$`},
	{"a warning about a wide route", `^docs/(reference/cni|guides/virtual-machines)\.md$`, `^10\.0\.0\.0/8$`},
	{"a policy that denies all private ranges", `^examples/masquerade\.yaml$`, `/(8|10|12|16)$`},
	{"nodes without Kubernetes", `^(examples/standalone/|docs/guides/without-kubernetes\.md)`, `^10\.0\.0\.`},
	{"the syntax of a flag or field", `^docs/reference/(cli|fields)\.md$`, `^(10\.0\.0\.|192\.168\.0\.0/16|fd00::/64)`},
}

// A Network or route that overlaps the cluster's own ranges cuts its pods off from Services or other pods. Readers copy
// the addresses of examples, so these must work on a usual cluster.
func TestExamplesAvoidTheUsualRangesOfServicesAndPods(t *testing.T) {
	example := regexp.MustCompile(`^(README\.md|deploy/demo\.yaml|examples/.*|docs/.*\.md)$`)
	address := regexp.MustCompile(`\b(\d+(\.\d+){3}|fd[0-9a-f]{2}:[0-9a-f:]+)(/\d+)?`)
	found := 0
	for _, path := range sourceFiles(t) {
		if !example.MatchString(path) {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root(), path))
		testkit.Must(t, err)
		addresses := address.FindAllString(string(text), -1)
		slices.Sort(addresses)
		for _, written := range slices.Compact(addresses) {
			prefix := parseAddressOrPrefix(written)
			isDefaultRoute := prefix.Bits() <= 1 // or half of one
			if !prefix.IsValid() || isDefaultRoute || isForeign(path, written) {
				continue
			}
			found++
			for usual, users := range usualRanges {
				if prefix.Overlaps(netip.MustParsePrefix(usual)) {
					t.Errorf("%s has %s, which overlaps %s (%s): choose another address", path, written, usual, users)
				}
			}
		}
	}
	if found < 100 {
		t.Errorf("found only %d addresses: correct the patterns in this test", found)
	}
}

// parseAddressOrPrefix returns an invalid prefix for any other text, such as a version number.
func parseAddressOrPrefix(text string) netip.Prefix {
	if strings.Contains(text, "/") {
		prefix, _ := netip.ParsePrefix(text)
		return prefix
	}
	address, _ := netip.ParseAddr(text)
	return netip.PrefixFrom(address, address.BitLen())
}

func isForeign(path, address string) bool {
	for _, foreign := range foreignAddresses {
		if regexp.MustCompile(foreign.files).MatchString(path) && regexp.MustCompile(foreign.addresses).MatchString(address) {
			return true
		}
	}
	return false
}
