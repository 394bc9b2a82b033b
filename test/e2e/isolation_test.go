// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/manifests"
	"picot.dev/picot/test/lab"
)

// isolate rewrites the Network red with the given spec.isolation, or without one if the text is empty.
func (c *cluster) isolate(isolation string) {
	c.t.Helper()
	extra := ""
	if isolation != "" {
		extra = "isolation: " + isolation
	}
	c.must(c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, extra))
}

// oneWay returns a spec.isolation with a single rule in the list allow or deny, which matches the frames from one group of pods to another.
func oneWay(list string, from, to int) string {
	const group = `[{namespaceSelector: {}, podSelector: {matchLabels: {group: "%d"}}}]`
	return fmt.Sprintf("{%s: [{from: "+group+", to: "+group+"}]}", list, from, to)
}

// outcome is the result of a few echo requests.
type outcome struct{ arrived, answered bool }

func (o outcome) String() string {
	return fmt.Sprintf("arrived %t, answered %t", o.arrived, o.answered)
}

// trial describes a ping from one pod to an address of another, and its expected outcome.
type trial struct {
	from, to *lab.Pod
	address  netip.Addr
	want     outcome
}

// trials returns an IPv4 trial and an IPv6 trial from one pod to another.
func trials(from, to *lab.Pod, want outcome) (all []trial) {
	for _, f := range families {
		all = append(all, trial{from, to, f.of(to), want})
	}
	return all
}

const trialPings = 3

var echoes = regexp.MustCompile(`(\d+) packets transmitted, (\d+) received`)

// run runs all trials concurrently, and returns an error that lists the trials with an unexpected outcome. The argument
// "number" makes the payloads differ from those of other runs. "wait" is the timeout for a frame that should arrive.
func (c *cluster) run(number int, all []trial, wait time.Duration) error {
	watches := make([]*watch, len(all))
	marks := make([]string, len(all))
	for i, x := range all {
		marks[i] = fmt.Sprintf("isolate-%03d-%03d.", number%1000, i)[:16]
		watches[i] = watchNetns(c.t, x.to.Name, x.to.Netns(), marks[i])
	}
	got := make([]outcome, len(all))
	var group sync.WaitGroup
	for i, x := range all {
		group.Go(func() {
			seconds := "1"
			if x.want.answered && wait == patience { // the caller will not retry, so wait long for the reply
				seconds = pingPatience
			}
			out, _ := x.from.Run(c.ctx, "ping", "-q", "-c", fmt.Sprint(trialPings), "-i0.05", "-W", seconds, "-p", hex.EncodeToString([]byte(marks[i])), x.address.String())
			m := echoes.FindStringSubmatch(out)
			got[i].answered = m != nil && m[2] != "0"
		})
	}
	group.Wait()
	var wrong []string
	for i, x := range all {
		n, _ := watches[i].count(marks[i])
		for end := time.Now().Add(wait); x.want.arrived && n == 0 && time.Now().Before(end); n, _ = watches[i].count(marks[i]) {
			time.Sleep(10 * time.Millisecond) // the frame may still be on its way
		}
		got[i].arrived = n > 0
		if got[i] != x.want {
			wrong = append(wrong, fmt.Sprintf("%s to %s at %s: %v, want %v", x.from.Name, x.to.Name, x.address, got[i], x.want))
		}
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%s", strings.Join(wrong, "\n"))
	}
	return nil
}

func (c *cluster) denied(p *lab.Pod) uint64 {
	return portOf(c.t, c.status(p.Node), p.Device).Drops["segment_denied"]
}

// The sender's node enforces the isolation rules for local and remote targets, over IPv4 and IPv6. The rules change
// while the agents run.
func TestIsolationOnTheSendingSide(t *testing.T) {
	testIsolationOnTheSendingSide(t, defaults)
}

func testIsolationOnTheSendingSide(t *testing.T, options lab.Options) {
	t.Parallel()
	c := newCluster(t, options, lab.Routed)
	var pods []*lab.Pod
	for number := 1; number <= 4; number++ { // pod1 and pod2 run on one node, pod3 and pod4 on the other
		if number%2 == 1 {
			c.node(lab.NodeOptions{})
		}
		o := podOptions(c.Nodes()[(number-1)/2], number)
		o.Labels = map[string]string{"group": fmt.Sprint(2 - number%2)} // odd pods are in group 1, even pods in group 2
		p, err := c.AddPod(o)
		c.must(err)
		// Delay the neighbour probes, because one that an earlier policy caused would count as denied under a later one.
		c.must(p.Sysctl("net.ipv4.neigh.eth0.delay_first_probe_time=3600", "net.ipv6.neigh.eth0.delay_first_probe_time=3600"))
		pods = append(pods, p)
	}
	c.start(2)
	one := pods[0]
	two := pods[1]
	farOne := pods[2]
	farTwo := pods[3]
	yes := outcome{true, true}
	no := outcome{}
	noAnswer := outcome{arrived: true}
	number := 0
	for _, policy := range []struct {
		name, isolation string
		// The fields toTwo, toFarOne and toFarTwo are the outcomes of pings from pod1 to pod2, pod3 and pod4. fromTwo
		// is the outcome of a ping from pod2 to pod1.
		toTwo, toFarOne, toFarTwo, fromTwo       outcome
		deniedAtOne, deniedAtTwo, deniedAtFarTwo bool
	}{
		{name: "none", toTwo: yes, toFarOne: yes, toFarTwo: yes, fromTwo: yes},
		{name: "allow but 1 to 2", isolation: oneWay("deny", 1, 2),
			toTwo: no, toFarOne: yes, toFarTwo: no, fromTwo: noAnswer, deniedAtOne: true},
		{name: "deny", isolation: "{allow: []}", deniedAtOne: true, deniedAtTwo: true},
		{name: "deny but 1 to 1", isolation: oneWay("allow", 1, 1),
			toFarOne: yes, deniedAtOne: true, deniedAtTwo: true},
		{name: "deny but 1 to 2, one way", isolation: oneWay("allow", 1, 2),
			toTwo: noAnswer, toFarTwo: noAnswer, deniedAtOne: true, deniedAtTwo: true, deniedAtFarTwo: true},
		{name: "none again", toTwo: yes, toFarOne: yes, toFarTwo: yes, fromTwo: yes},
	} {
		t.Run(policy.name, func(t *testing.T) {
			c.isolate(policy.isolation)
			all := append(append(append(trials(one, two, policy.toTwo), trials(one, farOne, policy.toFarOne)...),
				trials(one, farTwo, policy.toFarTwo)...), trials(two, one, policy.fromTwo)...)
			testkit.Eventually(t, "the policy takes effect", func() error {
				number++
				return c.run(number, all, 5*time.Second)
			})
			before := map[*lab.Pod]uint64{one: c.denied(one), two: c.denied(two), farTwo: c.denied(farTwo)}
			number++
			if err := c.run(number, all, patience); err != nil {
				t.Errorf("after the policy took effect: %v", err)
			}
			for p, want := range map[*lab.Pod]bool{one: policy.deniedAtOne, two: policy.deniedAtTwo, farTwo: policy.deniedAtFarTwo} {
				if want {
					testkit.Until(t, "frames of "+p.Name+" are denied", func() bool { return c.denied(p) > before[p] })
				} else if n := c.denied(p) - before[p]; n > 0 {
					t.Errorf("%d frames of %s were denied, want none", n, p.Name)
				}
			}
		})
	}
	c.account()
}

// The receiver's node also enforces the isolation rules. That node identifies the sender by the segment, an endpoint's
// number in the SID. In this test the Linux kernel's SRv6 sends the packets, so no rules are enforced at the sender.
func TestIsolationOnTheReceivingSide(t *testing.T) {
	t.Parallel()
	k := newKernelPeer(t)
	k.decapsulate()
	k.encapsulate("l2encap.red", k.linux.Locator.Addr().Next())
	k.isolate("{allow: [{from: [{namespaceSelector: {}}], to: [{sameNamespace: true}]}]}")
	state, _ := manifests.Load(k.Manifests())
	member := state.Endpoints[model.EndpointKey{Namespace: lab.EndpointNamespace, Name: k.host.Name}].Segment
	denied := func() uint64 { return k.status(k.pod.Node).Uplinks[0].Drops["segment_denied"] }
	number := 0
	for _, segment := range []uint32{member, member ^ 1, 0, member} {
		t.Run(fmt.Sprint("from ", segment), func(t *testing.T) {
			via := fmt.Sprintf("encap seg6 mode l2encap.red segs %s dev %s", k.sid(k.pod.Node, segment), lab.UplinkDevice)
			k.on(k.linux,
				fmt.Sprintf("ip route replace %s/32 %s", k.pod.IP4(), via),
				fmt.Sprintf("ip -6 route replace %s/128 %s", k.pod.IP6(), via))
			allowed := segment == member
			all := trials(k.host, k.pod, outcome{allowed, allowed})
			testkit.Eventually(t, "the policy takes effect", func() error {
				number++
				return k.run(number, all, 5*time.Second)
			})
			before := denied()
			number++
			if err := k.run(number, all, patience); err != nil {
				t.Errorf("after the policy took effect: %v", err)
			}
			if allowed {
				if n := denied() - before; n != 0 {
					t.Errorf("%d frames were denied, want none", n)
				}
				return
			}
			want := uint64(len(all) * trialPings)
			_, err := k.pod.Node.WaitStatus(k.ctx, func(s status.Status) error {
				if n := s.Uplinks[0].Drops["segment_denied"] - before; n < want {
					return fmt.Errorf("%d of %d denied", n, want)
				}
				return nil
			})
			k.must(err)
		})
	}
}
