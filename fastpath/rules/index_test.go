// SPDX-License-Identifier: Apache-2.0

package rules

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestASelectorThatMatchesEveryPodAllocatesLittle(t *testing.T) {
	const pods = 20000
	c := newCompiler(nil)
	for i := range pods {
		c.Join(Member{Namespace: "x", Profile: model.NewProfile(map[string]string{"app": fmt.Sprint(i / 20), "pod": fmt.Sprint(i)}, nil)})
	}
	c.Attach(Member{Namespace: "x", Profile: model.NewProfile(nil, nil)})
	allow := func(name string, operator model.Operator, value int) {
		peer := model.Peer{Pods: model.Selector{{Key: "app", Operator: operator, Values: []string{fmt.Sprint(value)}}}}
		ingress := model.Direction{Isolates: true, Rules: []model.PolicyRule{{Peers: []model.Peer{peer}}}}
		c.SetPolicy(&model.Policy{Namespace: "x", Name: name, Ingress: ingress})
	}
	for i := range 1000 {
		allow(fmt.Sprint(i), model.OpIn, i)
	}
	c.Compile()
	value := 0
	allocations := testing.AllocsPerRun(3, func() {
		value++
		allow(fmt.Sprint("wide", value), model.OpNotIn, value)
		c.Compile()
	})
	t.Logf("%v allocations", allocations)
	if allocations > pods*5/4 {
		t.Errorf("%v allocations for %d pods, want little more than one for each", allocations, pods)
	}
}

// The terms fill several words, with gaps between their bits.
func TestTheIndexAgreesWithEachSelector(t *testing.T) {
	d := dice{rand.New(rand.NewPCG(1, 2))}
	var list []*term
	for bit := range 400 {
		if d.IntN(3) > 0 && bit/64 != 2 {
			list = append(list, &term{bit: bit, namespaces: d.namespaces(), pods: append(d.selector(), d.selector()...)})
		}
	}
	x := newIndex(list)
	for range 200 {
		m := d.member()
		all := map[string]model.Namespace{d.namespace(): {Labels: d.labels()}}
		ofNamespace, _ := x.update(nil, x.matchNamespace(m.Namespace, all))
		got := x.matchPod(m.Profile, ofNamespace)
		for _, term := range list {
			want, _ := term.namespaces.MatchesNamespace(m.Namespace, all)
			want = want && term.pods.Matches(m.Profile.Label)
			if got.has(term.bit) != want {
				t.Fatalf("%v and %v for %v in %v: want %t", term.namespaces, term.pods, m, all, want)
			}
		}
	}
}
