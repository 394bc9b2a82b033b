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

	"picot.dev/picot/internal/lab/testnet"
)

const (
	// attemptInterval is the time between two new connections of a pod in one family, and between two packets of a flow.
	attemptInterval = 50 * time.Millisecond
	// maxFailover is how long new connections may fail after a router has failed.
	maxFailover = 3 * time.Second
)

// checkFailover kills one router of the network "office" in several ways, while pods on both nodes use the Service. New
// connections must work again within maxFailover, and the flows through the other router must not lose a packet.
func (s *site) checkFailover(t *testing.T, pods ...member) {
	for _, x := range []struct{ name, kill string }{
		{"forced deletion", inRouters + "delete pod $pod --force"},
		{"killed sandbox", `test/lab/cluster/cluster exec $node sh -c "
			ctr -n k8s.io containers ls -q 'labels.\"io.kubernetes.pod.name\"==$pod' | xargs -n 1 -P 4 ctr -n k8s.io tasks kill -s KILL"`},
	} {
		t.Run(x.name, func(t *testing.T) {
			routers := s.routers(t, "office")
			victim := strings.Fields(s.run(t, inRouters+"get pods -l router=office -o jsonpath='{.items[0].metadata.name} {.items[0].spec.nodeName}'"))
			ctx, cancel := context.WithCancel(t.Context())
			var tr routedTraffic
			stop := func() { cancel(); tr.workers.Wait() }
			defer stop()
			for _, m := range pods {
				for _, address := range s.clusterIPs {
					for range 4 {
						tr.keepFlow(ctx, t, m, address, func(source string) bool { return routers[source] != "" && routers[source] != victim[0] })
					}
					tr.workers.Go(func() { tr.keepConnecting(ctx, m, address) })
				}
			}

			killed := time.Now()
			s.run(t, fmt.Sprintf("pod=%s node=%s; %s", victim[0], victim[1], x.kill))
			// The replacement has other addresses in the cluster's network, also if it is a new sandbox of the same pod.
			for _, m := range pods {
				for _, address := range s.clusterIPs {
					openFlow(t, m, address, func(source string) bool { return routers[source] == "" }).Close()
				}
			}
			replaced := time.Since(killed)
			s.run(t, inRouters+"rollout status deployment/office --timeout=4m")
			stop()

			t.Logf("%d of %d new connections failed; the replacement carried flows after %v; the other router carried %d packets",
				tr.failed, tr.attempts, replaced.Round(time.Millisecond), tr.packets)
			if tr.failed > 0 {
				t.Logf("connections failed from %v to %v after the command began",
					tr.firstFailure.Sub(killed).Round(time.Millisecond), tr.lastFailure.Sub(killed).Round(time.Millisecond))
			}
			// The pod's kernel forwards until the kubelet removes its interfaces, so the time counts from the first failure.
			if outage := tr.lastFailure.Sub(tr.firstFailure) + attemptInterval; outage > maxFailover {
				t.Errorf("new connections failed for %v, want at most %v", outage, maxFailover)
			}
		})
	}
}

// routedTraffic counts flows and new connections through routers. Read its counters after its workers have ended.
type routedTraffic struct {
	workers sync.WaitGroup

	mu                        sync.Mutex
	packets                   int // the answered packets of all flows
	attempts, failed          int
	firstFailure, lastFailure time.Time // when the first and the last failed attempt began
}

// keepConnecting opens a TCP connection every attemptInterval until ctx ends. An attempt ends before its SYN is repeated.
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
			if tr.attempts++; err == nil {
				return
			}
			if tr.failed++; tr.failed == 1 || began.Before(tr.firstFailure) {
				tr.firstFailure = began
			}
			if began.After(tr.lastFailure) {
				tr.lastFailure = began
			}
		})
	}
}

// keepFlow opens a flow like openFlow, and uses it until ctx ends. It fails the test if a packet is lost, or if the server
// sees another source address or port, which would end a TCP connection. The flow is UDP, because TCP would hide a loss.
func (tr *routedTraffic) keepFlow(ctx context.Context, t *testing.T, m member, address string, through func(source string) bool) {
	t.Helper()
	flow := openFlow(t, m, address, through)
	want, err := askSource(flow, time.Minute)
	testnet.Must(t, err)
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

// openFlow opens UDP flows from a pod to serveEcho, until the server sees one with a source address that "through" accepts.
func openFlow(t *testing.T, m member, address string, through func(source string) bool) (flow net.Conn) {
	t.Helper()
	testnet.Eventually(t, 2*time.Minute, "a flow from "+m.name+" to "+address+" through the wanted router", func() (err error) {
		if flow, err = dialFrom(m.namespace, "udp", net.JoinHostPort(address, echoPort)); err != nil {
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

// askSource returns the address and port from which serveEcho receives a UDP flow.
func askSource(flow net.Conn, timeout time.Duration) (string, error) {
	_ = flow.SetDeadline(time.Now().Add(timeout))
	if _, err := flow.Write([]byte{0}); err != nil {
		return "", err
	}
	answer := make([]byte, 64)
	n, err := flow.Read(answer)
	return string(answer[:n]), err
}
