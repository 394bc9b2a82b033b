// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/internal/wiretest"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// savedObjects holds objects of each kind of the API, under the name of its resource.
type savedObjects struct {
	Networks   []v1alpha1.Network         `json:"networks"`
	Endpoints  []v1alpha1.NetworkEndpoint `json:"networkendpoints"`
	Nodes      []v1alpha1.SRv6Node        `json:"srv6nodes"`
	FDBEntries []v1alpha1.FDBEntry        `json:"fdbentries"`
	Neighbors  []v1alpha1.Neighbor        `json:"neighbors"`
}

func (all *savedObjects) problems() (list []model.Problem) {
	for _, o := range all.Networks {
		_, problems := ParseNetwork(&o)
		list = append(list, problems...)
	}
	for _, o := range all.Endpoints {
		if o.Spec.ReservedFor == "" { // agents do not parse reservations
			_, problems := ParseEndpoint(&o)
			list = append(list, problems...)
		}
	}
	for _, o := range all.Nodes {
		_, problems := ParseNode(&o)
		list = append(list, problems...)
	}
	for _, o := range all.FDBEntries {
		_, _, _, problems := ParseFDB(&o)
		list = append(list, problems...)
	}
	for _, o := range all.Neighbors {
		_, _, _, problems := ParseNeighbor(&o)
		list = append(list, problems...)
	}
	return list
}

// The objects in etcd outlive every build. Package integration gives the same recordings to a real API server.
func TestSavedObjects(t *testing.T) {
	text, err := os.ReadFile("testdata/every-field.yaml")
	testkit.Must(t, err)
	var objects savedObjects
	testkit.Must(t, yaml.UnmarshalStrict(text, &objects))
	written, err := json.MarshalIndent(objects, "", " ")
	testkit.Must(t, err)
	savedtest.Check(t, "objects-"+v1alpha1.Version+".json", written, func(data []byte) (any, error) {
		var got savedObjects
		err := json.Unmarshal(data, &got)
		if problems := got.problems(); len(problems) > 0 {
			return nil, fmt.Errorf("an agent refuses objects: %v", problems)
		}
		return got, err
	})
}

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
