// SPDX-License-Identifier: Apache-2.0

package guides

import (
	"slices"
	"strings"
)

// Exception names blocks that TestGuides does not paste. Without Block, Sections and Samples it covers the whole guide.
type Exception struct {
	Guide string
	// Block is a text that only one block of the guide has.
	Block    string
	Sections []string
	// Samples covers the blocks with recorded output.
	Samples bool

	// An exception has one of two reasons. Needs names something that the labs lack.
	Needs string
	// Test is the name of the test that runs the blocks instead, or the path of a script.
	Test string
}

const (
	docker   = "Docker and a registry"
	kubeVirt = "KubeVirt"
	moreCPUs = "more CPUs"
	platform = "a vendor's platform"
	systemd  = "nodes with systemd"
)

// Exceptions lists all commands that TestGuides does not paste.
var Exceptions = []Exception{
	{Guide: README, Block: "docker build", Needs: docker},
	{Guide: "install.md", Block: "docker build", Needs: docker},
	{Guide: "k3s.md", Block: "docker build", Needs: docker},
	{Guide: "quick-start.md", Block: "make kind", Needs: docker},

	{Guide: "bridge-macvlan-whereabouts.md", Sections: []string{"Move a running VM", "Move a VM back"}, Needs: kubeVirt},
	{Guide: "busy-vm.md", Block: "kubectl patch vm", Needs: kubeVirt},
	{Guide: "import-vm.md", Needs: kubeVirt},
	{Guide: "migrate-vm.md", Needs: kubeVirt},
	{Guide: "virtual-machines.md", Needs: kubeVirt},
	{Guide: "vm-interface.md", Needs: kubeVirt},
	{Guide: "vm-on-lan.md", Needs: kubeVirt},

	{Guide: "dedicated-cores.md", Needs: moreCPUs},
	{Guide: "measure.md", Block: "picot-bench", Needs: moreCPUs},

	{Guide: "gke.md", Needs: platform},
	{Guide: "harvester.md", Needs: platform},
	{Guide: "openshift.md", Needs: platform},
	{Guide: "rke2.md", Needs: platform},
	{Guide: "talos.md", Needs: platform},

	// Only the stock node has systemd and the module 8021q. It is one emulated node, and needs a CPU to itself.
	{Guide: "pod-dhcp.md", Block: "systemctl", Needs: systemd},
	{Guide: "node-member.md", Block: "systemctl enable", Needs: systemd},
	{Guide: "node-member.md", Block: "systemctl disable", Needs: systemd},
	{Guide: "without-kubernetes.md", Needs: systemd},
	{Guide: "vlan.md", Needs: "a switch with VLANs, and the module 8021q"},

	{Guide: "calico.md", Needs: "Calico"},
	{Guide: "cilium.md", Needs: "Cilium"},
	{Guide: "service-mesh.md", Needs: "Istio"},
	{Guide: "monitoring.md", Block: "metrics.podMonitor=true", Needs: "the Prometheus Operator"},
	{Guide: "capture-packets.md", Block: "wireshark", Needs: "a desktop"},
	{Guide: "large-cluster.md", Block: "ethtool -L", Needs: "a physical card"},

	{Guide: README, Block: "make demo", Test: "test/lab/fresh/run"},
	{Guide: "dpu.md", Sections: []string{"Install", "On the host", "See that it works", "Upgrade and remove"}, Test: "TestDPUsWithoutAPodNetwork"},
	{Guide: "install-without-helm.md", Sections: []string{"Upgrade", "Roll back"}, Test: "TestInstallationGuide"},
	{Guide: "install-without-helm.md", Block: "picot.dev/settings", Test: "TestKubectlKeepsObjectsAndSettings"},
	{Guide: "vlan-trunk.md", Sections: []string{"A firewall VM", "See that it works", "Remove it"}, Test: "TestFirewallWithATrunk"},

	// Most of these samples need a fault, which their tests cause.
	{Guide: README, Samples: true, Test: "TestSamples"},
	{Guide: "agent-not-ready.md", Samples: true, Test: "TestSamples"},
	{Guide: "capture-packets.md", Samples: true, Test: "TestSamples"},
	{Guide: "long-packets-lost.md", Samples: true, Test: "TestSamples"},
	{Guide: "node-unreachable.md", Samples: true, Test: "TestSamples"},
	{Guide: "pod-unreachable.md", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md", Samples: true, Test: "TestSamples"},
	{Guide: "watch-flows.md", Samples: true, Test: "TestSamples"},
	{Guide: "native-srv6-faults.md", Samples: true, Test: "TestNativeSRv6FaultsPage"},
}

func (e Exception) isWholeGuide() bool { return e.Block == "" && e.Sections == nil && !e.Samples }

// covers reports whether the exception applies to a block.
func (e Exception) covers(b Block) bool {
	switch {
	case !b.In(e.Guide):
		return false
	case e.Block != "":
		return strings.Contains(b.Script, e.Block)
	case e.Sections != nil:
		return slices.Contains(e.Sections, b.Section(e.Guide))
	case e.Samples:
		return b.Sample
	}
	return true
}

func isException(b Block) bool {
	return slices.ContainsFunc(Exceptions, func(e Exception) bool { return e.covers(b) })
}
