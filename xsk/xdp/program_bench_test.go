// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"context"
	"testing"

	"github.com/cilium/ebpf/link"

	"picot.dev/picot/bench/gen"
)

// BenchmarkProgram measures how long a frame takes from the sender through the veth to the XDP program. The program
// drops the frame, because no socket is attached. Everything runs on one core. The two cases differ in whether the
// program asks the driver for a VLAN tag.
func BenchmarkProgram(b *testing.B) {
	for _, tags := range []bool{true, false} {
		name := programName(Workload, tags)
		b.Run(name, func(b *testing.B) {
			w := newWire(b, 1500, 1)
			o := w.options(Workload)
			var objs *objects
			var l link.Link
			var source gen.Source
			err := w.hostNS.Do(func() (err error) {
				objs, err = loadVariant(&o, tags, nil)
				if err != nil {
					return err
				}
				l, err = link.AttachXDP(link.XDPOptions{Program: objs.program, Interface: w.port, Flags: link.XDPDriverMode})
				return err
			})
			if err != nil {
				b.Fatal(err)
			}
			defer objs.close()
			defer l.Close()
			err = w.podNS.Do(func() (err error) {
				source, err = gen.New(w.podNS.Link(b, podDev).Attrs().Index, gen.Options{Frame: frame("bench")})
				return err
			})
			if err != nil {
				b.Fatal(err)
			}
			defer source.Close()
			b.ResetTimer()
			if _, err := source.Run(context.Background(), gen.Load{Count: uint64(b.N)}); err != nil {
				b.Fatal(err)
			}
			b.StopTimer()
			if c, err := readCounters(objs.counters); err != nil || c != (Counters{DroppedEmpty: uint64(b.N)}) {
				b.Errorf("counters %+v, %v; want %d drops", c, err, b.N)
			}
		})
	}
}
