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
	// Test is the name of the test that runs the blocks instead, or the path of its file or script.
	Test string
}

const (
	docker   = "Docker and a registry"
	kubeVirt = "KubeVirt"
	moreCPUs = "more CPUs"
	ownNames = "the reader's own objects"
	platform = "a vendor's platform"
	systemd  = "nodes with systemd"
)

// Exceptions lists all commands that TestGuides does not paste.
var Exceptions = []Exception{
	{Guide: README, Block: "docker build", Needs: docker},
	{Guide: "install.md#install-with-helm", Block: "docker build", Needs: docker},
	{Guide: "platforms.md#k3s-and-k3d", Block: "docker build", Needs: docker},
	{Guide: "quick-start.md", Block: "make kind", Needs: docker},

	{Guide: "bridge-macvlan-whereabouts.md", Sections: []string{"Move a running VM", "Move a VM back"}, Needs: kubeVirt},
	{Guide: "sizing.md#speed-up-a-busy-vm-or-router", Block: "kubectl patch vm", Needs: kubeVirt},
	{Guide: "virtual-machines.md#import-an-existing-vm", Needs: kubeVirt},
	{Guide: "migrate-vm.md", Needs: kubeVirt},
	{Guide: "virtual-machines.md#start-a-vm", Needs: kubeVirt},
	{Guide: "virtual-machines.md#hot-plug-an-interface", Needs: kubeVirt},
	{Guide: "lan.md#connect-a-vm-to-your-lan", Needs: kubeVirt},

	{Guide: "sizing.md#dedicate-cpu-cores", Needs: moreCPUs},
	{Guide: "sizing.md#measure-throughput-and-latency", Block: "picot-bench", Needs: moreCPUs},

	{Guide: "platforms.md#harvester", Needs: platform},
	{Guide: "platforms.md#openshift", Needs: platform},

	// Only the stock node has systemd and the module 8021q. It is one emulated node, and needs a CPU to itself.
	{Guide: "lan.md#use-your-lans-dhcp-server", Block: "systemctl", Needs: systemd},
	{Guide: "node-member.md", Block: "systemctl enable", Needs: systemd},
	{Guide: "node-member.md", Block: "systemctl disable", Needs: systemd},
	{Guide: "without-kubernetes.md", Needs: systemd},
	{Guide: "lan.md#connect-a-network-to-a-vlan", Needs: "a switch with VLANs, and the module 8021q"},

	{Guide: "platforms.md#calico-and-canal", Needs: "Calico"},
	{Guide: "platforms.md#cilium", Needs: "Cilium"},
	{Guide: "platforms.md#service-meshes", Needs: "Istio"},
	{Guide: "monitoring.md", Block: "metrics.podMonitor=true", Needs: "the Prometheus Operator"},
	{Guide: "troubleshooting.md#capture-packets", Block: "wireshark", Needs: "a desktop"},
	{Guide: "sizing.md#size-a-large-cluster", Block: "ethtool -L", Needs: "a physical card"},
	{Guide: "install.md#new-nodes", Needs: "a cluster autoscaler"},
	{Guide: "native-srv6.md#nodes-behind-routers", Needs: "routers between the nodes"},
	{Guide: "ovn-gateway.md", Block: "PICOT_UDNS=500", Needs: "time for a lab of 500 networks"},
	{Guide: "ovn-gateway.md", Block: "-run Memory", Needs: "time for a lab of 500 networks"},

	// These commands illustrate a rule, and are not the steps of a task.
	{Guide: "names.md", Block: "delete endpointslices", Needs: ownNames},
	{Guide: "networks.md", Block: "allow-disruption", Needs: ownNames},
	{Guide: "monitoring.md", Block: "pprof", Needs: "a shell on a node"},
	{Guide: "operations.md", Block: "--group GROUP", Needs: ownNames},
	{Guide: "operations.md", Block: "ip link add v-web", Needs: ownNames},
	{Guide: "troubleshooting.md", Block: "AGENT_POD", Needs: ownNames},
	{Guide: "virtual-machines.md", Block: "--dport 547", Needs: kubeVirt},

	{Guide: README, Block: "make demo", Test: "test/lab/fresh/run"},
	{Guide: "dpu.md", Sections: []string{"Install", "On the host", "See that it works", "Upgrade and remove"}, Test: "TestDPUsWithoutAPodNetwork"},
	{Guide: "install-without-helm.md", Sections: []string{"Upgrade", "Roll back"}, Test: "test/e2ecluster/guide_manifests_test.go"},
	{Guide: "install-without-helm.md", Block: "picot.dev/settings", Test: "TestKubectlKeepsObjectsAndSettings"},
	{Guide: "install-without-helm.md", Sections: []string{"Internet access"}, Test: "TestKubectlKeepsObjectsAndSettings"},
	{Guide: "vlan-trunk.md", Sections: []string{"A firewall VM", "See that it works", "Remove it"}, Test: "TestFirewallWithATrunk"},

	// Most of these samples need a fault, which their tests cause.
	{Guide: "troubleshooting.md#an-agent-is-not-ready", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md#capture-packets", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md#large-packets-are-lost", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md#a-node-is-unreachable", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md#a-pod-is-unreachable", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md#test-the-cluster", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md#report-a-bug", Samples: true, Test: "TestSamples"},
	{Guide: "troubleshooting.md#watch-flows-and-drops", Samples: true, Test: "TestSamples"},
	{Guide: "native-srv6.md#troubleshoot-native-srv6", Samples: true, Test: "TestNativeSRv6FaultsPage"},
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
