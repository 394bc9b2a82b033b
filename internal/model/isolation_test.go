// SPDX-License-Identifier: Apache-2.0

package model

import "testing"

func TestIsolationRulesAreExceptionsForWhomTheyName(t *testing.T) {
	member := func(namespace, app string) Party {
		return Party{Namespace: namespace, Label: NewProfile(map[string]string{"app": app}, nil).Label}
	}
	web := member("shop", "web")
	db := member("shop", "db")
	guest := member("lab", "web")
	otherTenant := member("new", "web")
	outside := Party{Outside: true}
	namespaces := map[string]Namespace{"shop": {Labels: map[string]string{"team": "a"}}, "lab": {}}
	members := IsolationPeer{}
	team := IsolationPeer{Namespaces: Selector{{Key: "team", Values: []string{"a"}}}}
	ownDB := IsolationPeer{SameNamespace: true, Pods: Selector{{Key: "app", Values: []string{"db"}}}}
	for i, c := range []struct {
		senders, receivers    IsolationPeer
		from, to              Party
		underDeny, underAllow bool
	}{
		{members, ownDB, web, db, true, false},
		{members, ownDB, db, web, false, true},
		{members, ownDB, guest, db, false, true},
		{members, members, outside, db, false, true},
		{IsolationPeer{Outside: true}, team, outside, db, true, false},
		{IsolationPeer{Outside: true}, ownDB, outside, db, false, true},
		{team, members, guest, db, false, true},
		{team, members, otherTenant, db, false, false}, // the labels of otherTenant's namespace are unknown
	} {
		rules := []IsolationRule{{From: []IsolationPeer{c.senders}, To: []IsolationPeer{c.receivers}}}
		deny := Isolation{DefaultDeny: true, Rules: rules}
		allow := Isolation{Rules: rules}
		if d, a := deny.Allows(c.from, c.to, namespaces), allow.Allows(c.from, c.to, namespaces); d != c.underDeny || a != c.underAllow {
			t.Errorf("case %d: wrong verdict: allowed with default deny: %t, allowed with default allow: %t", i, d, a)
		}
	}
}
