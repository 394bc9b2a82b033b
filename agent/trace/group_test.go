// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func TestTraceListsTheCopiesOfAGroup(t *testing.T) {
	n := testNode(t, func(b *table.Builder) {
		s := b.Snapshot()
		groups := []packet.IP{packet.IPFrom4(0xef010101)}
		red := s.Networks[s.Ports[1].Net].Network
		red.Multicast.Enabled = true
		testkit.Must(t, b.SetNetwork(red),
			b.SetFDB(100, table.FDBEntry{MAC: s.Ports[2].MAC, Port: s.Ports[2].ID, Static: true, Groups: groups}),
			b.SetFDB(100, table.FDBEntry{MAC: packet.MAC{2, 0, 0, 0, 0, 0xd}, Node: "node2", Segment: 7, Groups: groups}),
			b.SetFDB(100, table.FDBEntry{MAC: packet.MAC{2, 0, 0, 0, 0, 0xe}, Node: "node2", Segment: 66, Groups: []packet.IP{packet.IPFrom4(0xef010102)}}),
			b.SetPolicy(100, &model.Policy{Namespace: "default", Name: "p", Ingress: model.Direction{
				Isolates: true, Rules: []model.PolicyRule{{Ports: []model.PolicyPort{{Protocol: packet.ProtoUDP, First: 5, Last: 5}}}},
			}}))
	})
	for _, c := range []struct {
		request Request
		want    string
	}{
		{Request{In: "va", Dst: "239.1.1.1", Dport: "5"}, `^VERDICT local.*policy default/p allows it.* copy to default/b: local copy to node node2, for 1 of its members: remote frame `},
		{Request{In: "va", Dst: "239.1.1.1", Dport: "6"}, `^VERDICT remote.* copy to default/b: dropped policy_ingress copy to node node2`},
		{Request{In: "va", Dst: "ff02::1", Dport: "5"}, `copy to node node3, for 1 of its members: dropped next_hop_unresolved frame `},
		{Request{In: "va", Dst: "224.0.0.18", Dport: "5"}, `^VERDICT local.* copy to default/b: local copy to node node2.* copy to node node3`},
		{Request{In: "va", Frame: "ffffffffffff02000000000a8863110900000000"}, `^VERDICT remote.* copy to default/b: dropped policy_ingress copy to node node2`},
		{Request{In: "va", Dst: "239.1.1.2", Dport: "5"}, `^VERDICT dropped group_isolated`},
		{Request{In: "va", Dst: "239.1.1.3", Dport: "5"}, `^VERDICT consumed group_no_member.* group members of 239.1.1.3: 0$`},
		{Request{In: "up0", FromNode: "node2", Network: "red", Src: "10.0.0.13", Dst: "239.1.1.1", Dport: "6"},
			`^VERDICT dropped policy_ingress.*isolated by policy "default/p".* copy to default/b: dropped policy_ingress frame `},
	} {
		r, err := Run(n, c.request)
		testkit.Must(t, err)
		var out strings.Builder
		testkit.Must(t, Print(&out, r, false))
		if !regexp.MustCompile(c.want).MatchString(strings.Join(strings.Fields(out.String()), " ")) {
			t.Errorf("the trace does not match %q:\n%s", c.want, &out)
		}
	}
}
