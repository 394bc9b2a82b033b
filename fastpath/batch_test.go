// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/optiontest"
)

// The worker looks up the table entries for a whole batch at once, and each result must go to the right frame. A frame
// gets the same verdict and bytes in any batch as when it is processed alone.
func TestFramesOfABatchKeepApart(t *testing.T) {
	n := FullNode(t)
	s := n.Snapshot()
	port := &s.Ports[n.PortA.Index()]
	var cases []Case
	for _, c := range PortCases(t) {
		if c.Change == nil {
			cases = append(cases, c)
		}
	}
	load := func(c Case) walk.Frame {
		buf := make([]byte, 4096)
		copy(buf[headroom:], c.Frame)
		return walk.Frame{Buf: buf, Off: headroom, Len: len(c.Frame)}
	}
	alone := make([]walk.Frame, len(cases))
	for i, c := range cases {
		alone[i] = load(c)
		walk.New(16, walk.DefaultLimits()).FromPort(s, port, alone[i:i+1])
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		w := walk.New(16, optiontest.Override(walk.DefaultLimits(), walk.Limits{ErrorRate: 1000, ErrorBurst: 1000}))
		order := r.Perm(len(cases))
		order = order[:min(len(order), 1+r.IntN(table.Batch))]
		frames := make([]walk.Frame, len(order))
		for i, c := range order {
			frames[i] = load(cases[c])
		}
		w.FromPort(s, port, frames)
		for i, c := range order {
			got, want := &frames[i], &alone[c]
			sameVerdict := got.Verdict == want.Verdict && got.Reason == want.Reason
			sameEgress := got.Next == want.Next && got.Port == want.Port && got.Uplink == want.Uplink
			if !sameVerdict || !sameEgress || got.Hash != want.Hash || !bytes.Equal(got.Bytes(), want.Bytes()) {
				t.Fatalf("%s, frame %d of %d: got %v %v in the batch, but %v %v alone", cases[c].Name, i, len(order), got.Verdict, got.Reason, want.Verdict, want.Reason)
			}
		}
	}
}
