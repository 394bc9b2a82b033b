// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func TestSavedQueue(t *testing.T) {
	h := &nextHop{address: netip.MustParseAddr("192.0.2.1"), mac: packet.MAC{2, 3, 4, 5, 6, 0xab}, place: savedtest.Filled[place]()}
	old := &Manager{saver: newSaver(slog.Default()), networks: map[string]*networkHops{"red": {all: []*nextHop{h}}}}
	old.config.RunDir = t.TempDir()
	old.save()
	written, err := os.ReadFile(QueuePath(old.config.RunDir))
	testkit.Must(t, err)
	savedtest.Check(t, "next-hops.json", written, func(data []byte) (any, error) {
		m := &Manager{log: slog.Default()}
		m.config.RunDir = t.TempDir()
		testkit.Must(t, os.WriteFile(filepath.Join(m.config.RunDir, "next-hops.json"), data, 0o600))
		m.Restore()
		restored := &nextHop{address: h.address, mac: h.mac}
		m.restore("red", restored)
		return restored.place, nil
	})
}
