// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"testing"

	"github.com/google/nftables"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

func TestSecondInterfaceKeepsTheFirstOnesDHCPBlocked(t *testing.T) {
	testkit.RequireRoot(t)
	pod := testnet.New(t, "pod")
	for _, mac := range []string{"02:00:00:00:00:01", "02:00:00:00:00:02"} {
		testkit.Must(t, pod.Do(func() error { return blockPodDHCP(mac) }))
	}
	var rules []*nftables.Rule
	testkit.Must(t, pod.Do(func() (err error) {
		table := &nftables.Table{Family: nftables.TableFamilyIPv4, Name: "picot-dhcp"}
		rules, err = new(nftables.Conn).GetRules(table, &nftables.Chain{Name: "input"})
		return err
	}))
	if len(rules) != 2 {
		t.Errorf("got %d rules, want one for each interface", len(rules))
	}
}
