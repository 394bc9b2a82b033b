// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

// Containers that have left fill the default limits of a guest: that of its MACs, as with macvlan, and that of one MAC's
// addresses, as with ipvlan.
func TestContainersThatLeftMakeRoomForNewOnes(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, append(patient, "--learn-short=1s")...)
	reach := func(from *testnet.NS, source string) {
		t.Helper()
		to := l.c.IP4()
		if netip.MustParseAddr(source).Is6() {
			to = l.c.IP6()
		}
		l.Eventually("a container at "+source+" reaches a pod", func() error {
			_, err := from.Try("ping", "-c1", "-W2", "-I", source, to.String())
			return err
		})
	}
	start := func(name string, number int) *testnet.NS {
		ns := addContainer(l.Cluster, l.vm2, name)
		v4, v6 := fmt.Sprint("10.0.0.", number), fmt.Sprint("fd00:10::", number)
		l.Sh(ns, "ip address add "+v4+"/24 dev eth0", "ip address add "+v6+"/64 dev eth0 nodad")
		reach(ns, v4)
		reach(ns, v6)
		return ns
	}
	resident := start("resident", 200)
	mac := resident.Link(t, "eth0").Attrs().HardwareAddr
	before := fdbEntry(l.Cluster, mac).UID

	for i := range 64 {
		left := kubelab.Host{MAC: mac, V4: netip.AddrFrom4([4]byte{10, 0, 0, byte(100 + i)})}
		l.w2.send(left.GARP(t))
	}
	l.Sh(resident, "ip address add 10.0.0.201/24 dev eth0", "ip address add fd00:10::201/64 dev eth0 nodad")
	reach(resident, "10.0.0.201")
	reach(resident, "fd00:10::201")

	for i := range floodMACs {
		left := kubelab.Host{MAC: net.HardwareAddr{2, 0, 0, 0, 9, byte(i)}, V4: netip.AddrFrom4([4]byte{10, 0, 0, byte(50 + i%16)})}
		l.w2.send(left.GARP(t))
	}
	start("late", 210)

	s, err := l.N2.WaitStatus(testkit.Context(t), hasLearning)
	testkit.Must(t, err)
	if refused := s.Learning.Refused; refused["mac limit"] == 0 || refused["address limit"] == 0 {
		t.Errorf("the guest has not reached both limits: %v", refused)
	}
	if f := fdbEntry(l.Cluster, mac); f == nil || f.UID != before {
		t.Errorf("the running container has lost its FDBEntry, and now has %+v", f)
	}
}
