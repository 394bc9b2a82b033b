// SPDX-License-Identifier: Apache-2.0

package nft

import (
	"errors"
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

// The kernel sends a single error if it refuses a whole transaction, as it does without nf_tables or without the
// capability NET_ADMIN. Waiting for an answer to each message would never end.
func TestRefusalOfAWholeTransactionIsReported(t *testing.T) {
	testkit.RequireRoot(t)
	ns, err := netns.New()
	testkit.Must(t, err)
	defer ns.Close()
	input := Chain{Name: "input", Type: nftables.ChainTypeFilter, Hook: nftables.ChainHookInput, Rules: []Rule{{Exprs: []expr.Any{&expr.Counter{}}}}}
	testkit.Must(t, ns.Do(func() error {
		thread := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var all [2]unix.CapUserData
		testkit.Must(t, unix.Capget(&thread, &all[0]))
		fewer := all
		fewer[0].Effective &^= 1 << unix.CAP_NET_ADMIN
		testkit.Must(t, unix.Capset(&thread, &fewer[0]))
		err = Append(Table{Family: nftables.TableFamilyIPv4, Name: "picot-test", Chains: []Chain{input}})
		return unix.Capset(&thread, &all[0])
	}))
	if !errors.Is(err, unix.EPERM) {
		t.Errorf("got the error %v, want EPERM", err)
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
