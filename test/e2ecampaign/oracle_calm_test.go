// SPDX-License-Identifier: Apache-2.0

package e2ecampaign

import (
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"time"

	"picot.dev/picot/internal/testkit"
)

// followRounds is the number of probe rounds in which a flow must follow a move to count as without loss. The first of
// these rounds can begin before the move is complete.
const followRounds = 2

// runCalmPhase moves the addresses again after picot has recovered from the faults, and checks the flows and the bindings.
func (o *oracle) runCalmPhase() tally {
	o.logf("the calm phase begins")
	clear(o.broken)
	clear(o.deaf)
	clear(o.expired)
	clear(o.movedIn)
	o.after(0, o.shuffleLeases)
	o.runSteps()
	end := time.Now()
	o.Eventually("the bridge to deliver to the new owners", func() error {
		o.expireWrongEntries()
		for f, d := range o.probes.current() {
			n, moves := o.movable[f.to]
			owner := o.ownerOf(n)
			if moves && owner != nil && d[onBridge].by != owner.name {
				return fmt.Errorf("%s is answered by %q, want %s", f, d[onBridge].by, owner.name)
			}
		}
		return nil
	})
	sum := o.checkFlows(end, (probeGap+1)*probeEvery)
	o.checkScans()
	return sum
}

// shuffleLeases gives all hosts in o.mobile random addresses, as a DHCP server does that has lost its leases.
func (o *oracle) shuffleLeases() {
	for _, h := range o.mobile {
		o.release(h)
	}
	for _, h := range o.mobile {
		o.take(h, o.freeLease(), o.pickManner())
	}
}

// needsNoRepair reports whether picot itself must bring the new MAC of an address to the host h. That is so if no
// fault is active, the new owner has sent something, and the bridge has lost nothing between the two.
func (o *oracle) needsNoRepair(h *twin, ip netip.Addr) bool {
	n := o.movable[ip]
	owner := o.ownerOf(n)
	round, moved := o.movedIn[n]
	faulty := len(o.broken) > 0 || o.doomed != nil
	if faulty || !moved || owner == nil || owner.manner == silent {
		return false
	}
	for f, d := range o.probes.current() {
		bridge := d[onBridge]
		toOwner := f.sender == h.name && f.to == ip && bridge.by == owner.name
		fromOwner := f.from == ip && bridge.by == h.name
		if (toOwner || fromOwner) && bridge.firstRound <= round+followRounds {
			return true
		}
	}
	return false
}

// hasJustMoved reports whether it is too early to tell if the bridge follows the last move of n without loss.
func (o *oracle) hasJustMoved(n number) bool {
	round, moved := o.movedIn[n]
	return moved && o.probes.currentRound() <= round+followRounds
}

// checkScans lets the last client scan the subnet twice. It must find all hosts of the bridge. As these hosts
// stay and answer, they must also keep their bindings, on which policies depend.
func (o *oracle) checkScans() {
	want := o.scan(onBridge)
	if len(want) == 0 {
		o.T.Fatalf("seed %d: a scan of the bridge finds no host", o.seed)
	}
	began := time.Now()
	for {
		got := o.scan(onPicot)
		// Without a LAN, picot also answers for a released address, until another host takes it or it expires.
		maps.DeleteFunc(got, func(ip, _ string) bool { return want[ip] == "" })
		if maps.Equal(got, want) {
			break
		}
		took := time.Since(began)
		if took > testkit.Patience || (*bridgeTimed && took > healWithin) {
			o.T.Fatalf("seed %d: a scan finds\n%v on picot, and\n%v on the bridge", o.seed, got, want)
		}
	}
	o.logf("a scan found all %d hosts after %.1f s", len(want), time.Since(began).Seconds())
	before := o.bindingsOf(want)
	o.scan(onPicot)
	// picot takes about two rounds to decide that a host has left.
	last := o.probes.currentRound() + 4
	testkit.Until(o.T, "four probe rounds have passed", func() bool { return o.probes.currentRound() >= last })
	after := o.bindingsOf(want)
	for ip, uid := range before {
		if after[ip] != uid {
			o.T.Errorf("seed %d: the Neighbor of %s was deleted, although its host answers", o.seed, ip)
		}
	}
	o.logf("a scan finds %d hosts, of which %d have a Neighbor", len(want), len(before))
}

// scan returns the MAC of each address that answers arp-scan. It leaves out the addresses of keepalived, which can
// move at any time on a busy machine.
func (o *oracle) scan(side int) map[string]string {
	scanner := o.clients[len(o.clients)-1].copies[side]
	out := o.Sh(scanner, "arp-scan --interface=eth0 --quiet --plain --retry=1 10.0.0.1-10.0.0.254")
	found := map[string]string{}
	for line := range strings.Lines(out) {
		words := strings.Fields(line)
		if len(words) >= 2 && strings.HasPrefix(line, "10.") {
			found[words[0]] = words[1]
		}
	}
	for _, p := range o.pairs {
		delete(found, p.number.strings()[0])
	}
	// On picot, these hosts are in the routers' Network.
	delete(found, gatewayNumber.strings()[0])
	for _, h := range o.natClients {
		delete(found, h.number.strings()[0])
	}
	return found
}

// bindingsOf returns, by address, the UID of each Neighbor that agrees with the result of a scan.
func (o *oracle) bindingsOf(hosts map[string]string) map[string]string {
	uids := map[string]string{}
	_, _, neighbors := o.Lists()
	for _, n := range neighbors {
		ip := string(n.Spec.IP)
		mac, found := hosts[ip]
		if found && n.Status != nil && string(n.Status.MAC) == mac {
			uids[ip] = string(n.UID)
		}
	}
	return uids
}
