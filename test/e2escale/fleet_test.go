// SPDX-License-Identifier: Apache-2.0

package e2escale

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/diag/kubectlplugin"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/finding/publish"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

var fleetNodes = flag.Int("nodes", 0, "number of nodes of TestFleet, from 4 to 250")

const (
	// These two bounds hold for any number of nodes.
	maxEventsOfDeadNode = 3
	maxSeries           = 300

	// idleTime covers six renewals of each Lease, two resyncs with the kernel, and a bookmark of each watch.
	idleTime = time.Minute
	// These counts are large enough to measure the API server's CPU time, which each garbage collection raises.
	replacedPods, bindingEdits = 20, 200
)

// fleet is a cluster of many nodes, each with one pod of the Network red.
type fleet struct {
	*kubelab.Cluster
	interrupt context.Context // ends with Ctrl-C
	pods      []*fleetPod     // one for each living node, in the order of the nodes
	hollow    []*hollowNode
	created   int // the number of pods so far
	frames    testFrames
	meter     fleetMeter
	steps     []*fleetStep
	statuses  []string // one line for each run of "kubectl picot status"
}

// TestFleet is the benchmark of "make fleet". It prints what each step in the life of a large cluster costs, and
// fails if a frame is lost or a cost grows that must not. docs/scale.md explains the figures.
//
//	start     the controller and all agents start at once, as at a first installation
//	pods      the CNI plugin attaches a pod on each node
//	pairs     each pod sends one frame of each family to every other; this check also follows the last four steps
//	idle      a minute passes
//	edit      one FDBEntry is edited 200 times
//	replace   20 pods are replaced, one after the other
//	kill      a node loses power, and the others count it as down
//	upgrade   new agents take over on a tenth of the nodes at once, while their pods exchange frames
//	restart   the API server and etcd restart under the same traffic, and one more pod is replaced
//
// Hollow nodes join in a further step, 25 at a time, and each must learn of every pod.
//
// The test never repeats a frame. It also fails if an agent warns or drops a packet during the start, if a dead node
// causes more than 3 Events, or if an agent has more than 300 metric series or one that names another healthy node.
func TestFleet(t *testing.T) {
	if *fleetNodes == 0 {
		t.Skip("this benchmark takes minutes: run make fleet")
	}
	f := newFleet(t, *fleetNodes, *fleetHollow)
	defer f.finish()

	f.measure("start", f.startAgents)
	if len(f.hollow) > 0 {
		f.measure("hollow", f.startHollowWatches)
	}
	f.measure("pods", f.addPods)
	f.measure("pairs", f.checkPairs)
	idle := f.measure("idle", func() { f.pause(idleTime) })
	if warnings := idle.after.warnings; len(warnings) > 0 {
		t.Errorf("the start raised %d warnings, want none: %s", warnings.sum(), warnings)
	}
	f.wantNoSeriesOfPeers()
	if out := f.runStatus("healthy", nil); strings.Contains(out, "dropped in the last minute") {
		t.Errorf("a healthy start has dropped frames:\n%s", kubelab.LastLines(out, 10))
	}

	f.measure("edit", f.editBinding)
	f.measure("replace", func() {
		for i := range replacedPods {
			f.replacePod(i % len(f.pods))
		}
		f.waitForPods()
	})
	f.checkPairs()

	kill := f.measure("kill", f.killNode)
	if events := kill.cost().events; events.sum() < 1 || events.sum() > maxEventsOfDeadNode {
		t.Errorf("one dead node caused %d Events, want 1 to %d: %s", events.sum(), maxEventsOfDeadNode, events)
	}
	f.runStatus("one node is dead", kubectlplugin.ErrReported)
	f.checkPairs()

	f.measure("upgrade", func() { f.underTraffic(f.upgrade) })
	f.checkPairs()
	restart := f.measure("restart", func() { f.underTraffic(f.restartServer) })
	// A new term of the controller reports the dead node again.
	if events := restart.cost().events; events.sum() > events[string(finding.NodeDown)] {
		t.Errorf("the restart of the API server caused Events: %s", events)
	}
	f.checkPairs()
	if series := f.mostSeries(); series > maxSeries {
		t.Errorf("an agent has %d metric series, want at most %d", series, maxSeries)
	}
}

// newFleet creates the nodes and the Network, but starts no agent. The nodes have only what a kubelet gives them: a
// Node with an address.
func newFleet(t *testing.T, nodes, hollow int) *fleet {
	if nodes < 4 || nodes > 250 {
		t.Fatalf("invalid number of nodes %d: want 4 to 250", nodes)
	}
	if hollow < 0 || hollow > 1000 {
		t.Fatalf("invalid number of hollow nodes %d: want 0 to 1000", hollow)
	}
	interrupt, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	// These two lines restore the defaults that the other tests change.
	t.Setenv("HTTP2_READ_IDLE_TIMEOUT_SECONDS", "")
	args := []string{"--max-ports=256", "--metrics-addr", kubelab.MetricsAddr}
	args = append(args, "--workers=1") // as on a node with fewer than 8 CPUs
	// All namespaces share the kernel's limit of 1,024 neighbours. Behind a router, each node needs only one.
	underlay := lab.Options{Underlay: lab.Routed, Families: lab.IPv4, Discover: true}
	// A real API server has CPUs of its own, so this one takes precedence over the agents.
	server := apitest.Options{AuditPolicy: auditAllRequests, Nice: -15}
	if hollow > 0 {
		// Real nodes have CPUs of their own too, and with hollow nodes it is the server that would take all.
		server.Nice = 0
	}
	server.Args = []string{"--audit-log-maxsize=10000"} // in MB; the meter cannot follow a rotated log
	f := &fleet{interrupt: interrupt, Cluster: kubelab.NewOn(t, underlay, server, args...)}
	f.KeepsLogs = true
	f.frames.pending = map[uint64]testFrame{}
	for len(f.Nodes()) < nodes {
		f.stopIfInterrupted()
		f.NewNode(lab.NodeOptions{Args: args})
	}
	for _, n := range f.Nodes() {
		f.Register(n)
	}
	f.StatusOfUsers()
	testkit.Must(t, f.AddNetwork("red", 100, []string{"10.0.0.0/16", "fd00:10::/64"}, ""))
	f.addHollowNodes(hollow)
	return f
}

// finish prints the results, saves the logs, and kills the agents. The lab would stop them one by one, and the
// others would react each time.
func (f *fleet) finish() {
	for _, n := range f.Nodes() {
		if n.Running() {
			_ = n.Kill()
		}
		for _, program := range []*lab.Agent{n.Agent, n.Controller} {
			if log := program.Log(); log != "" {
				file := filepath.Join(f.T.ArtifactDir(), filepath.Base(program.LogFile()))
				testkit.Must(f.T, os.WriteFile(file, []byte(log), 0o644))
			}
		}
	}
	f.printResults()
}

func (f *fleet) stopIfInterrupted() {
	if f.interrupt.Err() != nil {
		f.T.Fatal("interrupted")
	}
}

// pause waits for d, unless the user interrupts the test.
func (f *fleet) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-f.interrupt.Done():
	}
	f.stopIfInterrupted()
}

// wait calls check until it returns nil. It polls slowly, because the answers count as the programs' CPU time.
func (f *fleet) wait(what string, check func() error) {
	f.T.Helper()
	f.Eventually(what, func() error {
		err := check()
		if err != nil {
			f.pause(500 * time.Millisecond)
		}
		return err
	})
}

// waitStatus waits until check accepts the status of a node's agent.
func (f *fleet) waitStatus(n *lab.Node, what string, check func(*status.Status) error) {
	f.T.Helper()
	f.wait(n.Name+" "+what, func() error {
		if !n.Running() {
			f.T.Fatalf("the agent of %s has exited; its log ends:\n%s", n.Name, n.LogTail())
		}
		s, err := n.Status(f.interrupt)
		if err != nil {
			return err
		}
		return check(&s)
	})
}

// startAgents starts the controller and all agents at once, as a first installation does.
func (f *fleet) startAgents() {
	for _, n := range f.Nodes() {
		testkit.Must(f.T, n.Launch(f.interrupt))
	}
	for _, n := range f.Nodes() {
		f.waitStatus(n, "to be ready", func(s *status.Status) error {
			if !s.Ready {
				return fmt.Errorf("its findings are %q", s.Findings.Strings())
			}
			return nil
		})
	}
}

func (f *fleet) addPods() {
	for _, n := range f.Nodes() {
		f.pods = append(f.pods, f.newPod(n))
	}
	f.waitForPods()
}

// editBinding changes an annotation of one FDBEntry many times. Each change is one write and a watch event for every
// node, so this step shows the cost of a watch event more clearly than a pod does.
func (f *fleet) editBinding() {
	at := client.Resource{Name: v1alpha1.ResourceFDBEntries}
	for i := range bindingEdits {
		patch := fmt.Appendf(nil, `{"metadata": {"annotations": {"edit": "%d"}}}`, i)
		testkit.Must(f.T, f.API.Patch(f.interrupt, at, kubelab.BindingName("red", f.pods[0].mac), "", patch, &v1alpha1.FDBEntry{}))
	}
	f.pause(time.Second) // the last events are still being sent
}

// replacePod starts a new pod and then deletes the old one, as a Deployment does. So the node stays in the Network.
func (f *fleet) replacePod(i int) {
	old := f.pods[i]
	f.pods[i] = f.newPod(old.Node)
	// Unlike endPods, these lines do not poll the API server, whose CPU time the test measures.
	testkit.Must(f.T, old.Del(old.List, old.Sandbox))
	f.Request(f.Server.Config(), http.MethodDelete, kubelab.PodsPath+old.PodName+"?gracePeriodSeconds=0", "")
}

// waitForPods waits until each living node knows exactly the current pods, and has a session with their nodes. After
// that, no frame may be lost.
func (f *fleet) waitForPods() {
	for _, p := range f.pods {
		f.wait(p.Node.Name+" to know all pods", func() error { return f.knowsPods(p.Node) })
		f.waitStatus(p.Node, "to reach all nodes", func(s *status.Status) error {
			reached := slices.DeleteFunc(s.ReachedNodes(), func(n status.Node) bool { return !n.Encrypted })
			if len(reached) != len(f.pods)-1 {
				return fmt.Errorf("it has sessions with %d living nodes, want %d", len(reached), len(f.pods)-1)
			}
			return nil
		})
	}
	f.waitForHollowNodes()
}

// knowsPods returns an error unless a node's tables have the MACs and addresses of all pods, and no others. It ignores
// the pod of a dead node.
func (f *fleet) knowsPods(n *lab.Node) error {
	got, err := f.Tables(n)
	if err != nil {
		return err
	}
	known := map[string]bool{}
	for _, e := range got.FDB {
		known[e.MAC] = true
	}
	for _, e := range got.Neighbors {
		known[e.IP] = true
	}
	for _, p := range f.pods {
		if !known[p.mac] || slices.ContainsFunc(p.addresses, func(a netip.Addr) bool { return !known[a.String()] }) {
			return fmt.Errorf("it lacks the MAC or an address of %s", p.PodName)
		}
	}
	if len(got.FDB) > len(f.Nodes()) {
		return fmt.Errorf("it has %d MACs, so it still knows a deleted pod", len(got.FDB))
	}
	return nil
}

// killNode cuts the power of the last node, and waits until all others count it as down.
func (f *fleet) killNode() {
	dead := f.pods[len(f.pods)-1].Node
	f.pods = f.pods[:len(f.pods)-1]
	testkit.Must(f.T, dead.Kill())
	f.Sh(dead, "ip link set "+lab.UplinkDevice+" down")
	for _, p := range f.pods {
		f.waitStatus(p.Node, "to count "+dead.Name+" as down", func(s *status.Status) error {
			if slices.ContainsFunc(s.Nodes, func(n status.Node) bool { return n.Node == dead.Name && n.Alive }) {
				return errors.New("it counts as alive")
			}
			return nil
		})
	}
	// The controller learns of it with the next renewal of each Lease, and any of those could cause another Event.
	f.pause(10*time.Second + 3*publish.Grace)
}

// tenth returns the pods of a tenth of the nodes.
func (f *fleet) tenth() []*fleetPod { return f.pods[:(len(f.Nodes())+9)/10] }

// upgrade lets new agents take over on a tenth of the nodes at once.
func (f *fleet) upgrade() {
	ctx, cancel := context.WithTimeout(f.interrupt, testkit.Patience)
	defer cancel()
	errs := make([]error, len(f.tenth()))
	var group sync.WaitGroup
	for i, p := range f.tenth() {
		group.Go(func() { errs[i] = p.Node.TakeOver(ctx) })
	}
	group.Wait()
	testkit.Must(f.T, errs...)
	for _, p := range f.tenth() {
		testkit.Must(f.T, p.Node.WaitReady(ctx, 1))
	}
	f.waitForPods()
}

// restartServer restarts the API server and etcd. It waits until every agent has renewed its Lease, and has learned
// of a pod that started afterwards.
func (f *fleet) restartServer() {
	f.meter.beforeStop(f.Cluster)
	f.Server.Stop(f.T)
	stopped := time.Now()
	f.Server.Restart(f.T)
	f.waitForHollowNodes()
	f.wait("all agents to renew their Leases", func() error {
		leases, err := f.API.Leases(v1alpha1.NodesNamespace).List(f.interrupt, metav1.ListOptions{})
		if err != nil {
			return err
		}
		renewed := 0
		for _, l := range leases.Items {
			if l.Spec.RenewTime != nil && l.Spec.RenewTime.After(stopped) {
				renewed++
			}
		}
		if living := len(f.pods) + len(f.hollow); renewed < living {
			return fmt.Errorf("%d of %d have", renewed, living)
		}
		return nil
	})
	f.replacePod(len(f.tenth())) // this pod carries no traffic
	f.waitForPods()
}

// runStatus runs "kubectl picot status" with only the role picot-status, records its time and its length, and
// returns its output.
func (f *fleet) runStatus(when string, want error) string {
	var out bytes.Buffer
	cmd := kubectlplugin.Command()
	cmd.SetArgs([]string{"status", "--kubeconfig", filepath.Join(f.ConfigDir, "watcher")})
	cmd.SetOut(&out)
	began := time.Now()
	err := cmd.ExecuteContext(f.interrupt)
	took := time.Since(began)
	f.stopIfInterrupted()
	if !errors.Is(err, want) {
		f.T.Errorf("kubectl picot status, %s: got the error %v, want %v; the output ends:\n%s", when, err, want, kubelab.LastLines(out.String(), 10))
	}
	f.statuses = append(f.statuses, fmt.Sprintf("kubectl picot status, %s\t%.1f s, %d lines", when, took.Seconds(), strings.Count(out.String(), "\n")))
	testkit.Must(f.T, os.WriteFile(filepath.Join(f.T.ArtifactDir(), fmt.Sprintf("status%d.txt", len(f.statuses))), out.Bytes(), 0o644))
	return out.String()
}

// wantNoSeriesOfPeers fails the test if an agent's metrics name another node. It shows the growth with the cluster
// even if the fleet is too small to exceed maxSeries.
func (f *fleet) wantNoSeriesOfPeers() {
	all, err := f.Metrics(f.N1)
	testkit.Must(f.T, err)
	for series := range all {
		if strings.Contains(series, fmt.Sprintf("%q", f.N2.Name)) {
			f.T.Errorf("the agent of %s has series for each healthy node, such as %s", f.N1.Name, series)
			return
		}
	}
}
