// SPDX-License-Identifier: Apache-2.0

package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"picot.dev/picot/internal/finding"
)

// These limit the JSON of a [Summary], in bytes, because every agent writes it every few seconds.
const (
	maxFindingBytes = 6 << 10
	maxDropBytes    = 2 << 10
)

// Summary is the part of a [Status] that "kubectl picot status" prints. An agent writes it into its node's Lease
// with each renewal.
type Summary struct {
	Counts
	Ready    bool         `json:"ready"`
	Findings finding.List `json:"findings,omitempty"`
	// Drops has the ports and uplinks that dropped the most frames in the last minute.
	Drops []Recent `json:"drops,omitempty"`
	// LastFailure describes how the previous agent of the same container ended, such as "hung".
	LastFailure string `json:"lastFailure,omitempty"`
	// Restarts is [Status.Restarts].
	Restarts Restarts `json:"restarts,omitzero"`
}

// Counts has the numbers of a [Summary].
type Counts struct {
	Ports        int `json:"ports"`
	Peers        int `json:"peers"`
	PeersReached int `json:"peersReached"`
	// PeersEncrypted counts the other nodes that have [Node.Encrypted].
	PeersEncrypted int `json:"peersEncrypted"`
	// Transport is [Status.Transport].
	Transport         string `json:"transport,omitempty"`
	DroppedLastMinute uint64 `json:"droppedLastMinute"`
}

// Summary returns the summary of the status.
func (s *Status) Summary() Summary {
	c := Counts{Ports: len(s.Ports), Peers: len(s.Nodes), Transport: s.Transport, DroppedLastMinute: s.DroppedLastMinute}
	for _, n := range s.Nodes {
		if n.Alive && n.Error == "" {
			c.PeersReached++
		}
		if n.Encrypted {
			c.PeersEncrypted++
		}
	}
	drops := slices.DeleteFunc(slices.Clone(s.LastMinute), func(r Recent) bool { return r.dropped() == 0 })
	slices.SortStableFunc(drops, func(a, b Recent) int { return cmp.Compare(b.dropped(), a.dropped()) })
	drops, _ = fit(drops, maxDropBytes)
	return Summary{Counts: c, Ready: s.Ready, Findings: s.someFindings(), Drops: drops, Restarts: s.Restarts}
}

func (r *Recent) dropped() (frames uint64) {
	for _, n := range r.Dropped {
		frames += n
	}
	return frames
}

// inTurns reorders findings so that their codes take turns. Many findings with one code then hide no other code.
func inTurns(list finding.List) finding.List {
	var turns []finding.List
	seen := map[finding.Code]int{}
	for _, f := range list {
		turn := seen[f.Code]
		seen[f.Code]++
		if turn == len(turns) {
			turns = append(turns, nil)
		}
		turns[turn] = append(turns[turn], f)
	}
	return slices.Concat(turns...)
}

// someFindings returns the findings that fit into a summary, and one that counts the others. All problems come
// first, because a tenant can cause any number of the less severe findings.
func (s *Status) someFindings() finding.List {
	all := s.Findings.Sorted()
	problems := len(all.AtLeast(finding.Problem))
	kept, omitted := fit(slices.Concat(inTurns(all[:problems]), inTurns(all[problems:])), maxFindingBytes)
	if len(omitted) == 0 {
		return kept
	}
	return append(kept, finding.Finding{
		Code: finding.FindingsOmitted, Object: finding.Node(s.Node), Severity: slices.MinFunc(omitted, finding.Compare).Severity,
		Cause:  fmt.Sprintf("the agent has %d more findings", len(omitted)),
		Remedy: "kubectl picot show status --nodes " + s.Node + " lists all",
	})
}

// fit splits a list into its longest beginning whose JSON has at most the given size, and the rest.
func fit[S ~[]T, T any](list S, bytes int) (kept, rest S) {
	for i, x := range list {
		text, err := json.Marshal(x)
		bytes -= len(text) + 1
		if err != nil || bytes < 0 {
			return list[:i:i], list[i:]
		}
	}
	return list, nil
}
