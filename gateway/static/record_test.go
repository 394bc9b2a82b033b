// SPDX-License-Identifier: Apache-2.0

package static

import (
	"fmt"
	"slices"
	"testing"

	"picot.dev/picot/internal/savedtest"
)

func anyPort(string) bool { return true }

func ours(port, ip, mac string) Row {
	return Row{Port: port, IP: ip, MAC: mac, Override: true, Ours: true}
}

func TestRecordListsExactlyPicotsRowsBeforeAndAfterTheWrites(t *testing.T) {
	foreign := Row{Port: "f2", IP: "172.18.0.4", MAC: macB, Override: true}
	rows := []Row{ours("f1", "172.18.0.3", macA), ours("f1", "172.18.0.4", macB), ours("f2", "172.18.0.3", macA), foreign, ours("remote", "172.18.0.3", macA)}
	ops := []Op{{Kind: Update, Port: "f1", IP: "172.18.0.3", MAC: macB}, {Kind: Insert, Port: "f3", IP: "172.18.0.3", MAC: macA}}
	isLocal := func(port string) bool { return port != "remote" }
	text := FormatRecord(rows, ops, isLocal)
	for row, want := range map[Row]bool{
		rows[0]: true, rows[1]: true, rows[2]: true, ours("f1", "172.18.0.3", macB): true, ours("f3", "172.18.0.3", macA): true,
		foreign: false, rows[4]: false, ours("f2", "172.18.0.3", macB): false, {Port: "f1", IP: "172.18.0.3", MAC: macA}: false,
	} {
		if ParseRecord(text).Has(row) != want {
			t.Errorf("%s lists %+v: want %t", text, row, want)
		}
	}
	slices.Reverse(rows)
	if again := FormatRecord(rows, ops, isLocal); again != text {
		t.Errorf("another order of the rows changes the record from %s to %s", text, again)
	}
}

func TestRecordOfALargeClusterIsSmall(t *testing.T) {
	const networks, nodes = 100, 100
	var rows []Row
	for i := range networks * nodes {
		rows = append(rows, ours(fmt.Sprint("rtoe-GR_network", i/nodes, "_node1"), fmt.Sprint("172.18.0.", i%nodes), macA))
	}
	if n := len(FormatRecord(rows, nil, anyPort)); n > 40*(networks+nodes) {
		t.Errorf("the record of %d rows has %d bytes", len(rows), n)
	}
}

func TestSavedRecord(t *testing.T) {
	rows := []Row{ours("f1", "172.18.0.3", macA), ours("f2", "172.18.0.3", macA), ours("f3", "fd00:18::3", macB)}
	savedtest.Check(t, "record.json", []byte(FormatRecord(rows, nil, anyPort)), func(data []byte) (any, error) {
		return ParseRecord(string(data)).byPort, nil
	})
}

func FuzzRecord(f *testing.F) {
	f.Add(`[{"ports":["f1"],"bindings":["172.18.0.3 0a:58:ac:12:00:03"]}]`, "f1")
	f.Fuzz(func(t *testing.T, text, port string) {
		if row := ours(port, "172.18.0.3", macA); ParseRecord(text).Has(row) && ParseRecord(text+"]").Has(row) {
			t.Errorf("a damaged record lists %+v", row)
		}
	})
}
