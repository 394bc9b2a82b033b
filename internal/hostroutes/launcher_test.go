// SPDX-License-Identifier: Apache-2.0

package hostroutes

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestLauncherRoutesHaveTheEffectOfTheLease(t *testing.T) {
	own := netip.MustParsePrefix("10.0.0.70/28")
	address := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}) }
	nextHop := func(routes []model.Route, a netip.Addr) netip.Addr {
		longest := model.Route{}
		for _, r := range append([]model.Route{{To: own.Masked()}}, routes...) {
			if r.To.Contains(a) && r.To.Bits() > longest.To.Bits() {
				longest = r
			}
		}
		return longest.Via
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var offer Offer
		for i := range 5 {
			offer.add(model.Route{To: netip.PrefixFrom(address(random.IntN(128)), 23+random.IntN(8)).Masked(), Via: address(65 + i)})
		}
		got := offer.ForLauncher(own).Routes
		for _, r := range got {
			if r.To.Contains(own.Addr()) {
				t.Fatalf("%v: KubeVirt would leave out %v", offer.Routes, r)
			}
		}
		for i := range 256 {
			if a := address(i); a != own.Addr() && nextHop(got, a) != nextHop(offer.Routes, a) {
				t.Fatalf("the offered routes %v and the launcher's routes %v have different next hops for %s", offer.Routes, got, a)
			}
		}
	}
}

func TestLauncherRoutesFitIntoOneOption(t *testing.T) {
	var offer Offer
	for i := range 32 {
		offer.add(model.Route{To: netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 32)})
	}
	if got := offer.ForLauncher(netip.MustParsePrefix("10.0.0.9/24")); len(got.Routes) != 28 || got.LeftOut != offer.Routes[28].To {
		t.Errorf("got %v, want 28 routes, and the 29th reported as left out", got)
	}
}
