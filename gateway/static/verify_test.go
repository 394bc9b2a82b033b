// SPDX-License-Identifier: Apache-2.0

package static

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestOnlyAnUncontestedInternalIPIsBound(t *testing.T) {
	stale := node("n2", macA, "172.18.0.9")
	stale.InternalIPs = []netip.Addr{addr("172.18.0.3")}
	for name, c := range map[string]struct {
		nodes []Node
		want  string
	}{
		"stale annotation":       {[]Node{stale}, "[{172.18.0.3 " + macA + "}] []"},
		"replacement":            {[]Node{stale, node("n3", macB, "172.18.0.3")}, "[] [{172.18.0.3 [n2 n3]}]"},
		"replacement, no MAC":    {[]Node{stale, {Name: "n3", InternalIPs: stale.InternalIPs}}, "[] [{172.18.0.3 [n2 n3]}]"},
		"replaced by this node":  {[]Node{stale, node("n1", macB, "172.18.0.3")}, "[] [{172.18.0.3 [n1 n2]}]"},
		"one machine, two names": {[]Node{stale, node("n3", macA, "172.18.0.3")}, "[{172.18.0.3 " + macA + "}] []"},
	} {
		b := NewNodeCache("n1")
		b.SetNodes(c.nodes)
		if got := fmt.Sprint(b.Others()); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
	p := []netip.Prefix{netip.MustParsePrefix("172.19.0.3/16")}
	states := []Uplink{{"fast", "n1", "br-up1", macB, nil}, {"fast", "n2", "br", macA, p}, {"fast", "n3", "br", macB, p}}
	if got := fmt.Sprint(Uplinked("n1", "br-up1", states)); got != "[] [{172.19.0.3 [n2 n3]}]" {
		t.Errorf("uplinks: %s", got)
	}
}

func TestContradictedClaimStaysOutUntilItChangesOrIsConfirmed(t *testing.T) {
	var v Verifier
	ip := addr("172.18.0.3")
	for i, step := range []struct {
		claim, learned   string
		changed, trusted bool
	}{
		{macA, "", false, true}, {macA, macB, true, false}, {macA, "", false, false}, {macA, macA, true, true},
		{macA, macB, true, false}, {macA, "", false, false}, {macB, "", false, true},
	} {
		claims := []Address{{ip, step.claim}}
		learned := map[netip.Addr]string{}
		if step.learned != "" {
			learned[ip] = step.learned
		}
		v.Claim(claims)
		if changed, trusted := v.Learn(learned), len(v.Claim(claims)) == 1; changed != step.changed || trusted != step.trusted {
			t.Errorf("step %d, %+v: changed %t, trusted %t", i, step, changed, trusted)
		}
	}
}

func TestRequestsAreUnicastFirstAndBackOff(t *testing.T) {
	var v Verifier
	now := time.Now()
	v.Claim(two)
	for _, want := range [][]Address{two[:1], two[1:], nil} {
		if got := v.Requests(now, 0, 1, nil); !slices.Equal(got, want) {
			t.Fatalf("%v, want %v", got, want)
		}
	}
	v.Learn(map[netip.Addr]string{two[1].IP: macA})
	var sent []Address
	for range 600 {
		now = now.Add(time.Second)
		sent = append(sent, v.Requests(now, 0, 9, nil)...)
	}
	if n := len(sent); n < 10 || n > 20 || !slices.Equal(slices.Compact(sent), []Address{{IP: two[0].IP}}) {
		t.Errorf("%d requests in ten minutes: %v", n, sent)
	}
	v.Learn(nil)
	if got := v.Requests(now, 0, 9, map[netip.Addr]bool{two[0].IP: true}); !slices.Equal(got, two[1:]) {
		t.Errorf("after the binding has expired: got the requests %v, want one unicast request", got)
	}
}

func TestLearnedAddressIsAskedByUnicastTwicePerAge(t *testing.T) {
	var v Verifier
	v.Claim(two[:1])
	v.Learn(map[netip.Addr]string{two[0].IP: macB})
	var sent []Address
	for i := range 600 {
		sent = append(sent, v.Requests(time.Unix(int64(i), 0), 300*time.Second, 9, nil)...)
	}
	if !slices.Equal(sent, slices.Repeat([]Address{{two[0].IP, macB}}, 4)) {
		t.Errorf("got the requests %v in ten minutes, want 4 to the learned MAC", sent)
	}
}
