// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/guides"
	"picot.dev/picot/test/samples"
)

// On a cluster with the chart's defaults, the commands in the documents' console blocks print the output that those
// blocks show. PICOT_UPDATE=1 rewrites the output.
func TestSamples(t *testing.T) {
	c := startOn(t, "dual-stack")
	c.addNextTag(t)
	// The commands run in a directory that has the repository's examples, and takes the files that they write.
	shell := func(script string) (string, error) {
		out, err := c.command("repository=$PWD; cd " + c.files + "\n" + script).CombinedOutput()
		return latePing.ReplaceAllString(string(out), ""), err
	}
	for _, page := range sampledPages(t) {
		passed := t.Run(filepath.Base(page.Path)+"#"+page.Section, func(t *testing.T) { page.Replay(t, shell) })
		if !passed {
			return
		}
	}
}

// Each console block in the documents belongs to a test that replays it. This test needs no cluster.
func TestEachSampleIsReplayed(t *testing.T) {
	replayed := map[string]int{}
	for _, page := range sampledPages(t) {
		replayed[page.Path] += len(page.Blocks(t))
	}
	check := func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) != ".md" || path == guides.Path("native-srv6.md") { // test/e2e replays that page
			return err
		}
		if blocks := len(samples.Blocks(t, path)); blocks != replayed[path] {
			t.Errorf("%s has %d console blocks, but sampledPages replays %d: add the others", path, blocks, replayed[path])
		}
		return err
	}
	for _, top := range []string{"README.md", "docs"} {
		testkit.Must(t, filepath.WalkDir(filepath.Join(root, top), check))
	}
}

// sampledPages returns the pages in the order of their replay. Each begins in the state that the previous one leaves.
// The pages that show "kubectl picot status" come first, because it lists all drops of the last minute.
func sampledPages(t *testing.T) []samples.Page {
	return slices.Concat(firstPages(), nodeFaultPages(), podPages(t), podFaultPages(), policyPages(t), lastPages(t))
}

func guidePage(guide string, all ...samples.Sample) samples.Page {
	_, section, _ := strings.Cut(guide, "#")
	return samples.Page{Path: guides.Path(guide), Section: section, Samples: all}
}

// onlyNode1 returns a script that lets the pods of another script start on node1, so that the samples name the same
// nodes in each run. The other script must wait for its pods.
func onlyNode1(script string) string {
	return "kubectl cordon node2\n" + script + "\nkubectl uncordon node2\n"
}

const (
	inRepository = "cd $repository\n"
	awaitPods    = "\nkubectl wait --for=condition=Ready pods --all --timeout=3m\n"
	awaitHealth  = "\nkubectl picot status --wait 3m\n"
	deleteAll    = "kubectl delete pods --all --now; kubectl delete networks.picot.dev --all --timeout=3m\n"

	// activeReplica and dropsColumn vary in the output of "kubectl picot status".
	activeReplica = `active on node\d`
	dropsColumn   = `\d+ udp`
	// testNamespace varies in the output of "kubectl picot connectivity test".
	testNamespace = `picot-test-\w+`
	// repeats varies in the output of "kubectl picot observe", and is absent for a single frame.
	repeats = ` \(\d+ frames since [\d:]+\)`
)

func firstPages() []samples.Page {
	const twoPods = "kubectl apply -f examples/two-pods.yaml" + awaitPods
	const ping = "kubectl exec first-a -- ping -c 1 $(kubectl get nep first-b.net1 -o jsonpath='{.spec.addresses[0]}')"
	return []samples.Page{
		guidePage("install.md#install-with-helm", samples.Sample{
			Prepare: helmInstall + " --wait" + awaitHealth,
			Shows:   `(?s)replicas: 2, 2 ready.*NetworkEndpoints: 0, 0 ready\n\$.* 0 failed`,
			Varies:  activeReplica + "|" + testNamespace,
		}),
		guidePage("troubleshooting.md#an-agent-is-not-ready",
			samples.Sample{
				Prepare: "helm upgrade picot deploy/chart -n picot-system --set settings.uplink=eht0",
				Shows:   `problems:\n[^\[]*ended\s+with\s+status\s+1:[^\[]*eht0[^\[]*\[RolloutWaits\][^\[]*\z`,
				Varies:  `node\d`, // Kubernetes chooses the first node of a rollout
			},
			samples.Sample{
				Prepare: "helm rollback picot -n picot-system" + awaitHealth,
				Shows:   `node1 +true .* 1/1 .*\nnode2 +true .* 1/1 `,
				Varies:  dropsColumn,
			},
		),
		guidePage("quick-start.md",
			samples.Sample{
				Prepare: onlyNode1(twoPods) + "kubectl delete pod first-b\n" + twoPods,
				Shows:   `first-a.* True .*\nfirst-b.* True `,
			},
			samples.Sample{Shows: `3 packets received`},
			samples.Sample{
				Refresh: ping,
				Shows:   `(?s)1/1 +0 .*1/1 +0 .*replicas: 2, 2 ready.*NetworkEndpoints: 2, 2 ready\n\$.*would deliver it.*if it does not arrive`,
				Varies:  activeReplica,
			},
		),
		guidePage(guides.README, samples.Sample{Shows: `(?s)3 packets received.*would deliver it.*node2: local`}),
	}
}

func nodeFaultPages() []samples.Page {
	return []samples.Page{
		guidePage("troubleshooting.md#a-node-is-unreachable",
			samples.Sample{
				Prepare: inRepository + blockUDP,
				Shows:   `problems:\n(.*NodeSilent.*\n( {4}.*\n)+){2}\z`,
				Varies:  activeReplica + "|" + dropsColumn,
			},
			samples.Sample{Prepare: inRepository + passUDP + awaitHealth, Shows: `(?s)%\n.*%\n\z`, Varies: `\d+%`},
		),
		guidePage("troubleshooting.md#large-packets-are-lost",
			samples.Sample{
				Prepare: inRepository + narrowPath,
				Shows:   `problems:\n.*UnderlayTooNarrow.*\n( {4}.*\n)+\z`,
				Varies:  activeReplica + "|" + dropsColumn,
			},
			samples.Sample{Prepare: inRepository + widenPath + awaitHealth, Shows: `1 packets received`},
		),
	}
}

func podPages(t *testing.T) []samples.Page {
	return []samples.Page{
		guidePage("networks.md#attach-pods-to-a-network", samples.Sample{
			Prepare: deleteAll + onlyNode1("kubectl apply -f examples/two-pods.yaml"+awaitPods+
				sectionsOf(t, "networks.md#attach-pods-to-a-network", "")),
			Shows: `(?s)True.*True.*True.*3 packets received`,
		}),
		guidePage("names.md", samples.Sample{
			Prepare: sectionsOf(t, "names.md", "Steps"),
			Shows:   `Address: 10\.10\.0\.\d+`,
		}),
	}
}

func podFaultPages() []samples.Page {
	// These are the quick start's pods, with the capability to change their interfaces.
	const twoPods = `sed 's/infinity]/&, securityContext: {capabilities: {add: [NET_ADMIN]}}/' examples/two-pods.yaml |
		kubectl apply -f -` + awaitPods
	const readAddress = "address=$(kubectl get nep first-b.net1 -o jsonpath='{.spec.addresses[0]}')\n"
	const drops = readAddress + `kubectl exec first-a -- sh -c "until ping -c 1 -W 1 $address; do :; done
			ip address add 10.10.0.66/32 dev net1
			ping -c 1 -W 1 -I 10.10.0.66 $address
			ip address del 10.10.0.66/32 dev net1"
		kubectl patch pnet first --type merge -p '{"spec": {"isolation": {"deny": [{
			"from": [{"sameNamespace": true, "podSelector": {"matchLabels": {"app": "first-a"}}}],
			"to": [{"sameNamespace": true}]}]}}}'
		timeout 120 sh -c 'until kubectl picot trace first-a first-b | grep "node1 drops it as segment_denied"; do sleep 1; done'
		kubectl exec first-a -- sh -c "ping -c 1 -W 1 $address; ping -c 1 -W 1 10.10.0.77; true"`
	const endIsolation = `kubectl patch pnet first --type merge -p '{"spec": {"isolation": null}}'`
	return []samples.Page{
		guidePage("troubleshooting.md#a-pod-is-unreachable",
			samples.Sample{
				Prepare: "kubectl delete service db\n" + deleteAll + onlyNode1(twoPods) + "kubectl delete pod first-b\n" +
					twoPods + awaitHealth + "kubectl exec first-b -- ip link set net1 down",
				Shows: `result: .*down`,
			},
			samples.Sample{Shows: `first-a.net1 .* True .*\nfirst-b.net1 .* True `},
			samples.Sample{Prepare: "kubectl exec first-b -- ip link set net1 up" + awaitHealth, Shows: `1 packets received`},
		),
		guidePage("troubleshooting.md#watch-flows-and-drops",
			samples.Sample{Prepare: drops, Shows: `spoofed_ip.*\n.*segment_denied.*\n.*unanswered_unknown_address.*\n\z`, Varies: repeats},
			samples.Sample{Shows: `10.10.0.99 ARP DROPPED`, Varies: repeats},
		),
		guidePage("troubleshooting.md#capture-packets",
			samples.Sample{
				Prepare: readAddress + `kubectl exec first-a -- sh -c "timeout 600 ping $address >/dev/null 2>&1 &"`,
				Shows:   `2 frames captured`,
			},
			samples.Sample{Prepare: "kubectl exec first-a -- killall ping\n" + endIsolation, Shows: `segment_denied.*\n.*segment_denied`},
		),
	}
}

func policyPages(t *testing.T) []samples.Page {
	const toDB = ` -- nc -w 1 $(kubectl -n tiers get nep -o jsonpath='{range .items[*]}{.metadata.name} {.spec.addresses[0]}{"\n"}{end}' |
		sed -n 's/^db-.* //p') 5432 || true`
	tiers := sectionsOf(t, "policies.md#filter-traffic-with-policies", "What you need", "Apply the policies")
	return []samples.Page{
		guidePage("policies.md#filter-traffic-with-policies", samples.Sample{
			Prepare: deleteAll + onlyNode1(tiers),
			Shows:   `spec.ingress\[0\] of policy tiers/db allows it`,
		}),
		guidePage("policies.md#find-why-a-policy-drops-a-flow",
			samples.Sample{Refresh: "kubectl -n tiers exec deployment/app" + toDB, Shows: `policy_ingress by `, Varies: repeats},
			samples.Sample{Shows: `picot dropped .*5432`},
			samples.Sample{Shows: `drops it as policy_ingress`},
			samples.Sample{Shows: `(?s)app=app.*"app":"web"`},
			samples.Sample{
				Prepare: sectionsOf(t, "policies.md#find-why-a-policy-drops-a-flow", "Change the policy"),
				Shows:   `spec.ingress\[0\] of policy tiers/db allows it`,
			},
		),
	}
}

func lastPages(t *testing.T) []samples.Page {
	onLAN := guides.Assign(sectionsOf(t, "lan.md#connect-a-pod-to-your-lan", ""), guides.OnLAN)
	return []samples.Page{
		guidePage("upgrade.md#upgrade-picot", samples.Sample{
			Prepare: "helm upgrade picot deploy/chart -n picot-system --reset-then-reuse-values --wait --set image.tag=" + nextTag +
				"\nkubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m",
			Shows:  `(?s)node1 +true +picot:next.*node2 +true +picot:next.*replicas: 2, 2 ready.* ready\n\z`,
			Varies: activeReplica + "|" + dropsColumn,
		}),
		guidePage("lan.md#connect-a-pod-to-your-lan", samples.Sample{
			Prepare: onLAN,
			Refresh: guides.Assignments(onLAN),
			Shows:   `(?s)inet 172.30.0.24\d/24.*3 packets received`,
			Varies:  `\d+: net1@if\d+|172\.30\.0\.24\d`,
		}),
		guidePage("troubleshooting.md#report-a-bug", samples.Sample{Shows: `wrote `, Varies: `\d{8}-\d{6}`}),
		guidePage("troubleshooting.md#test-the-cluster", samples.Sample{Shows: ` 0 failed`, Varies: testNamespace}),
	}
}
