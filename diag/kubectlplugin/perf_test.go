// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
)

func perfOn(t *testing.T, serve http.HandlerFunc) *perf {
	t.Helper()
	return &perf{cluster: testOn(t, serve).cluster, log: io.Discard, pairs: 1}
}

func TestPerfRefusesBadFlagsBeforeItConnects(t *testing.T) {
	for args, want := range map[string]string{
		"--pairs 0":      "--pairs 0: want 1 to 32",
		"--pairs 33":     "--pairs 33",
		"--streams -1":   "--streams -1: want 1 to 128",
		"--streams 129":  "--streams 129",
		"--duration 1ms": "--duration 1ms: want 1s to",
		"--duration 5h":  "--duration 5h",
		"--duration 5":   `must be a duration like "30s"`,
		"--timeout 0":    "must be positive",
		"--nodes a,a":    "two different ones",
		"--nodes a,b,c":  "two different ones",
		"--stream 2":     "--streams",
		"-o xml":         "give table, json or yaml",
	} {
		cmd := Command()
		cmd.SetArgs(strings.Fields("connectivity perf --kubeconfig /missing " + args))
		if err := cmd.Execute(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func TestPerfPrefersRunningAgentsOnNodesWithoutTaints(t *testing.T) {
	p := perfOn(t, func(w http.ResponseWriter, _ *http.Request) {
		control := corev1.Node{Name: "control", Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: "control-plane"}}}}
		answerWith(w, corev1.NodeList{Items: []corev1.Node{control}})
	})
	all := []agent{{node: "broken", problem: "stopped"}, {node: "control"}, {node: "node1"}, {node: "node2"}}
	for i, want := range []string{"broken", "control broken", "node1 control", "node1 node2"} {
		p.agents = all[:i+1]
		if got := strings.Join(p.chooseNodes(t.Context()), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPerfCreatesNothingWithoutAnAgent(t *testing.T) {
	for node, want := range map[string]string{"node1": "agent on node1: the agent is stopped", "nod1": "node nod1 has no agent"} {
		p := perfOn(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("unexpected request for %s", r.URL) })
		p.nodes = []string{node}
		if err := p.startPairs(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		testkit.Must(t, p.cleanUp())
	}
}

func TestPerfEndsWhenAnAgentStops(t *testing.T) {
	p := perfOn(t, http.NotFound)
	p.nodes = []string{"node1"}
	p.senders = p.addPods("node1")
	p.receivers = [][]*testPod{p.addPods("node1")}
	receiver := &p.receivers[0][0].endpoint.Spec
	receiver.Addresses = append(receiver.Addresses, "198.18.0.2")
	got, err := p.measureAll(t.Context())
	if err == nil || len(got.Measurements) != 1 || !strings.Contains(got.Measurements[0].Error, "node1: the agent is stopped") {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestPerfNotesOneNodeAndACPULimit(t *testing.T) {
	limited := (&testPod{name: "pod-0"}).object("picot")
	limited.Spec.Containers[0].Resources.Limits = corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m")}
	p := perfOn(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/pods") {
			answerWith(w, corev1.PodList{Items: []corev1.Pod{*limited}})
		} else {
			answerWith(w, struct{}{})
		}
	})
	p.nodes = []string{"node1"}
	testkit.Must(t, p.inspect(t.Context(), p.addPods("node1")))
	if got := fmt.Sprint(p.notes()); !strings.Contains(got, "only one node") || !strings.Contains(got, "CPU limit of 100m") {
		t.Errorf("got the notes %s", got)
	}
}

func TestPerfUsesTheFamilyOfThePrimaryNetwork(t *testing.T) {
	for _, x := range []struct{ primary, addresses, want string }{
		{"10.0.0.1", `["198.18.0.1", "fd70::1"]`, "198.18.0.1"},
		{"fd00::1", `["198.18.0.1", "fd70::1"]`, "fd70::1"},
		{"fd00::1", `["198.18.0.1"]`, "198.18.0.1"},
		{"10.0.0.1", `[]`, "invalid IP"},
	} {
		p := testPod{primary: netip.MustParseAddr(x.primary)}
		testkit.Must(t, json.Unmarshal([]byte(x.addresses), &p.endpoint.Spec.Addresses))
		if got := p.address(status.PerfPicot); got.String() != x.want {
			t.Errorf("%+v: got %s", x, got)
		}
	}
}

// The second sender needs two seconds to connect, and each sends for one second.
func TestSendersStartAndFailTogether(t *testing.T) {
	for _, x := range []struct {
		name          string
		second, agent error
		limit         time.Duration
		want          string
	}{
		{"success", nil, nil, time.Hour, "2 in 1s, <nil>"},
		{"a sender fails", errors.New("no answer"), nil, time.Hour, "0 in 0s, no answer"},
		{"an agent fails", nil, errors.New("stopped"), time.Hour, "0 in 0s, stopped"},
		{"the senders are late", nil, nil, time.Second, "0 in 0s, the pods gave no result within 1s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			send := func(ctx context.Context, i int, in io.Reader, out io.Writer) error {
				time.Sleep(time.Duration(2*i) * time.Second)
				if i == 1 && x.second != nil {
					return x.second
				}
				fmt.Fprintln(out)
				if _, err := in.Read(make([]byte, 1)); err != nil {
					return err
				}
				start := time.Now().UnixNano()
				if err := sleep(ctx, time.Second); err != nil {
					return err
				}
				return json.NewEncoder(out).Encode(status.Transfer{Start: start, End: time.Now().UnixNano(), Received: 1})
			}
			total, err := sendTogether(t.Context(), 2, x.limit, send, func() error { return x.agent })
			if got := fmt.Sprintf("%d in %v, %v", total.Received, time.Duration(total.End-total.Start), err); got != x.want {
				t.Errorf("%s: got %q, want %q", x.name, got, x.want)
			}
		})
	}
}

func TestRatesCoverAllPairsAndTheirWholeTime(t *testing.T) {
	var total status.Transfer
	total.Add(status.Transfer{Start: 2e9, End: 3e9, Sent: 2000, Received: 1000, Micros: map[int64]uint64{20: 600, 900: 390, 5000: 10}})
	total.Add(status.Transfer{Start: 1e9, End: 2e9, Sent: 3000, Received: 1000, Micros: map[int64]uint64{10: 300, 20: 200, 30: 500}})
	for test, want := range map[string]string{
		status.PerfTCP:        "8 kbit/s",
		status.PerfPackets:    "1 kpps of 2.5 kpps sent",
		status.PerfRoundTrips: "1000/s, median 20µs, p99 900µs",
	} {
		m := status.Measurement{Test: test}
		setRates(&m, total, time.Duration(total.End-total.Start).Seconds())
		if got := resultText(&m); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLoadIsThatOfTheMeasurement(t *testing.T) {
	var p perf
	p.name = "test"
	p.addPod("node1").endpoint.Name = "pod-0.net1"
	reading := func(node string, drops uint64, busy0, busy1 float64) *status.Status {
		delayed := status.Traffic{Drops: map[string]uint64{"queue_delay": drops, "port_down": 7}}
		return &status.Status{
			Node:    node,
			Workers: []status.Worker{{BusySeconds: busy0}, {Worker: 1, BusySeconds: busy1}},
			Ports:   []status.Port{{Endpoint: "test/pod-0.net1", Traffic: delayed}, {Endpoint: "shop/pod-0.net1", Traffic: delayed}},
			UDP:     &status.Uplink{Socket: status.SocketStats{RingFull: 10 * drops}},
		}
	}
	m := status.Measurement{From: "node1", To: "node2"}
	testkit.Must(t, p.addLoad(&m, reading("node1", 5, 100, 0), reading("node1", 6, 101, 3), 4))
	testkit.Must(t, p.addLoad(&m, reading("node2", 0, 0, 0), reading("node2", 2, 2, 0), 4))
	if want := (status.BusyWorker{Node: "node1", Worker: 1, BusyShare: 0.75}); *m.BusiestWorker != want {
		t.Errorf("got %+v, want %+v", m.BusiestWorker, want)
	}
	if want := map[string]uint64{"queue_delay": 3, "kernel: rx ring full": 30}; !maps.Equal(m.Drops, want) {
		t.Errorf("got %v, want %v", m.Drops, want)
	}
	if err := p.addLoad(&m, reading("node1", 0, 100, 0), reading("node1", 0, 1, 0), 4); err == nil {
		t.Error("the restart of an agent was not noticed")
	}
}
