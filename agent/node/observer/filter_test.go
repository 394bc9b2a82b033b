// SPDX-License-Identifier: Apache-2.0

package observer

import (
	"net/url"
	"testing"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
)

func TestLabelsAndNamespaceMustMatchTheSameEnd(t *testing.T) {
	flow := status.Flow{
		Verdict: status.Dropped,
		From:    status.End{Namespace: "shop", Profile: "app=web;"},
		To:      status.End{Namespace: "data"}, // its labels are unknown
	}
	for _, x := range []struct {
		namespace string
		labels    []string
		want      bool
	}{
		{"shop", []string{"app=web"}, true},
		{"data", []string{"app=web"}, false},
		{"", []string{"app=db"}, false},
		{"", []string{"app=db", "app in (web,cache)"}, true},
		{"", []string{"app=web,tier"}, false},
		{"", []string{"app!=web"}, false},
	} {
		asked := status.Filter{Namespace: x.namespace, Labels: x.labels}
		filter, err := ParseFilter(asked.Query())
		testkit.Must(t, err)
		if got := filter.Matches(&flow); got != x.want {
			t.Errorf("%q in namespace %q: match is %t, want %t", x.labels, x.namespace, got, x.want)
		}
	}
}

func TestReadersGetOnlyTheFlowsOfTheirFilter(t *testing.T) {
	filter := &status.Filter{Namespace: "shop", Pod: "web", Network: "red"}
	m := New(manager.Config{}, tables.New(tables.Config{}))
	follower := newFollower(filter, start())
	for _, network := range []string{"red", "blue"} {
		for _, f := range []status.Flow{drop("shop", "web", 22, 0), drop("bank", "web", 22, 0), drop("shop", "db", 22, 0)} {
			f.Network = network
			m.history.add(f)
			follower.add(f)
		}
	}
	for _, got := range [][]status.Flow{m.Recent(filter, start()), follower.Take(start())} {
		if len(got) != 1 || got[0].From.Name() != "shop/web" || got[0].Network != "red" || got[0].Frames != 1 {
			t.Errorf("got %+v, want one frame of shop/web in red", got)
		}
	}
	if got := m.history.between("eth0", start()); len(got) != 0 {
		t.Errorf("eth0 has the drops of another device: %v", got)
	}
}

func TestFlowsMatchByAddressProtocolPortAndReason(t *testing.T) {
	flow := status.Flow{
		Verdict: status.Dropped, Reason: "spoofed_ip", Protocol: "TCP",
		From: status.End{MAC: "02:00:00:00:00:0a", IP: "fd00::a"}, To: status.End{IP: "fd00::b", Port: 80},
	}
	for query, want := range map[string]bool{
		"ip=FD00:0::A": true, "ip=fd00::b&mac=02:00:00:00:00:0A": true, "ip=fd00::c": false, "mac=02:00:00:00:00:0b": false,
		"protocol=tcp&l4-port=80": true, "protocol=udp&l4-port=80": false, "l4-port=81": false,
		"dropped=true": true, "reason=runt&reason=spoofed_ip": true, "reason=runt": false,
	} {
		q, err := url.ParseQuery(query)
		testkit.Must(t, err)
		filter, err := ParseFilter(q)
		testkit.Must(t, err)
		if got := filter.Matches(&flow); got != want {
			t.Errorf("%s: match is %t, want %t", query, got, want)
		}
	}
	if _, err := ParseFilter(url.Values{"reason": {"nosuch"}}); err == nil {
		t.Error("an unknown drop reason was accepted")
	}
}

func TestWorkersLogAllFlowsOnlyIfTheFilterCanMatchMoreThanDrops(t *testing.T) {
	for query, want := range map[string]bool{
		"": true, "verdict=consumed": true, "reason=spoofed_ip&reason=not_flooded_lldp": true,
		"dropped=true": false, "reason=spoofed_ip": false,
	} {
		q, err := url.ParseQuery("follow=true&" + query)
		testkit.Must(t, err)
		filter, err := ParseFilter(q)
		testkit.Must(t, err)
		if got := needsAllFlows(&filter); got != want {
			t.Errorf("%q: got %t, want %t", query, got, want)
		}
	}
}

func TestDeletedNetworkIsKnownWhileItsDropsAreRemembered(t *testing.T) {
	m := New(manager.Config{}, tables.New(tables.Config{}))
	filter := &status.Filter{Network: "red"}
	if m.CheckNetwork(filter) == nil {
		t.Error("an unknown network was accepted")
	}
	f := drop("shop", "web", 22, 0)
	f.Network = "red"
	m.history.add(f)
	testkit.Must(t, m.CheckNetwork(filter))
}

func TestEveryReaderLearnsOfTheDropsThatANodeCouldNotList(t *testing.T) {
	missed := status.Flow{Verdict: status.Dropped, Reason: "policy_ingress", Others: true, Frames: 7}
	for query, want := range map[string]bool{"pod=web": true, "network=red&ip=10.0.0.1": true, "reason=too_big": false} {
		values, err := url.ParseQuery(query)
		testkit.Must(t, err)
		filter, err := ParseFilter(values)
		testkit.Must(t, err)
		if got := filter.Matches(&missed); got != want {
			t.Errorf("%s: matches %t, want %t", query, got, want)
		}
	}
}
