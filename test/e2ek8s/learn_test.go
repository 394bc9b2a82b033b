// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// quick holds agent flags that shorten the learning timers. The expiry time keeps its default, so that no host expires
// on a busy machine. Tests of the expiry set --learn-expiry themselves.
var quick = []string{
	"--learn-report=400ms", "--learn-short=100ms", "--learn-refresh=1s", "--learn-probe=1500ms",
	"--learn-backoff=500ms", "--learn-skew=500ms",
}

// patient holds agent flags that restore the default learning timers, for tests in which no host may expire.
var patient = []string{"--learn-report=30s", "--learn-refresh=60s", "--learn-probe=100s", "--learn-expiry=300s"}

// quickRefresh is the value of --learn-refresh in the flag list "quick".
const quickRefresh = time.Second

// learnLab is a cluster for tests of MAC learning. The endpoints of the pods vm1 and vm2 list no MAC, so the agents
// learn the hosts behind these pods. The pod c on node1 has a static MAC and static addresses.
type learnLab struct {
	*kubelab.Cluster
	vm1, vm2, c *lab.Pod
	w1, w2      *wire
}

// hasLearning checks that a status has the learning counters. A busy agent leaves them out.
func hasLearning(s status.Status) error {
	if s.Learning == nil {
		return errors.New("the status lacks the learning counters")
	}
	return nil
}

func newLearnLab(t *testing.T, args ...string) *learnLab {
	t.Helper()
	l := &learnLab{Cluster: kubelab.NewWith(t, apitest.Options{}, append(slices.Clone(quick), args...)...)}
	l.AddOpenRed()
	open := func(o *lab.PodOptions) { o.MAC, o.Addresses = "", nil }
	l.vm1, l.vm2 = l.NewPod(l.N1, "vm1", open), l.NewPod(l.N2, "vm2", open)
	l.c = l.NewPod(l.N1, "c")
	for i, n := range []*lab.Node{l.N1, l.N2} {
		testkit.Must(t, n.Start(testkit.Context(t)))
		testkit.Must(t, n.WaitReady(testkit.Context(t), 2-i))
	}
	l.WantReady(l.c)
	for _, n := range l.Nodes() {
		_, err := n.WaitStatus(testkit.Context(t), func(s status.Status) error {
			if s.Learning == nil || !s.Learning.Open {
				return fmt.Errorf("learning %+v", s.Learning)
			}
			return nil
		})
		testkit.Must(t, err)
	}
	l.w1, l.w2 = newWire(l.Cluster, l.vm1), newWire(l.Cluster, l.vm2)
	return l
}

// fdbEntry returns the FDBEntry of a MAC in the Network red, or nil if there is none.
func fdbEntry(c *kubelab.Cluster, mac net.HardwareAddr) *v1alpha1.FDBEntry {
	c.T.Helper()
	var o v1alpha1.FDBEntry
	err := c.API.Get(testkit.Context(c.T), client.Resource{Name: v1alpha1.ResourceFDBEntries}, kubelab.BindingName("red", mac.String()), &o)
	if apierrors.IsNotFound(err) {
		return nil
	}
	testkit.Must(c.T, err)
	return &o
}

// holderOf returns the node that manages the FDBEntry of a MAC, or "" if there is no such entry.
func holderOf(c *kubelab.Cluster, mac net.HardwareAddr) string {
	c.T.Helper()
	if f := fdbEntry(c, mac); f != nil && f.Status != nil {
		return f.Status.ManagingNode
	}
	return ""
}

// wantHolder waits until the host's MAC and the given addresses are learned on the named node, and until all nodes
// forward frames for that MAC to the named node.
func wantHolder(c *kubelab.Cluster, s kubelab.Host, node string, ips ...netip.Addr) {
	c.T.Helper()
	c.Eventually(fmt.Sprintf("%s %v on %s", s.MAC, ips, node), func() error {
		f := fdbEntry(c, s.MAC)
		if f == nil || f.Spec.Source != "learned" || f.Status == nil || f.Status.ManagingNode != node {
			return fmt.Errorf("FDBEntry %+v", f)
		}
		for _, ip := range ips {
			n := c.Neighbor(ip)
			learned := n != nil && n.Spec.Source == "learned" && n.Status != nil
			if !learned || n.Status.ManagingNode != node || string(n.Status.MAC) != s.MAC.String() {
				return fmt.Errorf("Neighbor %+v", n)
			}
		}
		for _, n := range c.Nodes() {
			if err := forwards(c, n, s.MAC, node); err != nil {
				return err
			}
		}
		return nil
	})
}

// forwards returns an error unless node n forwards frames for the MAC to the named node.
func forwards(c *kubelab.Cluster, n *lab.Node, mac net.HardwareAddr, node string) error {
	got, err := c.Tables(n)
	if err != nil {
		return err
	}
	for _, e := range got.FDB {
		if e.MAC == mac.String() {
			if (e.Kind == "local") == (n.Name == node) && (n.Name == node || e.Where == node) {
				return nil
			}
			return fmt.Errorf("%s forwards the MAC to the wrong node: %+v", n.Name, e)
		}
	}
	return fmt.Errorf("%s does not know %s", n.Name, mac)
}

// wantNobody waits until the host's FDBEntry and Neighbors are deleted.
func wantNobody(c *kubelab.Cluster, s kubelab.Host) {
	c.T.Helper()
	c.Eventually(s.MAC.String()+" to be forgotten", func() error {
		if fdbEntry(c, s.MAC) != nil || c.Neighbor(s.V4) != nil || c.Neighbor(s.V6) != nil {
			return kubelab.ErrStillExists
		}
		return nil
	})
}

// percentiles sorts the durations, and formats their median and their 99th percentile.
func percentiles(all []time.Duration) string {
	slices.Sort(all)
	at := func(p int) time.Duration { return all[min(len(all)-1, len(all)*p/100)].Round(100 * time.Microsecond) }
	return fmt.Sprintf("p50 %v, p99 %v of %d", at(50), at(99), len(all))
}

// roundTrip times 50 requests to the API server, and returns the percentiles as text.
func roundTrip(c *kubelab.Cluster) string {
	c.T.Helper()
	var round []time.Duration
	for range 50 {
		began := time.Now()
		testkit.Must(c.T, c.API.Get(testkit.Context(c.T), client.Resource{Name: v1alpha1.ResourceNetworks}, "red", &v1alpha1.Network{}))
		round = append(round, time.Since(began))
	}
	return percentiles(round)
}

// A host moves from node1 to node2, and announces this by gratuitous ARP, RARP or an unsolicited Neighbor
// Advertisement. The traffic of a third pod must then reach the host on node2. The test logs how long that takes.
func TestMoves(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, patient...)
	t.Logf("API round trip: %s", roundTrip(l.Cluster))
	number := 0
	for _, kind := range []struct {
		name     string
		announce func(kubelab.Host) []byte
		v6       bool
	}{
		{"GARP", func(s kubelab.Host) []byte { return s.GARP(t) }, false},
		{"RARP", func(s kubelab.Host) []byte { return s.RARP(t) }, false},
		{"NA", func(s kubelab.Host) []byte { return s.NA(t, 0x20) }, true},
	} {
		var took []time.Duration
		for range 8 {
			s := hostN(number)
			number++
			to := s.V4
			l.w1.send(s.GARP(t))
			if kind.v6 {
				to = s.V6
				l.w1.send(s.NA(t, 0x20))
			}
			wantHolder(l.Cluster, s, "node1", to)
			took = append(took, l.timeMove(s, to, kind.announce(s)))
			wantHolder(l.Cluster, s, "node2", to)
		}
		t.Logf("%s: from the announcement to the third pod's first datagram on the new node: %s", kind.name, percentiles(took))
	}
	var moves []status.Move
	body, err := control.Get(testkit.Context(t), l.N2.RunDir(), "/moves")
	testkit.Must(t, err)
	testkit.Must(t, json.Unmarshal(body, &moves))
	if len(moves) < 2*number || moves[0].Node != "node2" || moves[0].FromNode != "node1" || moves[0].Network != "red" {
		t.Errorf("picot show moves lists %d moves, want two per host, and the newest from node1 to node2: %+v", len(moves), moves[0])
	}
}

// timeMove makes pod c send datagrams to the host continuously, and sends the announcement from w2, the socket on
// node2. It returns the time from the announcement until the first datagram arrives at w2.
func (l *learnLab) timeMove(s kubelab.Host, to netip.Addr, announcement []byte) time.Duration {
	l.T.Helper()
	heard := func(w *wire) chan time.Time {
		first := make(chan time.Time, 1)
		w.onFrame(func(b []byte) {
			if len(b) > 14 && net.HardwareAddr(b[:6]).String() == s.MAC.String() && isUDP(b) {
				select {
				case first <- time.Now():
				default:
				}
			}
		})
		return first
	}
	before, after := heard(l.w1), heard(l.w2)
	var conn net.Conn
	testkit.Must(l.T, l.c.Do(func() (err error) {
		conn, err = net.Dial("udp", netip.AddrPortFrom(to, 9).String())
		return err
	}))
	defer conn.Close()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
				_, _ = conn.Write([]byte("x")) // may fail while the address is not resolved yet
			}
		}
	}()
	defer func() {
		close(stop)
		<-stopped
	}()
	wait := func(c chan time.Time, what string) time.Time {
		select {
		case at := <-c:
			return at
		case <-time.After(testkit.Patience):
			l.T.Fatalf("no datagram for %s %s the move", s.MAC, what)
			return time.Time{}
		}
	}
	wait(before, "before")
	began := time.Now()
	l.w2.send(announcement)
	return wait(after, "after").Sub(began)
}

// isUDP reports whether a frame carries UDP over IPv4 or IPv6.
func isUDP(b []byte) bool {
	switch {
	case len(b) > 34 && b[12] == 8 && b[13] == 0:
		return b[23] == 17
	case len(b) > 54 && b[12] == 0x86 && b[13] == 0xdd:
		return b[20] == 17
	}
	return false
}

// A learned host expires only if it is dead. For longer than the expiry time, one host only sends frames, and two other
// hosts only answer probes (one with a VLAN tag). The FDBEntries and Neighbors of these three hosts must stay, with few
// API writes. The agents must delete those of a dead host, and must not rewrite static entries.
func TestLivesAndEnds(t *testing.T) {
	t.Parallel()
	const expiry = 12 * time.Second
	l := newLearnLab(t, "--learn-expiry="+expiry.String())
	// This host is a real network stack. After the agent has learned the host, the host only answers probes.
	silent := l.silentHost()
	steady := hostN(1)
	dead := hostN(2)
	tagged := hostN(5)
	tag := []byte{0x81, 0, 0, 100}
	l.w1.answers(tagged, tag...)
	stop := l.w1.repeat(20*time.Millisecond, steady.UDP(t, l.c.MAC, l.c.IP4()))
	defer stop()
	hush := l.w1.repeat(50*time.Millisecond, slices.Concat(tagged.GARP(t)[:12], tag, tagged.GARP(t)[12:]))
	wantHolder(l.Cluster, steady, "node1", steady.V4)
	wantHolder(l.Cluster, tagged, "node1", tagged.V4)
	hush()
	hush = l.w1.repeat(50*time.Millisecond, dead.GARP(t), dead.NA(t, 0x20))
	wantHolder(l.Cluster, dead, "node1", dead.V4, dead.V6)
	hush()
	diedAt := time.Now()
	began, written := time.Now(), len(apiWrites(l.Cluster))
	wantNobody(l.Cluster, dead)
	t.Logf("the dead host expired %v after its last frame; the expiry is %v", time.Since(diedAt).Round(10*time.Millisecond), expiry)
	time.Sleep(time.Until(began.Add(expiry * 3 / 2))) // the live hosts must outlast the expiry time
	wantHolder(l.Cluster, steady, "node1", steady.V4)
	wantHolder(l.Cluster, silent, "node2", silent.V4, silent.V6)
	wantHolder(l.Cluster, tagged, "node1", tagged.V4)
	// Read the writes first and measure span afterwards, so that span covers all these writes.
	since := apiWrites(l.Cluster)[written:]
	span := time.Since(began)
	most := int(span/quickRefresh) + 2
	for object, what := range map[string]string{
		kubelab.BindingName("red", steady.MAC.String()): "fdbentries", kubelab.BindingName("red", steady.V4.String()): "neighbors",
		kubelab.BindingName("red", tagged.MAC.String()): "fdbentries", kubelab.BindingName("red", tagged.V4.String()): "neighbors",
		kubelab.BindingName("red", silent.MAC.String()): "fdbentries", kubelab.BindingName("red", silent.V4.String()): "neighbors", kubelab.BindingName("red", silent.V6.String()): "neighbors",
	} {
		got := countWrites(since, object)
		if got["delete "+what] > 0 || got["create "+what] > 0 || got["patch "+what] > most || got["patch "+what] == 0 {
			t.Errorf("writes of %s in %v: %v, want 1 to %d patches and nothing else", object, span.Round(time.Millisecond), got, most)
		}
		t.Logf("%s: %v in %v", object, got, span.Round(time.Millisecond))
	}
	if got := countWrites(apiWrites(l.Cluster)[written:], kubelab.BindingName("red", l.c.MAC)); len(got) > 0 {
		t.Errorf("the static binding of c was written: %v", got)
	}
	l.wantReachable(silent)
}

// wantEvent waits for an Event of an endpoint.
func wantEvent(c *kubelab.Cluster, endpoint, reason string) {
	c.T.Helper()
	c.Eventually("an Event "+reason+" of "+endpoint, func() error {
		if got := c.EventReasons(endpoint); !slices.Contains(got, reason) {
			return fmt.Errorf("got Events with the reasons %v", got)
		}
		return nil
	})
}
