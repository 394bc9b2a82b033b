// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// A real Prometheus scrapes two agents and a controller, and each panel and each alert has the right value. Each fault
// lasts until the test has seen that value. The chart's rules_test.yaml tests how long an alert waits.
func TestDashboardAndAlerts(t *testing.T) {
	t.Parallel()
	testkit.RequireTool(t, "prometheus", "nft")
	c := kubelab.NewWith(t, apitest.Options{}, "--metrics-addr", kubelab.MetricsAddr, "--lease-interval=1s", "--lease-stale=10s")
	m := startPrometheus(c)
	m.want("picot now", readings{"healthy": 0}) // no agent runs yet
	m.want("Problems now", nil)
	c.AddRed()
	testkit.Must(t, c.N1.Start(testkit.Context(t)))
	m.want("Agents ready", readings{"ready": 1, "all": 2})
	busyBefore := readings{}
	testkit.Must(t, m.evaluate(promQuery{"min_over_time(picot_worker_busy_seconds_total[1h])", "{{worker}}"}, busyBefore))

	// The series of the ports begin after the first scrape.
	a := c.NewPod(c.N1, "a")
	b := c.NewPod(c.N1, "b")
	remote := c.NewPod(c.N2, "c")
	c.NewPod(c.N2, "d")
	testkit.Must(t, c.N2.Agent.Start(testkit.Context(t))) // without a second replica of the controller
	c.Reaches(a, remote)
	c.Reaches(b, remote)

	m.checkHealthy(a)
	m.checkLostProbes()
	m.checkLossyUnderlay()
	m.checkTraffic(a)
	m.checkLostFrames(a, b)
	m.wantSeries("Busiest worker of each node", "node1", func() (busiest float64) {
		for worker, before := range busyBefore {
			now := m.total(`worker_busy_seconds_total.*"`+worker+`"`, 1)()
			busiest = max(busiest, now-before)
		}
		return busiest / panelWindow
	})
	m.checkRestarts()
	m.checkDeadNode()
	m.checkProblems()
	m.checkOutage()
	for name := range m.queries {
		if !m.checked[name] {
			t.Errorf("%q was not checked: cause a value for it in this test", name)
		}
	}
}

func (m *monitoredLab) checkHealthy(p *lab.Pod) {
	m.want("Agents ready", readings{"ready": 2, "all": 2})
	m.want("Networks' ports up", readings{"up": 4, "all": 4})
	m.want("Failing paths to other nodes", readings{"paths": 0})
	m.want("Problems", nil)
	m.want("picot now", readings{"healthy": 1})
	m.want("Agents not ready", readings{"agents": 0})
	m.want("Controller", readings{"active": 1})
	m.want("Problems now", readings{"problems": 0})
	m.want("Ports down", readings{"ports": 0})
	m.want("Restarts in the last hour", readings{"restarts": 0})
	m.want("Restarts since the node booted", nil)
	m.want("FDB and neighbour entries", readings{"node1 FDB": 4, "node1 neighbours": 12}) // with the link-local addresses
	m.wantSeries("Longest round-trip time to another node", "node1", m.total("peer_max_rtt_seconds", 1))
	for _, alert := range m.alerts {
		// No gateway runs, and a busy machine can delay a probe or a scrape until it counts as lost.
		if alert != "PicotGatewayDown" && alert != "PicotProbesLost" && alert != "PicotAgentFlapping" {
			m.want(alert, nil)
		}
	}
	// The lab has one version, and cannot keep the frame pool empty.
	m.wantMeasured("PicotVersionsDiffer", "", func() float64 { return 1 })
	if m.AFPacket() {
		delete(m.queries, "PicotFramePoolLow") // a packet socket has no fill ring
		return
	}
	m.wantMeasured("PicotFramePoolLow", p.Device+" node1 red", m.total(seriesOfPort("port_fill_chunks", p), 1))
}

func seriesOfPort(metric string, p *lab.Pod) string {
	return fmt.Sprintf("%s.*device=%q", metric, p.Device)
}

// cutUnderlay separates the nodes. Both still reach the API server.
func (m *monitoredLab) cutUnderlay() (restore func()) {
	restore = m.CutOff(m.N2)
	m.Proxies.Restore()
	return restore
}

// awaitProbe waits until a count of node1's probes grows.
func (m *monitoredLab) awaitProbe(count func(status.Node) uint64) {
	before := ^uint64(0)
	testkit.Until(m.T, "the result of a probe", func() bool {
		s, err := m.N1.Status(m.T.Context())
		if err != nil || len(s.Nodes) == 0 || !s.Nodes[0].Alive {
			return false
		}
		before = min(before, count(s.Nodes[0]))
		return count(s.Nodes[0]) > before
	})
}

func (m *monitoredLab) checkLostProbes() {
	// lostShare also keeps the share above the alert's threshold.
	lostShare := func() float64 {
		share := m.total(`probes_total.*"lost"`, 1)() / max(1, m.total("probes_total", 1)())
		if share < 0.06 {
			restore := m.cutUnderlay()
			m.awaitProbe(func(n status.Node) uint64 { return n.Lost })
			restore()
			m.awaitProbe(func(n status.Node) uint64 { return n.Answered })
		}
		return share
	}
	m.wantSeries("PicotProbesLost", "node1", lostShare)
	m.wantSeries("Lost probes between nodes", "node1", lostShare)
}

func (m *monitoredLab) checkLossyUnderlay() {
	const rule = "meta l4proto { udp, 143 } numgen random mod 10 0 drop"
	m.Sh(m.Underlay(), "nft 'table inet loss { chain forward { type filter hook forward priority 0; "+rule+"; }; }'")
	m.want("PicotUnderlayLosesPackets", readings{"": 2})
	m.Sh(m.Underlay(), "nft delete table inet loss")
	m.want("PicotUnderlayLosesPackets", nil)
}

// sendSpoofed sends frames from an address that the pod's endpoint does not have.
func (m *monitoredLab) sendSpoofed(p *lab.Pod, frames int) {
	m.Sh(p, "ip address replace 10.0.0.77/32 dev eth0", "ip neighbor replace 10.0.0.99 lladdr 02:00:00:00:00:0c dev eth0")
	testkit.Must(m.T, p.Do(func() error {
		conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.IPv4(10, 0, 0, 77)}, &net.UDPAddr{IP: net.IPv4(10, 0, 0, 99), Port: 9})
		if err != nil {
			return err
		}
		defer conn.Close()
		for i := 0; i < frames && err == nil; i++ {
			_, err = conn.Write([]byte{0})
		}
		return err
	}))
}

// checkTraffic checks the panels whose series appear with a value above zero.
func (m *monitoredLab) checkTraffic(p *lab.Pod) {
	const burst = 50
	m.sendSpoofed(p, burst)
	m.Sh(p, "arping -U -c 1 -I eth0 "+p.IP4().String())
	for _, x := range []struct {
		panel, legend string
		value         func() float64
	}{
		{"Dropped frames by reason", "spoofed_ip", func() float64 { return burst / panelWindow }},
		{"Dropped frames by Network", "red", m.total(`drops_total.*network="red"`, panelWindow)},
		{"Traffic by Network", "red from ports", m.total(`port_bytes_total.*kind="rx",network="red"`, panelWindow)},
		{"Traffic by Network", "red to ports", m.total(`port_bytes_total.*kind="tx",network="red"`, panelWindow)},
		{"Frames received from workloads", "node1", m.total(`port_frames_total.*kind="rx",network="red"`, panelWindow)},
		{"Traffic of the busiest ports", "node1 " + p.Device, m.total(seriesOfPort("port_bytes_total", p), panelWindow)},
		{"Writes to the Kubernetes API", "fdbentries ok", m.total(`api_writes_total.*"fdbentries",result="ok"`, panelWindow)},
		{"Consumed frames by reason (no losses)", "not_flooded_arp", func() float64 { return 1 / panelWindow }},
	} {
		m.wantSeries(x.panel, x.legend, x.value)
	}
}

func (m *monitoredLab) checkLostFrames(a, b *lab.Pod) {
	const alertWindow = 300 // seconds
	drops := m.total(`drops_total.*"spoofed_ip"`, alertWindow)
	testkit.Until(m.T, "enough drops for the alert", func() bool {
		m.sendSpoofed(a, 5000)
		return drops() > 110
	})
	m.wantSeries("PicotDropsFrames", "node1 red spoofed_ip", drops)

	func() {
		defer testkit.Pause(m.T, m.N1.PID())()
		m.sendSpoofed(b, 200*alertWindow)
	}()
	cause := "rx_dropped"
	if m.AFPacket() {
		cause = "ring_full"
	}
	losses := "socket_losses_total.*" + cause
	m.wantSeries("PicotLosesFrames", cause+" "+b.Device+" node1", m.total(seriesOfPort(losses, b), alertWindow))
	m.wantSeries("Frames lost at sockets", "node1 "+cause, m.total(losses, panelWindow))
}

// checkRestarts replaces node1's agent in each possible way. Only the interruptions count.
func (m *monitoredLab) checkRestarts() {
	const failures, stops = "node1 after a failure", "node1 after a stop"
	start := func() { testkit.Must(m.T, m.N1.Agent.Start(testkit.Context(m.T))) }

	testkit.Must(m.T, m.N1.Kill())
	m.want("PicotAgentDown", readings{"node1": 0})
	start()
	m.want("Restarts since the node booted", readings{failures: 1})

	testkit.Must(m.T, m.N1.TakeOver(testkit.Context(m.T)))
	testkit.Must(m.T, m.N1.Agent.Stop(testkit.Context(m.T)))
	start()
	m.want("Restarts since the node booted", readings{failures: 1, stops: 1})

	for range 2 {
		testkit.Must(m.T, m.N1.Kill())
		start()
	}
	m.want("Restarts since the node booted", readings{failures: 3, stops: 1})
	m.want("Restarts in the last hour", readings{"restarts": 4})
	m.wantSeries("PicotAgentFlapping", "node1", func() float64 { return 3 })
	m.want("picot now", readings{"healthy": 1})
	m.wantPast("Agents that were down or not ready", "node1 down")
}

// wantPast waits until a timeline has a row, although its fault has ended.
func (m *monitoredLab) wantPast(panel, row string) {
	m.T.Helper()
	m.await(panel, m.queries[panel], func(got readings) error {
		if _, ok := got[row]; !ok {
			return fmt.Errorf("want %q", row)
		}
		return nil
	})
}

func (m *monitoredLab) checkDeadNode() {
	restore := m.cutUnderlay()
	m.want("PicotNodeUnreachable", readings{"": 2})
	m.want("Failing paths to other nodes", readings{"paths": 2})
	m.want("PicotHasProblems", nil) // one fault raises one alert

	testkit.Must(m.T, m.N2.Kill())
	m.want("PicotAgentDown", readings{"node2": 0})
	m.want("PicotGatewayDown", readings{"node1": 0})
	m.want("Agents ready", readings{"ready": 1, "all": 2})
	m.want("Networks' ports up", readings{"up": 2, "all": 4})
	m.want("PicotNodeDown", readings{"": 1})
	m.want("PicotNodeUnreachable", nil)
	m.want("Problems", readings{"NodeDown node1 problem": 1})
	m.want("picot now", readings{"healthy": 0})
	m.want("Agents not ready", readings{"agents": 1})
	m.want("Ports down", readings{"ports": 2})

	restore()
	testkit.Must(m.T, m.N2.Agent.Start(testkit.Context(m.T)))
	m.want("PicotAgentDown", nil)
	m.want("PicotNodeDown", nil)
	m.want("Problems", nil)
	m.wantPast("Past problems", "NodeDown")
}

func (m *monitoredLab) checkProblems() {
	m.Server.Patch(m.T, redPath, `{"spec": {"allocation": {"ranges": ["10.0.0.10/31"]}}}`)
	// The lab has too few pods to fill a pool of the size that the alert requires.
	low, size, _ := strings.Cut(m.queries["PicotAddressPoolLow"][0].Expr, " and ")
	m.queries["PicotAddressPoolLow"] = []promQuery{{Expr: size}}
	m.wantMeasured("PicotAddressPoolLow", "IPv4 red", func() float64 { return 2 })
	m.queries["PicotAddressPoolLow"] = []promQuery{{Expr: low}}
	m.want("PicotAddressPoolLow", readings{"IPv4 red": 0})
	m.wantSeries("Use of address pools", "red IPv4", func() float64 { return 1 })
	m.wantSeries("Allocated addresses", "red IPv4", func() float64 { return 2 })
	m.Server.Patch(m.T, redPath, `{"spec": {"external": {"device": "missing", "nodeSelector": {"matchLabels": {"lan": "none"}}}}}`)
	m.want("PicotHasProblems", readings{"NothingMatches": 1}) // and not PoolFull
	m.Server.Patch(m.T, redPath, `{"spec": {"external": {"nodeSelector": null}}}`)
	m.want("PicotTrafficLost", readings{"ExternalPortUnusable": 2})
	m.want("picot now", readings{"healthy": 0})
	m.want("Problems now", readings{"problems": 2})
}

func (m *monitoredLab) checkOutage() {
	testkit.Must(m.T, m.N1.Controller.Kill())
	m.want("PicotNoController", readings{"": 1})
	m.want("Controller", readings{"active": 0})

	m.Server.Delete(m.T, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/neighbors.picot.dev")
	m.want("PicotNotReady", readings{"node1": 1, "node2": 1})
	m.wantPast("Agents that were down or not ready", "node1 not ready")
	m.want("Agents ready", readings{"ready": 0, "all": 2})

	m.Server.AddDeadWebhook(m.T, "closed", "127.0.0.1:1", "networkendpoints/status")
	m.wantSeries("PicotWritesWait", "node1", func() float64 {
		const endpoint = "{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint, metadata: {generateName: e}, spec: {network: none, nodeName: node1}}"
		queued := m.total("api_queued", 1)()
		if queued <= 100 {
			m.Server.Apply(m.T, endpoint+strings.Repeat("\n---\n"+endpoint, 35))
		}
		return queued
	})

	testkit.Must(m.T, m.N1.Kill(), m.N2.Kill())
	m.want("PicotAgentDown", readings{"node1": 0, "node2": 0, "": 1})
	m.want("Agents ready", readings{"ready": 0, "all": 2})
	m.want("Networks' ports up", readings{"up": 0, "all": 4})
	m.want("picot now", readings{"healthy": 0})
	m.want("Agents not ready", readings{"agents": 2})
	m.want("Failing paths to other nodes", nil)
}
