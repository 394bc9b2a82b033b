// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/source"
)

// The controller rarely writes how many addresses of a pool are in use, but writes that number at once when the pool is
// full. The test adds one endpoint each second.
func TestUsageIsWrittenRarelyButAFullPoolAtOnce(t *testing.T) {
	red := &v1alpha1.Network{Name: "red"}
	valid := &model.Network{Name: "red", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/28")}}
	p := newPools(func(string) source.NetworkStates { return source.NetworkStates{Object: red, Valid: valid} })
	p.static = map[string]map[netip.Addr]bool{}
	var written []int64
	began := time.Now()
	for i := 1; i <= 60; i++ {
		p.setNeighbor(&v1alpha1.Neighbor{Spec: v1alpha1.NeighborSpec{Network: "red", IP: v1alpha1.IPAddress(fmt.Sprint("10.0.0.", i)), Source: v1alpha1.SourceStatic}}, false)
		p.count()
		for _, name := range p.release(began.Add(time.Duration(i) * time.Second)) {
			p.released[name].setStatus(&red.Status)
			written = append(written, red.Status.Pools[0].Free)
		}
	}
	if got := fmt.Sprint(written); got != "[13 3 0]" {
		t.Errorf("the written numbers of free addresses are %s, want [13 3 0]", got)
	}
}

// Each round writes the usage of only one Network, and must not compare all the others that wait.
func TestWaitingUsageIsNotComparedInEachRound(t *testing.T) {
	const networks = 100
	stored := map[string]source.NetworkStates{}
	reads := 0
	p := newPools(func(name string) source.NetworkStates {
		reads++
		return stored[name]
	})
	p.static = map[string]map[netip.Addr]bool{}
	for i := range networks {
		name := fmt.Sprint("net-", i)
		valid := &model.Network{Name: name, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
		stored[name] = source.NetworkStates{Object: &v1alpha1.Network{}, Valid: valid}
		p.changed([]string{name})
		p.count()
		p.latest[name].setStatus(&stored[name].Object.Status)
		p.setNeighbor(&v1alpha1.Neighbor{Spec: v1alpha1.NeighborSpec{Network: v1alpha1.NetworkName(name), IP: "10.0.0.9", Source: v1alpha1.SourceStatic}}, false)
	}
	reads = 0
	written := map[string]bool{}
	began := time.Now()
	for round := range networks {
		p.count()
		for _, name := range p.release(began.Add(time.Duration(round) * poolRound)) {
			p.released[name].setStatus(&stored[name].Object.Status)
			p.changed([]string{name})
			written[name] = true
		}
	}
	if len(written) != networks || reads > 5*networks {
		t.Errorf("%d of %d Networks were written, after %d reads", len(written), networks, reads)
	}
}
