// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/agent/node/ports"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// mayBePorts lists devices that the node does not use, so the agent may use them as ports. The commands bring every
// device up at least once, because the kernel adds a permanent queueing discipline when a device first comes up.
var mayBePorts = []struct{ device, make string }{
	{"vethdown", "link add DEV type veth peer name p-DEV; link set DEV up; link set DEV down"},
	{"vethup", "link add DEV type veth peer name p-DEV; link set p-DEV up; link set DEV up"},
	{"vethll4", "link add DEV type veth peer name p-DEV; link set p-DEV up; link set DEV up; addr add 169.254.7.1/32 dev DEV scope link"},
	{"vethll6", "link add DEV type veth peer name p-DEV; link set p-DEV up; link set DEV up; addr add fe80::7/64 dev DEV nodad"},
	{"vethpromisc", "link add DEV type veth peer name p-DEV; link set DEV up; link set DEV down; link set DEV promisc on"},
	// This veth has too few receive queues for native XDP.
	{"vethpacket", "link add DEV group 7 numrxqueues 1 numtxqueues 1 type veth peer name p-DEV numtxqueues 2; link set DEV up; link set DEV down"},
	{"tapdown", "tuntap add DEV mode tap; link set DEV up; link set DEV down"},
	{"tapup", "tuntap add DEV mode tap; link set DEV up"},
}

// plug creates a device on node1 with the given ip commands, which are separated by semicolons. It replaces DEV in the
// commands with the device's name.
func (s *site) plug(device, commands string) {
	s.t.Helper()
	for c := range strings.SplitSeq(commands, ";") {
		c = strings.TrimSpace(c)
		if c != "" {
			s.ip(s.n1.Netns(), strings.ReplaceAll(c, "DEV", device))
		}
	}
}

// endpointOn writes a NetworkEndpoint for a device of node1. If remove is true, it removes that endpoint instead.
func (s *site) endpointOn(device string, remove bool) {
	s.t.Helper()
	name := "on-" + device
	if remove {
		s.must(s.RemoveManifest(name))
		return
	}
	mac := packet.MACFromUint64(0x0201<<32 | uint64(crc32.ChecksumIEEE([]byte(name))))
	s.must(s.WriteManifest(name, fmt.Sprintf("apiVersion: picot.dev/v1alpha1\nkind: NetworkEndpoint\nmetadata: {name: %s, namespace: tenant}\n"+
		"spec: {network: red, nodeName: %s, interface: %s, mac: %q}\n", name, s.n1.Name, device, mac)))
}

// The agent refuses a NetworkEndpoint for a device that the node itself uses. Neither creating nor deleting the
// endpoint changes the device. The status shows the reason, and the node stays ready.
func TestEndpointTakesNoDeviceOfTheNode(t *testing.T) {
	t.Parallel()
	s := newSite(t, defaults)
	ns := s.n1.Netns()
	devices := append(testnet.AddNodeDevices(t, ns), testnet.NodeDevice{Name: lab.UplinkDevice, Why: "uplink"})
	s.reachAll()
	before := testnet.NodeState(t, ns)
	for _, d := range devices {
		s.endpointOn(d.Name, false)
	}
	s.at(s.n1, "every endpoint is refused", func(st status.Status) error {
		for _, d := range devices {
			p, _ := port(st, d.Name)
			if len(p.Sockets) > 0 || !strings.Contains(p.Error, d.Why) || !strings.Contains(p.Error, "tenant/on-"+d.Name) {
				return fmt.Errorf("%s: want %q: %+v", d.Name, d.Why, p)
			}
		}
		if !st.Ready {
			return fmt.Errorf("not ready: %q", st.Findings)
		}
		return nil
	})
	testnet.SameNodeState(t, "with the endpoints", ns, before)
	// Restart the agent. The new agent must reach the same decision from the kernel's state alone.
	s.must(s.n1.Kill())
	s.must(s.n1.Start(s.ctx))
	s.ready()
	s.reachAll()
	testnet.SameNodeState(t, "after a restart", ns, before)
	for _, d := range devices {
		s.endpointOn(d.Name, true)
	}
	s.at(s.n1, "the endpoints are gone", func(st status.Status) error {
		for _, d := range devices {
			if p, there := port(st, d.Name); there {
				return fmt.Errorf("%+v", p)
			}
		}
		return nil
	})
	testnet.SameNodeState(t, "after the endpoints", ns, before)
	s.reachAll()
}

// A port's device gets its original settings back when the port is removed, but stays down. This applies whether the
// same agent, a restarted agent or "picot cleanup" removes the port.
func TestPortGoesAndItsDeviceIsAsBeforeButDown(t *testing.T) {
	t.Parallel()
	restart := func(s *site) {
		s.must(s.n1.Kill())
		s.must(s.n1.Start(s.ctx))
		s.ready()
	}
	for name, end := range map[string]func(s *site){
		"endpoint deleted": (*site).unplugAll,
		"deleted after a crash": func(s *site) {
			restart(s)
			s.unplugAll()
		},
		"deleted without an agent": func(s *site) {
			s.must(s.n1.Kill())
			s.unplugAll()
			s.must(s.n1.Start(s.ctx))
			s.ready()
		},
		"cleanup": func(s *site) {
			s.must(s.n1.Stop(s.ctx))
			_, err := s.cleanup()
			s.must(err)
		},
		"cleanup with another bpffs, then with the agent's": func(s *site) {
			s.must(s.n1.Stop(s.ctx))
			if out, err := s.cleanup("--bpffs", s.BPFFS()+"-other"); err == nil || !strings.Contains(out, "give the agent's --bpffs") {
				s.t.Errorf("cleanup with another --bpffs: %v: %s", err, out)
			}
			_, err := s.cleanup()
			s.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, defaults)
			isUp := func(device string) bool {
				return strings.Contains(s.ip(s.n1.Netns(), "link show dev "+device+" up"), device)
			}
			var devices, wereUp []string
			for _, d := range mayBePorts {
				s.plug(d.device, d.make)
				devices = append(devices, d.device)
				if isUp(d.device) {
					wereUp = append(wereUp, d.device)
				}
			}
			var before string
			testkit.Eventually(t, "the kernel has made all addresses", func() error {
				last := before
				before = testnet.NodeState(t, s.n1.Netns(), devices...)
				if before != last {
					return errors.New("the devices' state is still changing")
				}
				return nil
			})
			for _, d := range mayBePorts {
				s.endpointOn(d.device, false)
			}
			s.at(s.n1, "all devices are ports", func(st status.Status) error {
				for _, d := range mayBePorts {
					wantPacket := d.device == "vethpacket" || strings.HasPrefix(d.device, "tap")
					if p, _ := port(st, d.device); len(p.Sockets) == 0 || p.Error != "" || (p.Driver == status.DriverPacket) != wantPacket {
						return fmt.Errorf("%s: %+v", d.device, p)
					}
				}
				return nil
			})
			for _, d := range devices {
				if out := s.ip(s.n1.Netns(), "addr show "+d); strings.Contains(out, "inet") {
					t.Errorf("a port's device has an IP address, want none: %s", out)
				}
			}
			end(s)
			testkit.Eventually(t, "picot has released all devices", func() error {
				left := ports.OriginalsIn(s.n1.RunDir()).Names()
				if slices.ContainsFunc(devices, func(d string) bool { return slices.Contains(left, d) }) {
					return fmt.Errorf("it still has %q", left)
				}
				return nil
			})
			for _, d := range devices {
				if isUp(d) {
					t.Errorf("a released device is up: %s", d)
				}
			}
			for _, d := range wereUp {
				s.ip(s.n1.Netns(), "link set "+d+" up")
			}
			testnet.SameNodeState(t, name, s.n1.Netns(), before, devices...)
		})
	}
}

func (s *site) unplugAll() {
	s.t.Helper()
	for _, d := range mayBePorts {
		s.endpointOn(d.device, true)
	}
}

// When an administrator adds an IP address to a port's device, the agent closes the port, reports the reason and keeps
// the address. The port works again after the address is removed.
func TestPortThatTheNodeBeginsToUse(t *testing.T) {
	t.Parallel()
	for family, address := range map[string]string{"v4": "192.0.2.1/24", "v6": "2001:db8:1::1/64"} {
		t.Run(family, func(t *testing.T) {
			s := newSite(t, defaults, lab.NodeOptions{Args: []string{"--refresh", "200ms"}})
			s.reachAll()
			ns := s.n1.Netns()
			s.at(s.n1, "the port is closed and its error names the address", func(st status.Status) error {
				p, _ := port(st, s.a1.Device)
				if len(p.Sockets) > 0 || !strings.Contains(p.Error, "uses its address "+address) {
					// Add the address on each attempt. Until the agent notices the address, the agent keeps disabling
					// IPv6 on the device, and that removes any IPv6 address.
					_, err := s.n1.Run(s.ctx, "sh", "-c", "sysctl -qw net.ipv6.conf."+s.a1.Device+".disable_ipv6=0; ip addr replace "+address+" dev "+s.a1.Device)
					return fmt.Errorf("%+v, %w", p, errors.Join(errNone, err))
				}
				return nil
			})
			if out := s.ip(ns, "addr show "+s.a1.Device); !strings.Contains(out, address) || !strings.Contains(out, "xdp") || !strings.Contains(out, "UP") {
				t.Errorf("the address, the program or the link state is gone: %s", out)
			}
			s.reach(s.a2, s.b1)
			s.ip(ns, "addr del "+address+" dev "+s.a1.Device)
			s.ready()
			s.reachAll()
		})
	}
}
