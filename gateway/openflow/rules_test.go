// SPDX-License-Identifier: Apache-2.0

package openflow

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// pick returns the flows of one table and priority.
func pick(s Set, table uint8, priority uint16) Set {
	return slices.DeleteFunc(slices.Clone(s), func(f Flow) bool { return f.Table != table || f.Priority != priority })
}

func TestFourSteeringFlowsPerIngressPort(t *testing.T) {
	for ports := range 4 {
		in := brEx(3, func(in *Input) {
			for i := range ports {
				in.Ingress = append(in.Ingress, Port{OFPort: uint32(40 - i)})
			}
		})
		s := pick(Render(in), 0, PrioritySteer)
		if len(s) != 4*(ports+1) {
			t.Errorf("%d localnets: %d steering flows, want %d", ports, len(s), 4*(ports+1))
		}
		for _, f := range s {
			if f.Actions.String() != "output:4,NORMAL" || !f.Match.Has(EthDst(in.MAC)) {
				t.Errorf("unexpected steering flow %s", f)
			}
		}
	}
}

func TestFamilySwitchedOffIsLeftToTheSwitch(t *testing.T) {
	withoutException := func(in Input, family Match) Set {
		all := Render(in)
		exception := Flow{Priority: prioToSwitch, Cookie: Cookie, Match: family, Actions: Output(PortNormal)}
		if len(in.Others) > 0 && !slices.Contains(all, exception) {
			t.Errorf("%s is missing in\n%s", exception, all)
		}
		return slices.DeleteFunc(all, func(f Flow) bool { return f == exception })
	}
	v6words := []string{"icmp6", "ipv6", "udp6", "nd_target", "33:33"}
	for name, in := range goldens {
		in.IPv6 = false
		for _, f := range withoutException(in, toPrefix(0x33, 0x33)) {
			for _, w := range v6words {
				if strings.Contains(f.Match.String(), w) {
					t.Errorf("%s without IPv6: %s", name, f)
				}
			}
		}
		in.IPv4, in.IPv6 = false, true
		for _, f := range withoutException(in, ARP()) {
			if fields := strings.Split(f.Match.String(), ","); slices.Contains(fields, "arp") || slices.Contains(fields, "ip") || slices.Contains(fields, "udp") {
				t.Errorf("%s without IPv4: %s", name, f)
			}
		}
	}
}

func TestNoFlowsUnlessASourceIsWantedAndUsable(t *testing.T) {
	for name, change := range map[string]func(*Input){
		"gate off":             gateOff,
		"DPU host":             func(in *Input) { in.Role = DPUHost },
		"number not known yet": func(in *Input) { in.Patches[0].OFPort = 0 },
		"number -1":            func(in *Input) { in.Patches[0].OFPort = 0xffffffff },
		"no source":            func(in *Input) { in.Patches[0].Source = false },
		"no patches":           func(in *Input) { in.Patches = nil },
	} {
		if got := Render(brEx(2, change)); len(got) != 0 {
			t.Errorf("%s: want no flows, got\n%s", name, got)
		}
	}
}

// No flow refers to a port that has no OpenFlow number yet: there is no port 0 and no port -1.
func TestNoFlowNamesAPortWithoutNumber(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		in := brEx(4, localnet)
		in.Patches[2].Unknown = r.IntN(2) == 0
		for _, p := range []*uint32{&in.Uplink.OFPort, &in.Ingress[0].OFPort, &in.Patches[0].OFPort, &in.Patches[2].OFPort, &in.Others[2].OFPort} {
			*p = []uint32{*p, 0, 0xffffffff}[r.IntN(3)]
		}
		for _, f := range Render(in) {
			for a := range strings.SplitSeq(f.Actions.String(), ",") {
				if a == "output:0" || a == "output:65535" {
					t.Fatalf("invalid output port in %s", f)
				}
			}
			if f.Match.Has(InPort(0)) || f.Match.Has(InPort(0xffffffff)) {
				t.Fatalf("invalid in_port in %s", f)
			}
		}
	}
}

func TestOrderDoesNotDependOnInputOrder(t *testing.T) {
	in := brEx(20, localnet)
	want := Render(in).String()
	r := rand.New(rand.NewPCG(3, 4))
	for range 20 {
		r.Shuffle(len(in.Patches), func(i, j int) { in.Patches[i], in.Patches[j] = in.Patches[j], in.Patches[i] })
		in.Ingress = append(in.Ingress, in.Uplink) // a repeated ingress port changes nothing
		if got := Render(in).String(); got != want {
			t.Fatal("the flows depend on the order of the patch ports")
		}
	}
}

// The flows that steer ARP and NDP are the same for 10 and for 500 networks, so the cost of an ARP reply does not grow.
func TestSteeringDoesNotGrowWithNetworks(t *testing.T) {
	few := Render(brEx(10))
	many := Render(brEx(500))
	if few.String() != many.String() {
		t.Errorf("10 networks\n%s500 networks\n%s", few, many)
	}
}

func TestValidate(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*Input)
		want   error
	}{
		"plain":                      {func(*Input) {}, nil},
		"no MAC":                     {func(in *Input) { in.MAC = nil }, ErrInvalid},
		"group MAC":                  {func(in *Input) { in.MAC = []byte{1, 0, 0, 0, 0, 1} }, ErrInvalid},
		"zero MAC":                   {func(in *Input) { in.MAC = make([]byte, 6) }, ErrInvalid},
		"VLAN 4095":                  {func(in *Input) { in.VLAN = 4095 }, ErrInvalid},
		"two sources":                {func(in *Input) { in.Patches[1].Source = true }, ErrInvalid},
		"two ports, one number":      {func(in *Input) { in.Patches[1].OFPort = in.Patches[0].OFPort }, ErrInvalid},
		"a router's port as ingress": {func(in *Input) { in.Ingress = []Port{in.Patches[1].Port} }, ErrInvalid},
		"a router's port as uplink":  {func(in *Input) { in.Uplink = in.Patches[1].Port }, ErrInvalid},
		"the uplink repeated":        {func(in *Input) { in.Ingress = []Port{in.Uplink} }, nil},
		"no number yet": {func(in *Input) {
			in.Patches[1].OFPort = 0
			in.Patches[2].OFPort = 0
		}, nil},
		"DPU host": {func(in *Input) { in.Role, in.MAC = DPUHost, nil }, nil},
	} {
		in := brEx(2, tt.change)
		if err := in.Validate(); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", name, err, tt.want)
		}
	}
}

func TestSteering(t *testing.T) {
	unicast := EthDst(brEx(0).MAC)
	for f, want := range map[Flow]bool{
		{Priority: 52, Match: ARP().And(InPort(1), unicast)}:          true,
		{Priority: 52, Match: icmp6Type(136).And(inVLAN(3), unicast)}: true,
		{Priority: 52, Match: ARP().And(toBroadcast())}:               false,
		{Priority: 52, Match: ARP().And(toGroup())}:                   false,
		{Priority: 52, Match: ARP()}:                                  false,
		{Priority: 52, Match: ipv6().And(unicast)}:                    false,
		{Priority: 52, Match: icmp6Type(128).And(unicast)}:            false,
		{Priority: 51, Match: ARP().And(unicast)}:                     false,
		{Table: 1, Priority: 52, Match: ARP().And(unicast)}:           false,
	} {
		if Steering(f) != want {
			t.Errorf("Steering(%s) = %v", f, !want)
		}
	}
}

func TestFlowsOfEveryVersionAreOwned(t *testing.T) {
	for cookie, want := range map[uint64]bool{
		0x7069636f74000001: true, 0x7069636f74fffffe: true, 0x7069636f75000001: false, 0xdeff105: false, 0: false,
	} {
		if Owned(cookie) != want {
			t.Errorf("Owned(%#x) = %v", cookie, !want)
		}
	}
}

func TestProbeIsAReplyThatIsSteered(t *testing.T) {
	const reply = "arp,in_port=1,dl_dst=06:38:d6:0b:4b:a7,arp_op=2"
	for name, c := range map[string]struct {
		in   Input
		want string
	}{
		"gate on":   {brEx(2), reply},
		"VLAN":      {brEx(2, vlan), "arp,in_port=1,dl_vlan=100,dl_dst=06:38:d6:0b:4b:a7,arp_op=2"},
		"gate off":  {brEx(2, gateOff), ""},
		"no IPv4":   {brEx(2, v6only), ""},
		"no uplink": {brEx(2, func(in *Input) { in.Uplink.OFPort = 0 }), ""},
		"no source": {brEx(2, func(in *Input) { in.Patches[0].Source = false }), ""},
	} {
		if got, ok := Probe(c.in); got != c.want || ok != (c.want != "") {
			t.Errorf("%s: %q, %v, want %q", name, got, ok, c.want)
		}
	}
}
