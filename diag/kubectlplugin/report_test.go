// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

func withCondition(p corev1.Pod, c corev1.PodCondition) corev1.Pod {
	p.Status.Conditions = append(p.Status.Conditions, c)
	return p
}

func readyAgent(name, node string) corev1.Pod {
	return withCondition(pod(name, node, corev1.PodRunning, ""), corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue})
}

func webEndpoint(node string) v1alpha1.NetworkEndpoint {
	return v1alpha1.NetworkEndpoint{
		Namespace: "shop", Name: "web.net1", OwnerReferences: []metav1.OwnerReference{{Kind: "Pod", Name: "web"}},
		Spec:   v1alpha1.NetworkEndpointSpec{NodeName: node, Network: "red"},
		Status: v1alpha1.NetworkEndpointStatus{Conditions: []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}},
	}
}

func redNetwork(conditions ...metav1.Condition) []v1alpha1.Network {
	return []v1alpha1.Network{{Name: "red", Status: v1alpha1.NetworkStatus{Conditions: conditions}}}
}

// "kubectl picot status" prints each fault with its cause, both in the table and in JSON. The cluster still counts as
// ready if it has only dropped frames, or findings of the severity "note".
func TestStatusNamesTheCause(t *testing.T) {
	stuck := func(annotation string) func(*facts, *status.Status) {
		return func(f *facts, _ *status.Status) {
			p := corev1.Pod{Namespace: "shop", Name: "db", UID: "7", Annotations: map[string]string{annotation: "wset"}}
			f.pending = append(f.pending, withCondition(p, corev1.PodCondition{Type: corev1.PodReadyToStartContainers, Status: corev1.ConditionFalse}))
			f.failures = map[string]string{"7": fromPlugin(`Failed to create pod sandbox: rpc error: plugin type="picot" failed (add): no Network wset`)}
		}
	}
	for _, x := range []struct {
		name  string
		fault func(f *facts, node1 *status.Status)
		ready bool
		say   string
	}{
		{"all is well", func(*facts, *status.Status) {}, true, `NetworkEndpoints: 1, 1 ready\n$`},
		{"a VM has a reservation", func(f *facts, _ *status.Status) {
			f.endpoints = append(f.endpoints, v1alpha1.NetworkEndpoint{Spec: v1alpha1.NetworkEndpointSpec{ReservedFor: "VirtualMachine/db"}})
		}, true, `NetworkEndpoints: 1, 1 ready\n$`},
		{"an agent has crashed", func(_ *facts, s *status.Status) {
			s.Restarts = status.Restarts{AfterFailure: 12, AfterStop: 1, LastFailure: time.Now()}
		}, true, `failed in the last hour:\n  node1: restarts since boot: 12 after a failure \(last at \S+\), 1 after a stop\n$`},
		{"an agent crashed long ago", func(_ *facts, s *status.Status) {
			s.Restarts = status.Restarts{AfterFailure: 12, AfterStop: 1, LastFailure: time.Now().Add(-2 * time.Hour)}
		}, true, `NetworkEndpoints: 1, 1 ready\n$`},
		{"agent not ready", func(_ *facts, s *status.Status) {
			s.Ready = false
			s.Findings = finding.List{{Object: finding.Node("node1"), Severity: finding.Unready, Cause: "no uplink is up"}}
		}, false, "node1: no uplink is up"},
		{"a node has no session", func(_ *facts, s *status.Status) {
			s.Transport = "udp"
			s.Nodes = []status.Node{{Alive: true, Encrypted: true}, {Alive: true, Encrypted: true}, {}}
		}, true, `2/3 +0 +udp \(encrypted; no session with 1\)\n.*1 ready\n$`},
		{"native SRv6", func(_ *facts, s *status.Status) { s.Transport = "native" }, true, `native \(not encrypted\)\n`},
		{"the controller and an agent agree", func(f *facts, s *status.Status) {
			s.Findings = finding.List{{Code: finding.MTUTooLarge, Object: model.Ref{Kind: "Network", Name: "red"}, Severity: finding.Problem, Cause: "the MTU is 9000"}}
			f.controller = s.Findings
		}, false, `problems:\n  node1, controller: Network red: the MTU is 9000 \[MTUTooLarge\]\n$`},
		{"a finding explains a condition", func(f *facts, s *status.Status) {
			f.endpoints[0].Status.Conditions[0].Status = metav1.ConditionFalse
			s.Findings = finding.List{finding.Of(model.Problem{Object: model.Ref{Kind: "NetworkEndpoint", Namespace: "shop", Name: "web.net1"}})}
		}, false, `0 ready\s+problems:\n[^\n]*\[ObjectInvalid\] => [^\n]*\n$`},
		{"a crash explains the silence", func(f *facts, s *status.Status) {
			f.agentPods[1] = pod("b", "node2", corev1.PodRunning, "CrashLoopBackOff")
			s.Findings = finding.List{{Code: finding.NodeSilent, Object: finding.Node("node2"), Severity: finding.Problem}}
		}, false, `problems:\n[^\n]*\[AgentNotRunning\] => [^\n]*\n$`},
		{"any problem of an agent", func(_ *facts, s *status.Status) {
			s.Findings = finding.List{{Object: finding.Node("node1"), Severity: finding.Problem, Cause: "something new"}}
		}, false, "node1: something new"},
		{"agent crashes", func(f *facts, _ *status.Status) {
			f.agentPods[1] = pod("b", "node2", corev1.PodRunning, "CrashLoopBackOff")
		}, false, "node2: container agent of pod b waits: CrashLoopBackOff.* logs b -c agent"},
		{"node is down", func(f *facts, _ *status.Status) {
			f.agentPods[1] = pod("b", "node2", corev1.PodPending, "")
			f.nodes[1].Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}
		}, false, "node2: the Node is not Ready"},
		{"agent missing", func(f *facts, _ *status.Status) {
			f.agentPods = f.agentPods[:1]
			f.endpoints[0] = webEndpoint("node2")
		}, false, "node2: the node has no agent, and its pods need one"},
		{"node that needs no agent", func(f *facts, _ *status.Status) { f.agentPods = f.agentPods[:1] }, true, "notes:\n  Node node2: the node has no agent"},
		{"a tenant's pod waits on a node without an agent", func(f *facts, s *status.Status) {
			stuck("picot.dev/networks")(f, s)
			f.agentPods = f.agentPods[:1]
			f.pending[0].Spec.NodeName = "node2"
		}, true, `Pod shop/db: it is not attached.*notes:\n  Node node2: the node has no agent`},
		{"picot was just removed from a node", func(f *facts, s *status.Status) {
			f.agentPods = f.agentPods[:1]
			s.Findings = finding.List{{Code: finding.NodeSilent, Object: finding.Node("node2"), Severity: finding.Problem}}
		}, true, `notes:\n[^\n]*\[NoAgent\] => [^\n]*\n$`},
		{"a Windows node has a deleted agent's pod", func(f *facts, _ *status.Status) {
			f.agentPods[1] = pod("b", "node2", corev1.PodPending, "")
			f.nodes[1].Labels = map[string]string{corev1.LabelOSStable: "windows"}
			f.agentPods[1].DeletionTimestamp = new(metav1.Now())
		}, true, `1 ready\n$`},
		{"new agent does not get ready", func(f *facts, _ *status.Status) {
			f.agentPods = append([]corev1.Pod{pod("new", "node1", corev1.PodRunning, "")}, f.agentPods...)
		}, false, "node1: the rollout waits for a new agent: pod new is not ready.* logs new.*helm rollback"},
		{"new agent has no room", func(f *facts, _ *status.Status) {
			f.agentPods = append(f.agentPods, withCondition(pod("new", "", corev1.PodPending, ""),
				corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Message: "Insufficient cpu"}))
		}, false, "the rollout waits.*pod new cannot be scheduled: Insufficient cpu"},
		{"version skew", func(f *facts, _ *status.Status) { f.agentPods[1].Spec.Containers[0].Image = "picot:v2" }, true, `versions differ \(picot:v1 on node1; picot:v2 on node2\)`},
		{"pod without a sandbox", stuck("picot.dev/networks"), true, `Pod shop/db: it is not attached to .*wset.* yet: plugin type=.*no Network wset`},
		{"pod with a list in JSON", func(f *facts, s *status.Status) {
			stuck("picot.dev/networks")(f, s)
			f.pending[0].Annotations["picot.dev/networks"] = `[{"name": "red", "ips": ["10.0.0.5"]},` + "\n" + `{"name": "wset"}]`
		}, true, `it is not attached to .?"red, wset.?" yet: plugin`},
		{"pod with a broken list", func(f *facts, s *status.Status) {
			stuck("picot.dev/networks")(f, s)
			f.pending[0].Annotations["picot.dev/networks"] = `[{"name": "red"`
		}, true, `it is not attached to its networks yet: plugin`},
		{"a tenant writes the Event", func(f *facts, s *status.Status) {
			stuck("picot.dev/networks")(f, s)
			f.failures["7"] = "\x1b[2J\r\u009bproblems" + strings.Repeat("x", 1<<20)
		}, true, `yet: \\u001b\[2J\\u000d\\u009bproblemsx{0,1000}x{0,1000} \[PodNotAttached\] => remove the cause`},
		{"pod of Multus without a sandbox", stuck("k8s.v1.cni.cncf.io/networks"), true, `Pod shop/db: it is not attached to .*no Network wset`},
		{"object not ready", func(f *facts, _ *status.Status) {
			f.endpoints[0].Status.Conditions[0] = metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: "Conflict"}
		}, false, "NetworkEndpoint shop/web.net1: Conflict"},
		{"a tenant has deleted its Network", func(f *facts, _ *status.Status) {
			f.networks = redNetwork(metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: "Terminating"})
		}, true, `notes about[^\n]*\n  Network red: Terminating`},
		{"a Network has no status", func(f *facts, _ *status.Status) { f.networks = redNetwork() }, false, "Network red: it has no status yet"},
		{"port security and isolation", func(_ *facts, s *status.Status) {
			s.LastMinute = []status.Recent{{Device: "v1", Endpoint: "shop/web.net1", Dropped: map[string]uint64{"segment_denied": 3, "spoofed_ip": 20}}}
		}, true, "node1: from pod shop/web in network red: 20 dropped as spoofed_ip\n.*3 dropped as segment_denied\n$"},
		{"stale neighbour", func(_ *facts, s *status.Status) {
			s.LastMinute = []status.Recent{{Device: "eth0", Dropped: map[string]uint64{"outer_wrong_mac": 9}}}
		}, true, "node1: from uplink eth0: 9 dropped as outer_wrong_mac\n$"},
	} {
		t.Run(x.name, func(t *testing.T) {
			f := &facts{
				agentPods: []corev1.Pod{readyAgent("a", "node1"), readyAgent("b", "node2")}, endpoints: []v1alpha1.NetworkEndpoint{webEndpoint("node1")},
				nodes: []corev1.Node{{Name: "node1"}, {Name: "node2"}},
			}
			statuses := map[string]*status.Status{"node1": {Ready: true}, "node2": {Ready: true}}
			x.fault(f, statuses["node1"])
			for _, a := range agentsOf(f.agentPods) {
				body, err := json.Marshal(statuses[a.node].Summary())
				if a.problem != "" {
					body, err = nil, errors.New(a.problem)
				}
				f.answers = append(f.answers, answer{a, body, err})
			}
			var table, text bytes.Buffer
			r, parsed := f.report(), &report{}
			err := errors.Join(r.print(&table), cli.JSON.Write(&text, r))
			err = errors.Join(err, json.Unmarshal(text.Bytes(), parsed))
			if err != nil || r.Ready != x.ready || !regexp.MustCompile("(?s)"+x.say).MatchString(testkit.Unwrap(table.String())) {
				t.Errorf("ready %t, %v; want %t and %q in\n%s", r.Ready, err, x.ready, x.say, &table)
			}
			text.Reset()
			if err := parsed.print(&text); err != nil || text.String() != table.String() || parsed.Ready != r.Ready {
				t.Errorf("JSON has other contents: %v\n%s", err, &text)
			}
		})
	}
}

func TestFindingOfManyNodesIsPrintedOnce(t *testing.T) {
	var all collected
	for _, node := range []string{"a", "b", "c", "d"} {
		all.add(node, finding.Finding{Code: "Silent", Object: finding.Node("z"), Cause: "seen from " + node, Remedy: "start it"},
			finding.Finding{Code: "Own", Object: finding.Node(node), Cause: "same"})
	}
	all.add("z", finding.Finding{Code: "Silent", Object: finding.Node("a"), Cause: "seen from z", Remedy: "start it"})
	want := []string{"Node a and 3 more: same [Own]", "a and 3 more: Node z: seen from a [Silent]: start it"}
	if got := oneLineEach(problemsOf(all.sorted())); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// The program prints its version even if the cluster cannot be reached.
func TestVersionWithoutACluster(t *testing.T) {
	for args, fails := range map[string]bool{"version --client": false, "version --server https://127.0.0.1:1": true} {
		var out bytes.Buffer
		cmd := Command()
		cmd.SetArgs(append(strings.Fields(args), "-o", "json"))
		cmd.SetOut(&out)
		var v versions
		if err := cmd.ExecuteContext(t.Context()); (err != nil) != fails || json.Unmarshal(out.Bytes(), &v) != nil || v.Client.Go == "" {
			t.Errorf("%s: %v\n%s", args, err, &out)
		}
	}
}
