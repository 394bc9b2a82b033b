// SPDX-License-Identifier: Apache-2.0

package nft

import (
	"slices"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
)

func TestOnlyTheNameOfItsTableMakesAChangeOneOfPicot(t *testing.T) {
	testkit.RequireRoot(t)
	ns, err := netns.New()
	testkit.Must(t, err)
	defer ns.Close()
	var socket int
	testkit.Must(t, ns.Do(func() (err error) {
		socket, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
		return err
	}))
	defer unix.Close(socket)
	testkit.Must(t, unix.Bind(socket, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)}))
	c, err := nftables.New(nftables.WithNetNSFd(ns.FD()))
	testkit.Must(t, err)

	for name, want := range map[string]bool{"picot-test": true, "not-picot-test": false} {
		table := &nftables.Table{Family: nftables.TableFamilyINet, Name: name}
		chain := &nftables.Chain{Table: table, Name: "picot-chain"}
		set := &nftables.Set{Table: table, Name: "picot-set", KeyType: nftables.TypeIPAddr}
		for i, change := range []func(){
			func() { c.AddTable(table) },
			func() { c.AddChain(chain) },
			func() { c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{&expr.Counter{}}}) },
			func() { testkit.Must(t, c.AddSet(set, nil)) },
			func() { testkit.Must(t, c.SetAddElements(set, []nftables.SetElement{{Key: []byte{10, 0, 0, 1}}})) },
			func() { c.FlushChain(chain) },
			func() { c.DelTable(table) },
		} {
			change()
			testkit.Must(t, c.Flush()) // the kernel notifies before it answers
			datagrams := waitingIn(socket)
			if got := slices.ContainsFunc(datagrams, Concerns); got != want || len(datagrams) == 0 {
				t.Errorf("change %d of table %s: one of its %d datagrams concerns picot: %t, want %t", i, name, len(datagrams), got, want)
			}
		}
	}
}

// waitingIn empties a socket that does not block.
func waitingIn(socket int) (datagrams [][]byte) {
	for {
		buffer := make([]byte, 8192)
		n, err := unix.Read(socket, buffer)
		if err != nil {
			return datagrams
		}
		datagrams = append(datagrams, buffer[:n])
	}
}
