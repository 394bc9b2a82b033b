// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// Other nodes recognise the sender of a frame by its node and its segment. A segment is a hash of something that
// only this endpoint has and that no tenant chooses. So an agent and its successor compute the same number, and a
// new endpoint needs no write and no counter to get one. status.segment preserves the rare exceptions.

// maxRetired is the number of segments of deleted endpoints that a node remembers, and gives to no new endpoint.
// Another node may not have heard of the deletion yet.
//
// After a restart a node remembers only the segments in its checkpoint. The chance that a new pod then gets the number
// of one particular deleted endpoint is 1 in 16 million.
const maxRetired = 1 << 14

// hashedSegment returns one of an endpoint's candidates for a segment, from 1 to [v1alpha1.MaxSegment].
func hashedSegment(seed string, attempt int) uint32 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d/%s", attempt, seed))
	return 1 + uint32(binary.BigEndian.Uint64(sum[:])%v1alpha1.MaxSegment)
}

// segments records which segments of this node are taken.
type segments struct {
	holders map[uint32]*endpointRow // nil for a retired segment
	retired []retirement            // the oldest first
}

// retirement is the segment of a deleted endpoint, and that endpoint's UID.
type retirement struct {
	segment uint32
	uid     string
}

func (s *segments) retire(e *model.Endpoint) {
	s.holders[e.Segment] = nil
	s.retired = append(s.retired, retirement{e.Segment, e.UID})
	if len(s.retired) > maxRetired {
		if oldest := s.retired[0].segment; s.holders[oldest] == nil {
			delete(s.holders, oldest)
		}
		s.retired = s.retired[1:]
	}
}

func (s *segments) give(e *endpointRow, segment uint32, stored bool) {
	s.holders[segment] = e
	e.Segment = segment
	e.segmentStored = stored
}

// giveNew gives e its first candidate that is neither in use nor retired. An endpoint that was only missing
// from a stale list gets its own again.
func (s *segments) giveNew(e *endpointRow) {
	// A running pod keeps its attachment when its deleted endpoint is recreated with another UID.
	seed := cmp.Or(e.Attachment, e.UID) + "/" + e.String()
	for attempt := 0; ; attempt++ {
		segment := hashedSegment(seed, attempt)
		if holder, taken := s.holders[segment]; !taken || (holder == nil && slices.Contains(s.retired, retirement{segment, e.UID})) {
			s.give(e, segment, false)
			return
		}
	}
}

// assignSegment sets the segment of e, which replaces old. Either may be nil. A segment that an agent has stored
// beats one that was only computed, so the order in which the endpoints arrive does not matter.
func (r *Resolver) assignSegment(e, old *endpointRow) {
	s := &r.segments
	continues := e != nil && e.continues(old)
	if old != nil && !continues {
		s.retire(&old.Endpoint.Endpoint)
	}
	if e == nil {
		return
	}
	stored := r.storedSegment(e)
	other := s.holders[stored]
	usable := stored != 0 && (other == nil || !other.segmentStored)
	switch {
	case continues && (old.segmentStored || !usable):
		s.give(e, old.Segment, old.segmentStored)
	case !usable:
		s.giveNew(e)
	default:
		if continues && other != old {
			s.retire(&old.Endpoint.Endpoint)
		}
		s.give(e, stored, true)
		if other != nil && other != old {
			s.giveNew(other)
			r.followLabels(other)
		}
	}
}

// storedSegment returns the segment in an endpoint's status or in the previous agent's state, or else 0.
func (r *Resolver) storedSegment(e *endpointRow) uint32 {
	if s := e.Status.Segment; s > 0 && s <= v1alpha1.MaxSegment {
		return uint32(s)
	}
	if last, ok := r.remembered(e); ok {
		return last.Segment
	}
	return 0
}

// remembered returns e as the previous agent knew it. A running pod's endpoint may have been recreated since. It is
// then recognised by its device, whose name follows from the attachment.
func (r *Resolver) remembered(e *endpointRow) (model.Endpoint, bool) {
	last, ok := r.previous.Endpoints[e.EndpointKey]
	if !ok || last.UID == e.UID {
		return last, ok
	}
	return last, e.Kept && last.Interface == e.Interface && cniapi.IsDeviceName(e.Interface)
}

// numberManifests sets the segments of endpoints from manifests. Every node must compute the same ones, regardless of
// its history. If endpoints of one node have the same candidate, none gets it, so that a segment never passes
// from one endpoint to another. So the hash is of the endpoint's namespace, name, network and MAC alone, and a
// collision changes the segment even of a running endpoint.
func numberManifests(endpoints []*endpointRow) {
	type number struct {
		node    string
		segment uint32
	}
	wanted := map[number]int{}
	for attempt := 0; len(endpoints) > 0; attempt++ {
		for _, e := range endpoints {
			e.Segment = hashedSegment(fmt.Sprint(e.EndpointKey, "/", e.Network, "/", e.MAC), attempt)
			wanted[number{e.Node, e.Segment}]++
		}
		var again []*endpointRow
		for _, e := range endpoints {
			if wanted[number{e.Node, e.Segment}] > 1 {
				again = append(again, e)
			}
		}
		endpoints = again
	}
}

// SetPodProfile records the current labels and named ports of the pod whose attachment has the endpoint k. It
// reports whether they have changed.
func (r *Resolver) SetPodProfile(k model.EndpointKey, attachment string, p model.Profile) bool {
	e := r.endpoints[k]
	if e == nil || e.Attachment != attachment || (e.podProfile != nil && *e.podProfile == p) {
		return false
	}
	before := e.Profile
	e.podProfile = &p
	r.followLabels(e)
	return before != p
}

// inheritLabels gives a pod's endpoint e the last known profile, because its spec has only the labels that the pod
// started with. The endpoint old, which e replaces, may be nil.
func (r *Resolver) inheritLabels(e, old *endpointRow) {
	last, remembered := r.remembered(e)
	switch {
	case e.Attachment == "":
	case e.continues(old):
		e.Profile = old.Profile
		e.podProfile = old.podProfile
	case remembered:
		e.Profile = last.Profile
	}
	r.followLabels(e)
}

// followLabels updates the profile of a pod's endpoint. Until the agent has seen the Pod, the endpoint's FDBEntry
// tells which labels the previous agent saw last.
func (r *Resolver) followLabels(e *endpointRow) {
	r.dirty[e.EndpointKey] = true
	if e.podProfile != nil {
		e.Profile = *e.podProfile
		return
	}
	b := r.bindings.Binding(model.MACKey(e.Network, e.MAC))
	ownEntry := b != nil && b.Static && b.Segment == e.Segment && e.Owns(b)
	if e.Attachment != "" && ownEntry {
		e.Profile = b.Profile
	}
}

// LabelsField is the field of the problem that a workload has invalid labels, or too many.
const LabelsField = "spec.podLabels"

// profileProblem returns a problem if the workload of e has too many labels. Rules could not be applied to it.
func profileProblem(e *Endpoint) *model.Problem {
	if e.Profile.Known() {
		return nil
	}
	return &model.Problem{Object: endpointRef(e.EndpointKey), Field: LabelsField, Is: model.ErrInvalid,
		Cause: "the workload has " + model.ProfileLimits, Remedy: "remove some labels"}
}
