// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// A pod cannot reach its node's network stack by redirecting packets with tc. The test also sends packets through
// an ifb device, because such packets skip tc on the node.
func TestRedirectedPacketsDoNotReachTheNode(t *testing.T) {
	requireAFXDP(t)
	t.Parallel()
	for _, c := range []struct {
		name     string
		rxQueues int // receive queues at the node's end of the veth; the pod's end has two transmit queues
		driver   string
	}{
		{"native XDP", 2, status.DriverXDP},
		{"no native XDP", 1, status.DriverPacket},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t, defaults, lab.NodeOptions{})
			pod, err := s.AddPod(lab.PodOptions{Name: "hostile", Node: s.n1, Network: "red", MAC: "02:00:00:00:00:09", Addresses: []string{"10.0.0.19"}, Queues: 2, NoEndpoint: true})
			s.must(err)
			_, err = s.n1.Run(s.ctx, "sh", "-ec", fmt.Sprintf(`ethtool -L %[1]s rx %d
				ip addr add 192.0.2.1/32 dev lo
				ip route add 192.0.2.2/32 dev lo
				sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.%[1]s.rp_filter=0`, pod.Device, c.rxQueues))
			s.must(err)
			s.must(pod.WriteEndpoint())
			st := s.at(s.n1, "the agent attaches the device", func(st status.Status) error {
				if p, _ := port(st, pod.Device); p.Up {
					return nil
				}
				return errors.New("the port is not up")
			})
			if p, _ := port(st, pod.Device); p.Driver != c.driver {
				t.Errorf("the port has the driver %q, want %q", p.Driver, c.driver)
			}

			_, err = pod.Run(s.ctx, "sh", "-ec", fmt.Sprintf(`ip link add in0 up type veth peer name in1
				ip link set in1 up
				ip addr add 192.0.2.2/24 dev in0
				ip neigh add 192.0.2.1 lladdr %s dev in0
				tc qdisc add dev in1 ingress
				tc filter add dev in1 ingress protocol ip u32 match u32 0 0 action mirred egress redirect dev %s`,
				net.HardwareAddr(s.hostMAC(pod.Device)), lab.PodDevice))
			s.must(err)
			var node net.PacketConn
			s.must(s.n1.Do(func() (err error) {
				node, err = net.ListenPacket("udp4", "192.0.2.1:7")
				return err
			}))
			defer node.Close()
			send := func() error {
				conn, err := net.Dial("udp4", "192.0.2.1:7")
				for i := 0; i < 100 && err == nil; i++ {
					_, err = io.WriteString(conn, "from the pod")
				}
				if conn != nil {
					conn.Close()
				}
				return err
			}
			s.must(pod.Do(send))
			// The filter must not match a packet that returns from the ifb device. Such a packet has a flag that makes
			// it skip tc once, and a match would clear that flag.
			_, err = pod.Run(s.ctx, "sh", "-ec", fmt.Sprintf(`ip link add ifb9 up type ifb
				tc qdisc add dev %[1]s clsact
				tc filter add dev %[1]s egress protocol ip u32 indev in1 match u32 0 0 action mirred egress redirect dev ifb9`, lab.PodDevice))
			s.must(err)
			s.must(pod.Do(send))
			// When this ping returns, the pod's datagrams have been processed. If none of them reached the node, the
			// first datagram in the socket is one that the node sends to itself. The pod's datagrams may have filled
			// the port's ring, so the first pings may be lost.
			_, err = pod.Run(s.ctx, "ping", "-c1", "-w", pingPatience, s.a2.IP4().String())
			s.must(err)
			_, err = node.WriteTo([]byte("from the node"), node.LocalAddr())
			s.must(err)
			s.must(node.SetReadDeadline(time.Now().Add(patience)))
			got := make([]byte, 64)
			n, from, err := node.ReadFrom(got)
			if err != nil || string(got[:n]) != "from the node" {
				t.Errorf("a socket of the node got %q from %v (%v), want only the node's own datagram", got[:n], from, err)
			}
		})
	}
}

// Clients of the metrics port cannot make the agent use much memory. Each of 300 clients sends 900 KiB of an HTTP
// header and never finishes the request.
func TestMetricsClientsCostBoundedMemory(t *testing.T) {
	testkit.RequireTool(t, "busybox")
	t.Parallel()
	const address = "127.0.0.1:9415"
	s := newSite(t, defaults, lab.NodeOptions{Args: []string{"--metrics-addr", address}})
	peakMiB := func() int {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.n1.PID()))
		s.must(err)
		kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(text)[1]))
		s.must(err)
		return kib >> 10
	}
	before := peakMiB()
	request := append([]byte("GET /metrics HTTP/1.1\r\nX: "), bytes.Repeat([]byte("x"), 900<<10)...)
	s.must(s.n1.Do(func() error {
		for range 300 {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				return err
			}
			t.Cleanup(func() { conn.Close() })
			_, _ = conn.Write(request) // the agent may close the connection
		}
		return nil
	}))
	if out, err := s.n1.Run(s.ctx, "busybox", "wget", "-Y", "off", "-qO-", "http://"+address+"/metrics"); err != nil || !strings.Contains(out, "picot_") {
		t.Errorf("scrape afterwards: %v\n%s", err, out)
	}
	after := peakMiB()
	t.Logf("the agent's peak memory went from %d to %d MiB", before, after)
	if after-before > 40 {
		t.Errorf("the agent's peak memory grew by %d MiB, want at most 40", after-before)
	}
}

// Every pod can reach the metrics port, so the port serves only metrics and health checks. The responses contain no
// workload name and no address, even while the agent has findings about workloads and addresses.
func TestMetricsPortNamesNoTenant(t *testing.T) {
	testkit.RequireTool(t, "busybox")
	t.Parallel()
	const address, nextHop = "127.0.0.1:9415", "10.77.0.9"
	s := newSite(t, defaults, lab.NodeOptions{Args: []string{"--metrics-addr", address}})
	s.must(s.AddNetwork("routed", 777, []string{"10.77.0.0/24"},
		"gateway: {addresses: [10.77.0.1], mac: '02:00:00:00:77:01'}\nroutes: [{to: 192.168.77.0/24, via: ["+nextHop+"]}]"))
	pod, err := s.AddPod(lab.PodOptions{Name: "payroll", Node: s.n1, Network: "routed", MAC: "02:00:00:00:77:0a", Addresses: []string{"10.77.0.10"}})
	s.must(err)
	testkit.Eventually(t, "findings that name the pod and the next hop", func() error {
		now, err := control.Status(s.ctx, s.n1.RunDir())
		for _, p := range now.Ports {
			if p.Network == "routed" && p.Up {
				_, err = s.n1.Run(s.ctx, "ip", "link", "set", p.Device, "down")
			}
		}
		if text := strings.Join(now.Findings.Strings(), "\n"); !strings.Contains(text, pod.Name) || len(now.NextHops) == 0 {
			return fmt.Errorf("findings %q, next hops %v, error %v", text, now.NextHops, err)
		}
		return nil
	})
	get := func(path string) string {
		out, _ := s.n1.Run(s.ctx, "busybox", "wget", "-Y", "off", "-qO-", "http://"+address+path)
		return out
	}
	for _, path := range []string{"/", "/status", "/fdb", "/neighbors", "/routes"} {
		if out := get(path); !strings.Contains(out, "404 Not Found") {
			t.Errorf("%s returned %.200q, want 404 Not Found", path, out)
		}
	}
	// The pattern matches the pod's name only together with its namespace, because the lab puts the bare name into
	// device names. In production, the CNI plugin puts a hash into device names instead.
	private := regexp.MustCompile(`.*(default/payroll|10\.77\.|192\.168\.77\.|02:00:00:).*`)
	for path, want := range map[string]string{
		"/metrics": `picot_route_next_hops{network="routed",state="absent"} 1`, "/livez": `"ready"`, "/readyz": `"ready"`, "/healthz": `"ready"`,
	} {
		out := get(path)
		if found := private.FindAllString(out, -1); found != nil || !strings.Contains(out, want) {
			t.Errorf("%s names a tenant in %q, or lacks %s", path, found, want)
		}
	}
}
