// SPDX-License-Identifier: Apache-2.0

package tables

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// The resolver and the tables recompute only what a change affects, so a missed dependency leaves stale state behind.
// This test looks for such bugs. One node follows a random history of edits and restarts. At random times, the test
// compares it with a fresh node, which has only listed the current objects.
//
// One difference is intended, and the test predicts it from its own records: an endpoint that has joined a Network stays
// when the Network no longer selects its namespace.
//
// The test generates only valid objects, and compares only after all pending changes have taken effect.
//
//	differential_node_test.go     a node: a resolver, its tables and their verdicts
//	differential_history_test.go  the objects, the records, and the start of a node
//	differential_edits_test.go    the random edits

const (
	stepsPerHistory    = 400
	stepsPerComparison = 6  // on average
	stepsShown         = 15 // the number of steps that a failure prints
)

// situation is a rare state that the histories must reach, or the test would prove less than it seems to.
type situation string

const (
	restarted          situation = "a restart"
	policiesRestored   situation = "trimmed policies that are read again"
	policyStays        situation = "a policy that stays in a Network"
	manyNetworks       situation = "a port under a policy with more than 64 Networks"
	portWithoutPrefix  situation = "a port in a Network without prefixes"
	neighborInAnyRange situation = "a neighbour in a Network that takes any subnet"
	frameAllowed       situation = "an allowed frame"
	frameDenied        situation = "a denied frame"
)

func TestHistoryAgreesWithAFreshStart(t *testing.T) {
	reached := map[situation]int{}
	for seed := range uint64(testkit.CoreSize(6, testkit.Size(40, 400))) {
		h := newHistory(seed, reached)
		for step := range stepsPerHistory {
			h.step()
			if !h.oneIn(stepsPerComparison) {
				continue
			}
			if err := h.compareWithFreshNode(); err != nil {
				lastSteps := h.log[max(0, len(h.log)-stepsShown):]
				t.Fatalf("seed %d, step %d: %v\nthe last steps:\n%s", seed, step, err, strings.Join(lastSteps, "\n"))
			}
		}
	}
	t.Log(reached)
	for _, s := range []situation{
		restarted, policiesRestored, policyStays, manyNetworks, portWithoutPrefix, neighborInAnyRange, frameAllowed, frameDenied,
	} {
		if reached[s] == 0 {
			t.Errorf("no history had %s", s)
		}
	}
}

// compareWithFreshNode returns the first difference between the node that followed the history and one that starts now.
func (h *history) compareWithFreshNode() error {
	h.settle()
	fresh := h.startNode(nil)
	got := h.node.tables.State()
	want := fresh.tables.State()
	if err := h.compareNetworksAndBindings(got, want); err != nil {
		return err
	}
	for _, key := range sortedKeys(h.endpoints) {
		if err := h.compareEndpoint(key, got, want); err != nil {
			return err
		}
	}
	if err := h.checkDeletions(got); err != nil {
		return err
	}
	stays, err := h.comparePolicies(got, want)
	if err != nil {
		return err
	}
	if stays {
		h.reached[policyStays]++
	}
	return h.compareVerdicts(fresh)
}

// compareNetworksAndBindings compares the parts of the state that must not depend on the history at all.
func (h *history) compareNetworksAndBindings(got, want *model.State) error {
	err := errors.Join(
		compareMaps("Network", got.Networks, want.Networks),
		compareMaps("namespace", got.Namespaces, want.Namespaces),
		compareMaps("FDB entry", got.FDB, want.FDB),
		compareMaps("neighbour", got.Neighbors, want.Neighbors),
	)
	if err != nil {
		return err
	}
	for key := range got.Neighbors {
		if network := got.Networks[key.Network]; network.AnySubnet() && key.IP.Addr().Is4() {
			h.reached[neighborInAnyRange]++
		}
	}
	return nil
}

// compareMaps returns an error that shows the first entry in which two maps differ.
func compareMaps[K comparable, V any](kind string, got, want map[K]V) error {
	if reflect.DeepEqual(got, want) {
		return nil
	}
	for _, key := range slices.Concat(sortedKeys(got), sortedKeys(want)) {
		if !reflect.DeepEqual(got[key], want[key]) {
			return fmt.Errorf("%s %v differs:\n got %+v\nwant %+v", kind, key, got[key], want[key])
		}
	}
	return fmt.Errorf("%s: got the keys %v, want %v", kind, sortedKeys(got), sortedKeys(want))
}

// compareEndpoint checks that an endpoint is in effect exactly if it has joined its Network, and that its fields are
// those on the fresh node.
func (h *history) compareEndpoint(key model.EndpointKey, got, want *model.State) error {
	endpoint, inEffect := got.Endpoints[key]
	if joined := h.hasJoined(h.endpoints[key]); inEffect != joined {
		return fmt.Errorf("endpoint %v: in effect: %v, but has joined its Network: %v", key, inEffect, joined)
	}
	fresh := want.Endpoints[key]
	fresh.Segment = endpoint.Segment // it depends on the order in which the endpoints arrived
	if !reflect.DeepEqual(endpoint, fresh) {
		return fmt.Errorf("endpoint %v differs:\n got %+v\nwant %+v", key, endpoint, fresh)
	}
	if inEffect && len(got.Networks[endpoint.Network].Prefixes) == 0 {
		h.reached[portWithoutPrefix]++
	}
	return nil
}

// checkDeletions checks that no endpoint or policy outlives its object.
func (h *history) checkDeletions(got *model.State) error {
	for key := range got.Endpoints {
		if h.endpoints[key] == nil {
			return fmt.Errorf("%s %v outlives its object", v1alpha1.KindNetworkEndpoint, key)
		}
	}
	for key := range got.Policies {
		if h.policies[key] == nil {
			return fmt.Errorf("%s %v outlives its object", model.KindPolicy, key)
		}
	}
	return nil
}

// comparePolicies compares each policy in the Networks in which its namespace has a port. Elsewhere it filters nothing,
// so a node may trim it. anyStays is true if a policy holds in such a Network only because it once led there.
func (h *history) comparePolicies(got, want *model.State) (anyStays bool, _ error) {
	policyKeys := sortedKeys(h.policies)
	for _, endpointKey := range sortedKeys(got.Endpoints) {
		network := got.Endpoints[endpointKey].Network
		for _, key := range policyKeys {
			if key.Namespace != endpointKey.Namespace {
				continue
			}
			stays, err := h.comparePolicy(key, network, got.Policies[key], want.Policies[key])
			if err != nil {
				return false, fmt.Errorf("policy %v in Network %s: %w", key, network, err)
			}
			anyStays = anyStays || stays
		}
	}
	return anyStays, nil
}

func (h *history) comparePolicy(key model.PolicyKey, network string, got, want model.Policy) (stays bool, _ error) {
	holds := got.HoldsForAll(network)
	holdsOnFreshNode := want.HoldsForAll(network)
	leadsThere := slices.Contains(h.networksOf(h.policies[key]), network)
	switch {
	case holdsOnFreshNode != leadsThere:
		return false, fmt.Errorf("holds on the fresh node: %v, but leads there: %v", holdsOnFreshNode, leadsThere)
	case holds != leadsThere:
		return false, fmt.Errorf("holds: %v, but leads there: %v", holds, leadsThere)
	case !leadsThere:
		return slices.Contains(got.Former, network), nil
	}
	if len(got.Networks) > model.MaxPolicyTargets {
		h.reached[manyNetworks]++
	}
	// The other Networks of the policy may differ.
	got.Networks = nil
	want.Networks = nil
	got.Former = nil
	want.Former = nil
	if !reflect.DeepEqual(got, want) {
		return false, fmt.Errorf("it differs:\n got %+v\nwant %+v", got, want)
	}
	return false, nil
}

func (h *history) compareVerdicts(fresh *simulatedNode) error {
	got := h.node.verdicts()
	want := fresh.verdicts()
	if len(got) != len(want) {
		return fmt.Errorf("got %d verdicts, but the fresh node has %d", len(got), len(want))
	}
	for q, wantAllowed := range want {
		if allowed, asked := got[q]; !asked || allowed != wantAllowed {
			return fmt.Errorf("%+v: allowed: %v, but on the fresh node: %v", q, allowed, wantAllowed)
		}
		if wantAllowed {
			h.reached[frameAllowed]++
		} else {
			h.reached[frameDenied]++
		}
	}
	return nil
}

// sortedKeys returns the keys of a map in a fixed order, so that a seed always gives the same history.
func sortedKeys[K comparable, V any](m map[K]V) []K {
	byText := make(map[string]K, len(m))
	for key := range m {
		byText[fmt.Sprintf("%#v", key)] = key
	}
	var keys []K
	for _, text := range slices.Sorted(maps.Keys(byText)) {
		keys = append(keys, byText[text])
	}
	return keys
}
