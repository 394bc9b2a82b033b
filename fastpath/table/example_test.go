// SPDX-License-Identifier: Apache-2.0

package table_test

import (
	"fmt"
	"net/netip"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
)

// The Builder holds the state and compiles it to snapshots. Any number of workers can read a snapshot without a lock.
func ExampleBuilder() {
	b := table.NewBuilder()
	mac := packet.MAC{2, 0, 0, 0, 0, 0x0a}
	id, err := b.NewPortID()
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, err := range []error{
		b.SetNetwork(model.Network{ID: 100, Name: "red", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}),
		b.SetPort(table.Port{ID: id, Name: "veth-a", Network: 100, MAC: mac}),
		b.SetFDB(100, table.FDBEntry{MAC: mac, Port: id, Segment: 7, Static: true}),
	} {
		if err != nil {
			fmt.Println(err)
			return
		}
	}
	s := b.Snapshot()
	network, _ := s.NetworkByID(100)
	target := s.FDB(network, mac.Uint64())
	fmt.Println(target.Kind(), s.Ports[target.Index()].Name, target.Segment())
	// Output: local veth-a 7
}
