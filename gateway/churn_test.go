// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/topology"
	"picot.dev/picot/internal/packet"
)

// One router's MAC bindings change all the time, and the test keeps deleting their copies on another router. Meanwhile
// both databases and the controller are killed and restarted. In the end every other router has exactly the first
// router's bindings, and picot rewrites no correct row.
func TestDatabasesRestartUnderChurn(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(c *Config) { c.Audit = 500 * time.Millisecond })
	followers := []string{"a", "b", "c", "d"}
	r.base(followers...)
	in := nodes(annotated("n2", macB, "172.18.0.3/16"))
	r.start(in)
	r.settle(t)
	rng := rand.New(rand.NewPCG(6, 6))
	source := map[string]string{}
	learn := func() {
		ip := fmt.Sprintf("172.18.1.%d", rng.IntN(40))
		mac := packet.MACFromUint64(0x020000000000 | uint64(rng.IntN(8))).String()
		if err := r.Learn("", ip, mac, time.Now()); err == nil {
			source[ip] = mac
		}
	}
	for round := range 6 {
		for range 60 {
			learn()
		}
		switch round % 3 {
		case 0:
			r.SB.Kill()
			r.do(r.SB.Start())
		case 1:
			r.NB.Kill()
			learn()
			r.do(r.NB.Start())
		case 2:
			r.stop()
			learn()
			r.start(in)
		}
		r.settle(t)
		if _, err := r.Delete(db.Southbound, db.TableMACBinding, "logical_port", topology.RouterPort("b", "n1")); err != nil {
			t.Fatal(err)
		}
	}
	want := map[string]string{}
	for ip, mac := range source {
		for _, network := range append([]string{"default"}, followers...) {
			want[network+" "+ip] = mac
		}
	}
	before := r.has("after the churn", r.Dynamic, want)
	wantStatic := map[string]string{}
	for _, f := range followers {
		wantStatic[f+" 172.18.0.3"] = macB
	}
	static := r.has("static rows after the churn", r.Static, wantStatic)
	r.quiet("after the churn")
	for key, row := range r.has("still", r.Dynamic, want) {
		if row != before[key] {
			t.Errorf("%s was rewritten: %v, was %v", key, row, before[key])
		}
	}
	for key, row := range r.has("still static", r.Static, wantStatic) {
		if row != static[key] {
			t.Errorf("static %s was rewritten", key)
		}
	}
}
