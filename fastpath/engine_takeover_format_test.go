// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/aggfrag"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/pool"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xsktest"
)

// savedPage is a state page with the parts of the Offer that describe its layout.
type savedPage struct {
	Cells, SessionsLen int
	Counted            string
	Page               []byte
}

// pageEngine returns a stopped engine that has something for each part of the state page.
func pageEngine(t *testing.T) (*Engine, *Offer) {
	e, err := New(Config{Workers: 2, MaxPorts: 4, PortsPerShard: 2, ChunksPerShard: 256, Uplinks: 1, ShardsPerUplink: 1})
	testkit.Must(t, err)
	t.Cleanup(func() {
		e.udp = nil
		_ = e.Stop()
	})
	e.udp = []*udp.Sockets{nil}
	h := &Offer{Config: e.config, UDP: []OfferedUDP{{}}}
	for i, w := range e.workers {
		w.udp.unpacker = aggfrag.NewReassembler()
		s := OfferedSocket{Slot: i, Port: i + 1, Uplink: -1}
		e.slots = append(e.slots, nil)
		xs, _ := xsktest.New(t, e.Memory(), e.Memory().Shard(0), xsk.Options{})
		testkit.Must(t, e.reserve(&s, &sock{xs: xs}))
		h.Sockets = append(h.Sockets, s)
	}
	direction := esp.Direction{SPI: 0x1234, Key: &esp.Key{1}, Senders: 1}
	session, err := esp.NewSession(esp.NewPeer("a", "b", nil, nil), direction, direction)
	testkit.Must(t, err)
	ring := esp.NewKeyring(1)
	ring.AddSession(session, true)
	e.keys.Store(ring)
	return e, h
}

func pageRows(e *Engine) []*ledger.Row {
	l := &e.workers[0].ledger
	return []*ledger.Row{l.Row(1), l.Row(2), l.Row(e.firstUplinkRow() + e.UDPUplink())}
}

// otherReasons returns the drop reasons that have a value only in the first of pageRows.
func otherReasons() []walk.DropReason {
	return slices.DeleteFunc(walk.Reasons(), func(r walk.DropReason) bool { return r == walk.ReasonTooBig })
}

// writtenPage returns a compressed savedPage in which each field has a value of its own.
func writtenPage(t *testing.T) []byte {
	e, h := pageEngine(t)
	// Each value's top byte is 1 for a fill ring and 3 for a tx ring. The rest is the socket's slot.
	places := make([]byte, pool.SavedLen*e.chunks())
	_, err := binary.Encode(places, binary.LittleEndian, []uint32{1<<24 | 1, 3 << 24, 1 << 24, 3<<24 | 1})
	testkit.Must(t, err)
	e.pool.Restore(places, []*pool.Quota{&e.slots[0].sock.quota, &e.slots[1].sock.quota}, nil, 0)
	for i, state := range []SocketState{SocketGone, SocketPoisoned} {
		k := e.slots[i].sock
		k.state = state
		k.received = uint64(1<<40 + i)
		k.sent = uint64(1<<50 + i)
		k.parts = []xsk.Desc{{Addr: xsk.Addr(5+i)*xsk.ChunkSize + 256, Len: uint32(700 + i), Options: 1}}
	}
	for i, r := range pageRows(e) {
		for cell := range ledger.FirstDrop {
			r.Add(cell, uint64(1000*(i+1)+cell))
		}
		r.Add(ledger.FirstDrop+int(walk.ReasonTooBig), uint64(77+i))
	}
	for _, reason := range otherReasons() {
		// Reasons are matched by name, so the value must not depend on their order.
		pageRows(e)[0].Add(ledger.FirstDrop+int(reason), uint64(crc32.ChecksumIEEE([]byte(reason.String()))))
	}
	e.workers[1].udp.unpacker.Unpack(aggfrag.Origin{}, []byte{0, 0, 0, 9, 1}, nil)
	e.keys.Load().SessionTo("b").Seal(nil, 0, 0, nil)
	h.Cells = ledger.RowLen
	h.SessionsLen = e.keys.Load().StateLen()
	n, err := h.StateLen()
	testkit.Must(t, err)
	saved := savedPage{Cells: h.Cells, SessionsLen: h.SessionsLen, Counted: counterNames(), Page: make([]byte, n)}
	e.writeState(saved.Page, 123456789012)
	var b bytes.Buffer
	compressor := gzip.NewWriter(&b)
	testkit.Must(t, json.NewEncoder(compressor).Encode(saved), compressor.Close())
	return b.Bytes()
}

func TestSavedStatePage(t *testing.T) {
	savedtest.Check(t, "state-page.json.gz", writtenPage(t), func(data []byte) (any, error) {
		text, err := gzip.NewReader(bytes.NewReader(data))
		testkit.Must(t, err)
		var saved savedPage
		testkit.Must(t, json.NewDecoder(text).Decode(&saved))
		e, h := pageEngine(t)
		h.Cells = saved.Cells
		h.Counted = saved.Counted
		h.SessionsLen = saved.SessionsLen
		n, err := h.StateLen()
		testkit.Must(t, err)
		since, err := e.readState(h, saved.Page)
		meaning := map[string]any{
			"spare bytes":             len(saved.Page) - n,
			"geometry":                e.Geometry(),
			"since":                   since,
			"places":                  e.savedPlaces()[:8],
			"sealed bytes":            e.keys.Load().SessionTo("b").Volume(),
			"row of the first uplink": e.firstUplinkRow(),
		}
		for i, w := range e.workers {
			k := e.slots[i].sock
			meaning[fmt.Sprint("socket ", i)] = map[string]any{"state": k.state.String(), "received": k.received, "sent": k.sent, "parts": k.parts}
			meaning[fmt.Sprint("fragments in worker ", i)] = !w.udp.unpacker.Empty()
		}
		for i, r := range pageRows(e) {
			var c ledger.Counters
			r.AddTo(&c)
			counted := map[string]any{
				"rx": c.RX, "rx bytes": c.RXBytes, "tx": c.TX, "tx bytes": c.TXBytes, "busy": c.TXBusy, "merged": c.TXMerged,
				"errors": c.Errors, "marked": c.Marked, "bogus": c.Bogus, "too big": c.Drops[walk.ReasonTooBig],
			}
			for v := range walk.Consumed {
				counted[v.String()] = c.Verdicts[v]
			}
			meaning[fmt.Sprint("row ", i)] = counted
		}
		drops := map[string]any{}
		for _, reason := range otherReasons() {
			drops[reason.String()] = pageRows(e)[0][ledger.FirstDrop+int(reason)].Load()
		}
		meaning["drops"] = drops
		return meaning, err
	}, "spare bytes", "fragments in worker 0")
}

func TestCountersSurviveATakeoverThatAddsReasons(t *testing.T) {
	cells := inheritedCells(&Offer{Cells: ledger.FirstDrop + 2, Counted: "none too_big "})
	if len(cells) != ledger.FirstDrop+2 || cells[ledger.TX] != ledger.TX || cells[ledger.FirstDrop+1] != ledger.FirstDrop+int(walk.ReasonTooBig) {
		t.Errorf("the old counters map to %v", cells)
	}
	for name, h := range map[string]*Offer{
		"an unknown reason":  {Cells: ledger.FirstDrop + 2, Counted: "none future "},
		"an unknown counter": {Cells: ledger.FirstDrop + 3, Counted: "none too_big "},
	} {
		if cells := inheritedCells(h); cells != nil {
			t.Errorf("with %s, the old counters map to %v", name, cells)
		}
	}
}

// FuzzState checks that readState refuses an inconsistent takeover state, and that no state causes an index out of
// range.
func FuzzState(f *testing.F) {
	f.Add([]byte{0, 0, 0, 1, 255, 255, 255, 3}, uint16(0))
	f.Add([]byte{2, 20, 1}, uint16(4*256*9))
	f.Fuzz(func(t *testing.T, data []byte, at uint16) {
		c := Config{Workers: 1, MaxPorts: 2, PortsPerShard: 2, ChunksPerShard: 256}
		e, err := New(c)
		if err != nil {
			t.Fatal(err)
		}
		defer e.Stop()
		h := &Offer{Config: e.config, Cells: ledger.RowLen, Counted: counterNames()}
		for i := range 2 {
			s := OfferedSocket{Slot: i, Port: i + 1, Uplink: -1}
			if !e.validSocket(&s) {
				t.Fatal("the engine refuses a valid socket")
			}
			xs, _ := xsktest.New(t, e.Memory(), e.Memory().Shard(0), xsk.Options{})
			if err := e.reserve(&s, &sock{xs: xs}); err != nil {
				t.Fatal(err)
			}
			h.Sockets = append(h.Sockets, s)
		}
		n, err := h.StateLen()
		if err != nil {
			t.Fatal(err)
		}
		state := make([]byte, n)
		if int(at) < n {
			copy(state[at:], data)
		}
		if _, err := e.readState(h, state); err == nil {
			if got := e.census().Total(); got != e.chunks() {
				t.Errorf("the engine accounts for %d buffers, want %d", got, e.chunks())
			}
		} else if !errors.Is(err, ErrTakeover) {
			t.Error(err)
		}
		if _, err := e.readState(h, state[:n-1]); !errors.Is(err, ErrTakeover) || strings.Contains(err.Error(), "%!") {
			t.Errorf("read a truncated state: got %v, want ErrTakeover", err)
		}
	})
}
