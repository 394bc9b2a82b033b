// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

// attemptInterval is the time between two new connections of a pod in one address family. It is also the time between
// two packets of a flow.
const attemptInterval = 50 * time.Millisecond

// checkFailover kills the active router of the network "office" in several ways, while pods on both nodes use the
// Service. The other router must take over. After that no new connection may fail and no flow may lose a packet, even
// when the replacement router starts.
func (s *site) checkFailover(t *testing.T, pods ...member) {
	for _, x := range []struct{ name, kill string }{
		{"forced deletion", inRouters + "delete pod $pod --force"},
		{"killed sandbox", `test/lab/cluster/cluster exec $node sh -c "
			ctr -n k8s.io containers ls -q 'labels.\"io.kubernetes.pod.name\"==$pod' | xargs -n 1 -P 4 ctr -n k8s.io tasks kill -s KILL"`},
	} {
		t.Run(x.name, func(t *testing.T) {
			routers := s.routers(t, "office")
			victim := s.activeRouter(t, pods[0])
			ctx, cancel := context.WithCancel(t.Context())
			var tr routedTraffic
			stop := func() {
				cancel()
				tr.workers.Wait()
			}
			defer stop()
			for _, m := range pods {
				for _, address := range s.clusterIPs {
					tr.workers.Go(func() { tr.keepConnecting(ctx, m, address) })
				}
			}

			killed := time.Now()
			s.run(t, fmt.Sprintf("pod=%s node=%s; %s", victim, s.nodeOf(t, victim), x.kill))
			for _, m := range pods {
				for _, address := range s.clusterIPs {
					tr.keepFlow(ctx, t, m, address, func(source string) bool { return routers[source] != "" && routers[source] != victim })
				}
			}
			for _, m := range pods {
				for _, address := range s.clusterIPs {
					tr.workers.Go(func() { keepOpening(ctx, t, m, address) })
				}
			}
			s.awaitStandby(t)
			stop()

			t.Logf("%d of %d new connections failed; the other router carried %d packets", tr.failed, tr.attempts, tr.packets)
			if tr.failed > 0 {
				t.Logf("connections failed from %v to %v after the command began",
					tr.firstFailure.Sub(killed).Round(time.Millisecond), tr.lastFailure.Sub(killed).Round(time.Millisecond))
			}
		})
	}
}

func (c *cluster) nodeOf(t *testing.T, router string) string {
	t.Helper()
	return c.run(t, inRouters+"get pod "+router+" -o jsonpath={.spec.nodeName}")
}

// awaitStandby waits until the network "office" has two routers that are ready and alive.
func (c *cluster) awaitStandby(t *testing.T) {
	t.Helper()
	c.await(t, "kubectl picot show routes | grep 'office.* standby '")
	c.run(t, inRouters+"wait --for=jsonpath={.status.currentHealthy}=2 pdb/office --timeout=4m")
}

// checkDrains drains the router pods from one node and then from the other, beginning with the active router's node.
// Kubernetes must refuse to evict the second router until the first node is uncordoned. After each drain, new flows must
// pass the remaining router.
func (s *site) checkDrains(t *testing.T, pods ...member) {
	first := s.nodeOf(t, s.activeRouter(t, pods[0]))
	second := map[string]string{"node1": "node2", "node2": "node1"}[first]
	const drain = "kubectl drain --pod-selector router=office "
	t.Cleanup(func() { s.try("kubectl uncordon node1 node2") })
	step := func(script string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		var tr routedTraffic
		stop := func() {
			cancel()
			tr.workers.Wait()
		}
		defer stop()
		for _, m := range pods {
			tr.workers.Go(func() { tr.keepConnecting(ctx, m, s.clusterIPs[0]) })
		}
		s.run(t, script)
		for _, m := range pods {
			openFlow(t, m, s.clusterIPs[0], func(string) bool { return true }).Close()
		}
		stop()
		outage := tr.lastFailure.Sub(tr.firstFailure).Round(time.Millisecond)
		t.Logf("%d of %d new connections failed within %v during: %s", tr.failed, tr.attempts, outage, script)
	}
	step(drain + first)
	if out := s.try(drain + "--timeout=10s " + second); !strings.Contains(out, "would violate the pod's disruption budget") {
		t.Fatalf("the drain of the last router's node printed:\n%s", out)
	}
	step("kubectl uncordon " + first + "; " + drain + "--timeout=4m " + second)
	if got := s.nodeOf(t, s.activeRouter(t, pods[0])); got != first {
		t.Errorf("the active router is on %s, want %s", got, first)
	}
}

// routedTraffic counts flows and new connections through routers. Read the counters only after the goroutines in the
// field "workers" have ended.
type routedTraffic struct {
	workers sync.WaitGroup

	mu                        sync.Mutex
	packets                   int // the answered packets of all flows
	attempts, failed          int
	firstFailure, lastFailure time.Time // when the first and the last failed attempt began
}

// keepConnecting opens a TCP connection every attemptInterval until ctx ends. An attempt also counts as failed if it
// lasts until TCP retransmits its SYN. A stall of the machine can cause that, so the counts are only for the log.
func (tr *routedTraffic) keepConnecting(ctx context.Context, m member, address string) {
	for ticks := time.Tick(attemptInterval); ctx.Err() == nil; <-ticks {
		tr.workers.Go(func() {
			began := time.Now()
			conn, err := m.dial(address)
			if err == nil {
				conn.Close()
			}
			tr.mu.Lock()
			defer tr.mu.Unlock()
			tr.attempts++
			if err == nil && time.Since(began) < time.Second {
				return
			}
			tr.failed++
			if tr.failed == 1 || began.Before(tr.firstFailure) {
				tr.firstFailure = began
			}
			if began.After(tr.lastFailure) {
				tr.lastFailure = began
			}
		})
	}
}

// keepOpening opens a TCP connection and a UDP flow every attemptInterval until ctx ends, and fails the test if one
// gets no answer. The flow has a single datagram, so it shows a loss that TCP would hide.
func keepOpening(ctx context.Context, t *testing.T, m member, address string) {
	open := func() error {
		conn, err := m.dial(address)
		if err != nil {
			return err
		}
		defer conn.Close()
		flow, err := dialFrom(m.namespace, "udp", net.JoinHostPort(address, echoPort))
		if err != nil {
			return err
		}
		defer flow.Close()
		_, err = askSource(flow, 20*time.Second)
		return err
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	for ticks := time.Tick(attemptInterval); ctx.Err() == nil; <-ticks {
		attempts.Go(func() {
			if err := open(); err != nil {
				t.Errorf("a new connection from %s failed after the other router became active: %v", m.name, err)
			}
		})
	}
}

// keepFlow opens a flow like openFlow, and sends on that flow until ctx ends. It fails the test if a packet is lost, or
// if the server sees another source address or port than before. Such a change would break a TCP connection. The flow
// is UDP, because TCP would hide a loss.
func (tr *routedTraffic) keepFlow(ctx context.Context, t *testing.T, m member, address string, through func(source string) bool) {
	t.Helper()
	flow := openFlow(t, m, address, through)
	want, err := askSource(flow, time.Minute)
	testkit.Must(t, err)
	tr.workers.Go(func() {
		defer flow.Close()
		for ticks := time.Tick(attemptInterval); ctx.Err() == nil; <-ticks {
			if got, err := askSource(flow, 20*time.Second); got != want {
				t.Errorf("the flow from %s through the other router had the source %s, and now %q: %v", m.name, want, got, err)
				return
			}
			tr.mu.Lock()
			tr.packets++
			tr.mu.Unlock()
		}
	})
}

// openFlow opens UDP flows from a pod to serveEcho, and passes the source address that the server sees to the function
// "through". It returns the first flow for which "through" returns true.
func openFlow(t *testing.T, m member, address string, through func(source string) bool) (flow net.Conn) {
	t.Helper()
	testkit.Eventually(t, "a flow from "+m.name+" to "+address+" through the wanted router", func() (err error) {
		flow, err = dialFrom(m.namespace, "udp", net.JoinHostPort(address, echoPort))
		if err != nil {
			return err
		}
		source, err := askSource(flow, 300*time.Millisecond)
		if err != nil || !through(hostOf(source)) {
			return errors.Join(fmt.Errorf("the server saw the source %q", source), err, flow.Close())
		}
		return nil
	})
	return flow
}

// askSource sends a datagram on a UDP flow, and returns the source address and port that serveEcho sees.
func askSource(flow net.Conn, timeout time.Duration) (string, error) {
	_ = flow.SetDeadline(time.Now().Add(timeout))
	if _, err := flow.Write([]byte{0}); err != nil {
		return "", err
	}
	answer := make([]byte, 64)
	n, err := flow.Read(answer)
	return string(answer[:n]), err
}
