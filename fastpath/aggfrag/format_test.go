// SPDX-License-Identifier: Apache-2.0

package aggfrag

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/savedtest"
)

func TestSavedFragments(t *testing.T) {
	old := NewReassembler()
	old.lost = 7
	old.insert(&fragment{key: key{peer: 0x1112131415161718, stream: 0x2122232425262728, seq: 0x31323334, begins: true}, ecn: 2, left: 1400, payloadLen: 1200}, []byte("first"))
	old.insert(&fragment{key: key{peer: 41, stream: 42, seq: 43}, ecn: 3, left: 900, payloadLen: 800}, []byte("middle"))
	written := make([]byte, StateLen)
	old.Save(written)
	savedtest.Check(t, "fragments.bin", written[:256], func(data []byte) (any, error) {
		r := NewReassembler()
		r.Restore(data)
		meaning := map[string]any{"lost": r.TakeLost()}
		for i, f := range &r.fragments {
			if f.length > 0 {
				meaning[fmt.Sprintf("%q", r.appendData(nil, index(i)))] = map[string]any{
					"peer": f.peer, "stream": f.stream, "seq": f.seq, "begins": f.begins, "ecn": f.ecn, "left": f.left, "payload": f.payloadLen,
				}
			}
		}
		return meaning, nil
	})
}
