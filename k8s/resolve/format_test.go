// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/wiretest"
)

// Two builds must compute the same segment for an endpoint.
func TestSavedSegments(t *testing.T) {
	endpoint := func(attachment string) *endpointRow {
		e := &endpointRow{}
		e.EndpointKey = model.EndpointKey{Namespace: "shop", Name: "db"}
		e.UID = "uid"
		e.Attachment = attachment
		e.Node = "node"
		e.Network = "red"
		e.MAC = packet.MAC{2, 0, 0, 0, 0, 0xab}
		return e
	}
	manifest := endpoint("")
	numberManifests([]*endpointRow{manifest})
	s := segments{holders: map[uint32]*endpointRow{}}
	next := func(attachment string) uint32 {
		e := endpoint(attachment)
		s.giveNew(e)
		return e.Segment
	}
	savedtest.Want(t, "segments", map[string]uint32{
		"manifest":              manifest.Segment,
		"object":                next(""),
		"pod":                   next("attachment"),
		"pod after a collision": next("attachment"),
	})
	wiretest.Read(t).WantNumbers(map[string]uint64{"hashed-segment": uint64(manifest.Segment)})
}

// The checkpoint holds these times as numbers.
func TestSavedUnitsOfTime(t *testing.T) {
	at := time.Unix(1_700_000_000, 123_456_000)
	savedtest.Want(t, "times", map[string]int64{
		"created":       AgeOf(&metav1.ObjectMeta{CreationTimestamp: metav1.NewTime(at)}).Created,
		"last observed": micro(&metav1.MicroTime{Time: at}),
	})
}
