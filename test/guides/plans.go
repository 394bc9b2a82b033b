// SPDX-License-Identifier: Apache-2.0

package guides

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// Check is the section of a guide that shows whether its steps have worked.
const Check = "See that it works"

// Plan describes how TestGuides follows a guide.
type Plan struct {
	Guide string
	// After is the guide whose steps come first. A guide without one starts on a new cluster.
	After string
	// Set has the lab's values for variables that the guide assigns.
	Set string
	// Keeps is true if the guide leaves the cluster changed. It then follows the other guides with the same After.
	Keeps bool
	// Endless is a text in the block that runs until Ctrl-C.
	Endless string

	// Decisive is a text in the block that makes the guide's subject work. The check must fail before that block.
	Decisive string
	// Plain lists the pods that the decisive block creates. For the failing check they run without annotations.
	Plain []string
	// Fails is a pattern for the output of the failing check.
	Fails string
	// Shows is a pattern for the output that the guide's text promises. The check passes if it also exits with 0.
	Shows string
}

// Image is the name of picot's image in TestGuides, as in the README.
const Image = "registry.example.com/picot"

// OnLAN has the values that describe the lab's LAN.
const OnLAN = "SUBNET=172.30.0.0/24 ROUTER=172.30.0.1 RANGE=172.30.0.240/29"

const (
	answered = `[1-3] packets received`
	lost     = `100% packet loss`
	noDevice = `find device|No such device|bad address 'net1'`
	noPicot  = `install picot`
)

// Plans has a plan for each guide that TestGuides pastes.
var Plans = []Plan{
	{Guide: README},
	{
		Guide: "quick-start.md", After: "install.md#install-with-helm",
		Decisive: "two-pods.yaml", Plain: []string{"first-a", "first-b"}, Fails: `"first-b.net1" not found`,
		Shows: `(?s)3 packets received.*would deliver it to pod default/first-b`,
	},

	{Guide: "install.md#install-with-helm", Set: "image=" + Image, Decisive: "helm install", Fails: noPicot, Shows: `checks, 0 failed`},
	{Guide: "install-without-helm.md", Decisive: "-f install.yaml", Fails: `resource type "srv6nodes"`, Shows: answered},
	{Guide: "upgrade.md#upgrade-picot", After: README, Decisive: "image.tag", Fails: `picot:dev`, Shows: `node1 +true +picot:next .*\nnode2 +true +picot:next `},
	{Guide: "uninstall.md", After: "install.md#install-with-helm", Keeps: true, Decisive: "helm uninstall", Fails: `picot-agent`, Shows: `\A(No resources found.*\n){2}the node is clean`},
	{Guide: "platforms.md#k3s-and-k3d", Set: "image=" + Image, Decisive: "helm install", Fails: noPicot},
	{Guide: "install.md#attach-pods-through-multus", After: README, Keeps: true, Decisive: "kubectl run", Plain: []string{"via-multus"}, Fails: noDevice},
	{Guide: "bridge-macvlan-whereabouts.md", After: "install.md#attach-pods-through-multus", Decisive: "kubectl patch", Fails: `no matching resources`},

	{Guide: "networks.md#attach-pods-to-a-network", After: README, Decisive: "kubectl run client", Plain: []string{"client"}, Fails: lost},
	{Guide: "networks.md#assign-a-static-ip-address", After: README, Decisive: "kubectl patch", Fails: `\A\z`},
	{Guide: "networks.md#choose-a-subnet-or-an-address-pool", After: README, Decisive: "kubectl run pooled", Plain: []string{"pooled"}, Fails: noDevice},
	{Guide: "networks.md#enable-ipv6-or-dual-stack", After: README, Decisive: "kubectl patch", Fails: `index out of bounds`},
	{Guide: "networks.md#set-the-mtu", After: README, Decisive: "kubectl patch", Fails: `\A1500\n`, Shows: `\A9000\n`},
	{Guide: "names.md", After: README, Decisive: "kind: Service", Fails: `NXDOMAIN`, Shows: `Address: 10\.10\.0\.\d+`},
	{Guide: "tenants.md#limit-the-rate-of-traffic", After: README, Decisive: "kubectl patch", Fails: `packets transmitted`},
	{Guide: "tenants.md#isolate-the-members-of-a-network", After: README, Decisive: "isolation:", Fails: `(?s)3 packets received.*3 packets received`},
	{Guide: "policies.md#filter-traffic-with-policies", After: README, Decisive: "-l part=policy", Fails: `\Adb-\S+\n\z`, Shows: `tiers/db allows it`},
	{Guide: "multicast.md", After: README, Decisive: "kubectl patch", Fails: `not_flooded_mdns`, Shows: `path: +node\d: (local|remote), sent on`},
	{Guide: "tenants.md#let-tenants-create-networks", After: README, Decisive: "create clusterrolebinding", Fails: `Forbidden`, Shows: answered},
	{
		Guide: "node-member.md", After: README, Set: "node=node2",
		Decisive: "kind: NetworkEndpoint", Fails: lost, Shows: `(?s)3 (packets )?received.*timed out`,
	},

	{Guide: "lan.md#connect-a-pod-to-your-lan", After: README, Set: OnLAN, Decisive: "kubectl run", Plain: []string{"on-lan"}, Fails: noDevice},
	{Guide: "lan.md#use-your-lans-dhcp-server", After: "install.md#attach-pods-through-multus", Decisive: "pod-on-lan.yaml", Plain: []string{"leased"}, Fails: noDevice, Shows: `inet 172\.30\.0\.1`},

	{
		Guide: "routes.md#add-a-static-route", After: README,
		Decisive: "run vpn", Plain: []string{"-n routers vpn"}, Fails: `drops it`, Shows: `would deliver it to pod routers/vpn`,
	},
	{
		Guide: "router.md#reach-the-internet", After: README, Set: "url=http://198.51.100.2/",
		Decisive: "kubectl run", Plain: []string{"downloader"}, Fails: `\Aa file\n\z`, Shows: `\Aa file\n.*can't connect`,
	},
	{
		Guide: "tenants.md#build-subnets-with-internet-access", After: "tenants.md#let-tenants-create-networks", Set: "url=http://198.51.100.2/",
		Decisive: "tenant-cloud.yaml", Fails: `"acme-3" not found`, Shows: `\nstore-\S+\na file\n`,
	},
	{
		Guide: "router.md#reach-the-internet-and-services", After: README, Set: "server=198.51.100.2",
		Decisive: "kubectl run", Plain: []string{"office-client"}, Fails: noDevice, Shows: answered,
	},
	{Guide: "router.md#expose-a-vm-through-a-service", After: "router.md#reach-the-internet-and-services", Decisive: "--forward", Fails: `refused|timed out`, Shows: `SSH-2.0`},
	{Guide: "routes.md#route-between-two-networks", After: README, Decisive: "rollout status", Fails: lost},
	{Guide: "load-balancer.md", After: README, Decisive: "deployment/balancer", Fails: `refused|timed out`, Shows: `(web-\S+\n){10}`},
	{
		Guide: "router.md#use-a-dedicated-external-ip-address", After: "install.md#attach-pods-through-multus", Set: OnLAN + " ADDRESS=172.30.0.241",
		Decisive: "deployment/private", Fails: lost, Shows: `private-web`,
	},

	{Guide: "upgrade.md#change-a-setting", After: README, Decisive: "max-ports=500", Fails: `maxPorts: 256`, Shows: `(?s)maxPorts: 500.*maxPorts: 500`},
	{Guide: "backup.md", After: README, Decisive: "apply -f picot-backup.json", Fails: `"databases" not found`, Shows: `10\.11\.0\.`},
	{Guide: "monitoring.md", After: README, Set: "address=172.30.0.11", Decisive: "metrics.enabled=true", Fails: `curl: \(7\)`, Shows: `picot_ready.* 1`},
	{Guide: "sizing.md#measure-throughput-and-latency", After: README, Set: "duration=1s"},
	{
		Guide: "sizing.md#size-a-large-cluster", After: README, Set: "cpu=600m workers=2",
		Decisive: "resources.requests.cpu", Fails: `"cpu":"500m"`, Shows: `(?s)"cpu":"600m".*\n1 +\d+ +\d+%`,
	},
	// It needs the second worker of sizing.md#size-a-large-cluster.
	{Guide: "sizing.md#speed-up-a-busy-vm-or-router", After: "sizing.md#size-a-large-cluster", Decisive: "portDriver", Fails: `af_xdp`, Shows: ` (0,1|1,0) +af_packet`},
	{
		Guide: "operations.md#exclude-nodes", After: README, Set: "nodes=node1 node=node2",
		Decisive: "nodeSelector.picot", Fails: `node2`, Shows: `\ANAME.*\nnode1 .*\n\z`,
	},
	{Guide: "operations.md#replace-or-revoke-a-nodes-key", After: README, Set: "node=node2", Decisive: "ssh root", Fails: `\A\z`},
	{
		Guide: "underlay.md#choose-the-uplink", After: README, Set: "ADDRESS=172.31.0.11",
		Decisive: "settings.uplink", Fails: `172\.30\.0\.11`, Shows: `node1 +\[172\.31\.0\.11.*\nnode2 +\[172\.31\.0\.12`,
	},
	{Guide: "native-srv6.md#switch-to-native-srv6", After: README, Decisive: "transport=native", Fails: `udp \(encrypted`, Shows: `native \(.*\n.*native \(`},
	{Guide: "ovn-gateway.md#enable-the-ovn-gateway", After: README, Keeps: true, Decisive: "gateway.enabled=true", Fails: `gateway`, Shows: `breth0 .*picot`},
	{Guide: "ovn-gateway.md#remove-the-ovn-gateway", After: "ovn-gateway.md#enable-the-ovn-gateway", Keeps: true, Decisive: "gateway.enabled=false", Fails: `flow_count=[1-9]`, Shows: `(?s)flow_count=0.*flow_count=0`},

	{Guide: "troubleshooting.md#a-pod-is-unreachable", After: README},
	{Guide: "policies.md#find-why-a-policy-drops-a-flow", After: "policies.md#filter-traffic-with-policies", Decisive: `"op": "add"`, Fails: `\A\z`},
	{Guide: "troubleshooting.md#a-node-is-unreachable", After: README},
	{Guide: "troubleshooting.md#large-packets-are-lost", After: README},
	{Guide: "troubleshooting.md#an-agent-is-not-ready", After: README},
	{Guide: "troubleshooting.md#watch-flows-and-drops", After: README, Endless: "observe -f"},
	{Guide: "native-srv6.md#troubleshoot-native-srv6", After: "native-srv6.md#switch-to-native-srv6"},
}

// Following returns the plans whose After is this guide, in the order of the documentation's index and of their pages.
func Following(t *testing.T, guide string) []Plan {
	t.Helper()
	index, err := os.ReadFile(filepath.Join(root, "docs", "README.md"))
	testkit.Must(t, err)
	rank := func(p Plan) int {
		// The list of pages follows the paths for newcomers, which link to some pages too.
		place := strings.LastIndex(string(index), "](guides/"+PageOf(p.Guide)+")")
		if p.Keeps {
			place += len(index)
		}
		return place
	}
	plans := slices.DeleteFunc(slices.Clone(Plans), func(p Plan) bool { return p.After != guide })
	line := func(p Plan) int {
		blocks := Read(t, p.Guide)
		if len(blocks) == 0 {
			t.Fatalf("%s has no commands: correct or delete its plan", p.Guide)
		}
		return blocks[0].Line
	}
	slices.SortFunc(plans, func(a, b Plan) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(line(a), line(b))) })
	return plans
}

// Scripts are the blocks of a guide as TestGuides pastes them. Of an exception, only the assignments remain.
type Scripts struct {
	Steps []string
	Check string
	// Closing has the blocks after the check, which remove the guide's objects.
	Closing []string
}

// Scripts reads the plan's guide.
func (p Plan) Scripts(t *testing.T) (s Scripts) {
	t.Helper()
	checked := false
	for _, b := range Read(t, p.Guide) {
		script := Assign(b.Script, p.Set)
		if isException(b) {
			script = Assignments(script)
		}
		switch {
		case b.Section(p.Guide) == Check:
			checked = true
			s.Check += script
		case script == "":
		case checked:
			s.Closing = append(s.Closing, script)
		default:
			s.Steps = append(s.Steps, script)
		}
	}
	return s
}

// DecisiveStep returns the index of the first step with the plan's text Decisive, or -1.
func (p Plan) DecisiveStep(s Scripts) int {
	return slices.IndexFunc(s.Steps, func(step string) bool { return p.Decisive != "" && strings.Contains(step, p.Decisive) })
}
