// SPDX-License-Identifier: Apache-2.0

package checkpoint

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func TestSavedCheckpoint(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "checkpoint")
	state := savedtest.Filled[model.State]()
	state.Networks["deleted"] = model.Network{Name: "deleted"}
	c := New(dir, "node")
	testkit.Must(t, c.replace(partsOf(state)))
	c.changes = model.Delta{Networks: map[string]*model.Network{"deleted": nil}}
	testkit.Must(t, c.Flush(state))
	written, err := os.ReadFile(Path(dir))
	testkit.Must(t, err)
	savedtest.Check(t, fmt.Sprintf("checkpoint-%d.gob", format), written, func(data []byte) (any, error) {
		testkit.Must(t, os.Remove(Path(dir)))
		testkit.Must(t, os.WriteFile(path, data, 0o600))
		got, _, err := New(dir, "node").Load()
		return got, err
	})
}

func TestEntriesThatRestOnANoticeAreRecognisedWithAndWithoutTheField(t *testing.T) {
	endpoint := func(namespace, name string) model.EndpointRef {
		return model.EndpointRef{Namespace: namespace, Name: name}
	}
	for saved, want := range map[model.Binding]bool{
		{Endpoint: endpoint("shop", "vm"), Notice: true}: true,
		{Endpoint: endpoint("shop", "")}:                 true,
		{Endpoint: endpoint("shop", "vm")}:               false,
		{Static: true}:                                   false,
	} {
		k := model.MACKey("red", packet.MAC{2})
		state := model.NewState()
		state.FDB[k] = &saved
		c := New(t.TempDir(), "node")
		testkit.Must(t, c.replace(partsOf(state)), c.Flush(state))
		loaded, _, err := c.Load()
		testkit.Must(t, err)
		if got := loaded.FDB[k].Notice; got != want {
			t.Errorf("the entry %+v rests on a notice: %t, want %t", saved, got, want)
		}
	}
}

// These values of the checkpoint have a unit or a syntax of their own.
func TestSavedUnitsAndTexts(t *testing.T) {
	mac := packet.MAC{2, 3, 4, 5, 6, 0xab}
	ipv4 := netip.MustParseAddr("192.0.2.1")
	ipv6 := netip.MustParseAddr("2001:db8::a:1")
	savedtest.Want(t, "units", map[string]any{
		"profile":   model.NewProfile(map[string]string{"app": "db", "a,b": "c=d;%"}, []model.NamedPort{{Name: "sql", Protocol: 6, Port: 5432}}),
		"groups":    model.Groups("239.1.1.1,239.2.2.2@100").List(),
		"rate":      model.Rate(3_000_000).String(),
		"lease":     (&model.DHCP{LeaseSeconds: 90}).Lease().String(),
		"addresses": []packet.IP{packet.IPFromAddr(ipv4), packet.IPFromAddr(ipv6)},
		"key":       model.MACKey("red", mac),
		"names":     []string{model.FDBName("red", mac), model.NeighborName("red", ipv4), model.NeighborName("red", ipv6)},
	})
}
