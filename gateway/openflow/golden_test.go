// SPDX-License-Identifier: Apache-2.0

package openflow

import (
	"flag"
	"net"
	"os"
	"path/filepath"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// brEx returns the Input for a bridge with the default network and n user-defined networks.
func brEx(n int, change ...func(*Input)) Input {
	in := Input{
		Bridge: "br-ex", MAC: net.HardwareAddr{0x06, 0x38, 0xd6, 0x0b, 0x4b, 0xa7},
		Gate: true, IPv4: true, IPv6: true,
		Uplink:  Port{OFPort: 1},
		Others:  []Port{{OFPort: PortLocal}, {OFPort: 1}},
		Patches: []Patch{{OFPort: 4, Source: true}},
	}
	for i := range n {
		in.Patches = append(in.Patches, Patch{OFPort: uint32(9 + i)})
	}
	for _, c := range change {
		c(&in)
	}
	return in
}

func gateOff(in *Input) { in.Gate = false }
func v6only(in *Input)  { in.IPv4 = false }

func vlan(in *Input) {
	in.VLAN = 100
	in.Others[0].Tag = 100
}

func localnet(in *Input) {
	in.Ingress = []Port{{OFPort: 30, Localnet: true}}
	in.Others = append(in.Others, in.Ingress...)
}

// goldens holds the Input for each golden file in testdata.
var goldens = map[string]Input{
	"plain": brEx(2),
	"vlan":  brEx(2, vlan, localnet),
	"v4":    brEx(2, func(in *Input) { in.IPv6 = false }),
	"v6":    brEx(2, v6only),
	"dpu":   brEx(2, func(in *Input) { in.Role = DPU }),
	"bond":  brEx(2, func(in *Input) { in.Others = nil }),
}

func TestGolden(t *testing.T) {
	for name, in := range goldens {
		t.Run(name, func(t *testing.T) {
			if err := in.Validate(); err != nil {
				t.Fatal(err)
			}
			got := Render(in).String()
			file := filepath.Join("testdata", name+".flows")
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if got != string(want) {
				t.Errorf("%s changed; got\n%swant\n%s", file, got, want)
			}
		})
	}
}
