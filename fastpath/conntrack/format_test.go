// SPDX-License-Identifier: Apache-2.0

package conntrack

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/fastpath/rules"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/savedtest"
)

func TestSavedFlows(t *testing.T) {
	const now = 1000 * time.Hour
	const tick = int64(now) >> tickShift
	flags := []entry{answered, finFromPeer, finFromPort, connected, openedByPort, openerUnknown}
	flow := func(i int) *Packet {
		p := savedtest.Filled[Packet]()
		p.protocol = packet.ProtoTCP
		p.localPort = 443
		p.remotePort = uint16(40000 + i)
		return &p
	}
	words := make([]atomic.Uint64, FewWords)
	for i, word := range savedtest.Filled[[keyWords]uint64]() {
		words[i].Store(word)
	}
	old := Open(words, now)
	old.PickUp()
	for i, flag := range flags {
		p := flow(i)
		hash := old.hash(p, p.between())
		old.store(p, hash, nil, 0, (newEntry(hash, rules.Ingress) | flag).until(tick+int64(i)), tick)
	}
	old.noteLost(entry(old.hash(flow(0), 0)))
	var written []byte
	for i := range words {
		written = binary.LittleEndian.AppendUint64(written, words[i].Load())
	}
	savedtest.Check(t, fmt.Sprintf("flows-%d.bin", Format), written, func(data []byte) (any, error) {
		words := make([]atomic.Uint64, len(data)/8)
		for i := range words {
			words[i].Store(binary.LittleEndian.Uint64(data[8*i:]))
		}
		table := Open(words, now)
		meaning := map[string]any{"picks up now": table.PicksUp(), "picks up a day later": Open(words, now+24*time.Hour).PicksUp()}
		meaning["has lost a connection"] = table.hasLost(table.hash(flow(0), 0))
		for i, flag := range flags {
			p := flow(i)
			_, e := table.find(table.hash(p, p.between()), tick)
			_, hosts := table.find(table.hash(p, anyFlow(e.opener())), tick)
			toGroup := p.withPlaceholder(e.opener())
			meaning[fmt.Sprint("flow ", i)] = map[string]any{
				"has its flag":    e&flag != 0,
				"outbound":        e.opener() == rules.Egress,
				"left":            time.Duration(e.left(tick) << tickShift).String(),
				"hosts are known": hosts != 0,
				"hash to a group": table.hash(&toGroup, p.between()),
			}
		}
		return meaning, nil
	}, "picks up a day later")
}
