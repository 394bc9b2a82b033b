// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/topology"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
)

// restoreRig is a rig whose routers a, b and c have rows of picot and of other programs.
type restoreRig struct {
	*rig
	foreign map[string]string
}

func twoNodes(mac2 string) Inputs {
	return nodes(annotated("n2", mac2, "172.18.0.3/16"), annotated("n3", macB, "172.18.0.4/16"))
}

func newRestoreRig(t *testing.T) restoreRig {
	r := restoreRig{newRig(t), map[string]string{"a 172.18.0.66": macC, "b 172.18.0.4": macB, "c 172.18.0.3": macA, "a_n2 172.18.0.4": macB}}
	r.base("a", "b", "c")
	port := func(network string) string { return topology.RouterPort(network, "n1") }
	r.do(r.PutStatic(port("a"), "172.18.0.66", macC, true),
		// These two are exactly the rows that picot would write.
		r.PutStatic(port("b"), "172.18.0.4", macB, true), r.PutStatic(port("c"), "172.18.0.3", macA, true),
		r.LeaveStatic("rtoe-GR_a_n2", "172.18.0.4", macB),
		r.LeaveStatic(port("a"), "172.18.0.3", macA)) // a version without a record has written this row
	r.start(twoNodes(macA))
	r.hasOwn("the start", map[string]string{"a 172.18.0.3": macA, "b 172.18.0.3": macA, "a 172.18.0.4": macB, "c 172.18.0.4": macB})
	return r
}

// hasOwn waits until the table has exactly the given rows of picot, and those of the other programs.
func (r restoreRig) hasOwn(what string, own map[string]string) {
	r.t.Helper()
	want := maps.Clone(r.foreign)
	maps.Copy(want, own)
	r.has(what, r.Static, want)
}

func TestStaticRowsAreCorrectedAfterARestore(t *testing.T) {
	t.Parallel()
	for _, running := range []bool{true, false} {
		t.Run(fmt.Sprint("running=", running), func(t *testing.T) {
			r := newRestoreRig(t)
			restore := r.NB.Backup(t)
			r.c.SetInputs(twoNodes("02:00:00:00:00:0d"))
			r.settle(t)
			changed := nodes(annotated("n2", macC, "172.18.0.3/16")) // n3 is deleted
			if running {
				restore()
				r.c.SetInputs(changed)
			} else {
				r.stop()
				restore()
				r.start(changed)
			}
			r.hasOwn("the first restore", map[string]string{"a 172.18.0.3": macC, "b 172.18.0.3": macC})
			r.quiet("after the restore")

			r.NB.Backup(t)()
			r.do(r.RemoveRouter("b"))
			r.c.SetInputs(nodes(annotated("n2", macA, "172.18.0.3/16")))
			r.hasOwn("the second restore", map[string]string{"a 172.18.0.3": macA})
		})
	}
}

func TestCleanupRemovesRestoredRowsAndTheirRecord(t *testing.T) {
	t.Parallel()
	r := newRestoreRig(t)
	r.stop()
	r.NB.Backup(t)()
	// The test has no switch. Cleanup reports that, and still cleans the databases.
	if err := Cleanup(testkit.Context(t), r.cfg); err == nil || strings.Contains(err.Error(), "remove rows") {
		t.Error(err)
	}
	r.hasOwn("the cleanup", nil)
	res, err := r.Do(db.Northbound, ovsdb.Operation{Op: ovsdb.OperationSelect, Table: db.TableNBGlobal})
	testkit.Must(t, err)
	if ids := res[0].Rows[0]["external_ids"].(ovsdb.OvsMap).GoMap; len(ids) > 0 {
		t.Errorf("NB_Global still has the external_ids %v", ids)
	}
}

// The rows in a backup of a version without a record look like those of another program.
func TestForeignRowWithAnOutdatedMACIsReported(t *testing.T) {
	t.Parallel()
	r := newRestoreRig(t)
	outdated := func() finding.List {
		r.settle(t)
		return r.c.Findings().WithCode(finding.GatewayBindingOutdated)
	}
	if found := outdated(); len(found) > 0 {
		t.Errorf("correct rows are reported: %q", found.Strings())
	}
	r.c.SetInputs(twoNodes(macC))
	port := topology.RouterPort("c", "n1")
	if found := outdated(); len(found) != 1 || !strings.Contains(found[0].Remedy, "static-mac-binding-del "+port+" 172.18.0.3") {
		t.Errorf("got the findings %q, want one that names the row", found.Strings())
	}
	_, err := r.Delete(db.Northbound, db.TableStaticMACBinding, "logical_port", port)
	testkit.Must(t, err)
	if found := outdated(); len(found) > 0 {
		t.Errorf("the findings after the remedy: %q", found.Strings())
	}
}

func TestCopiesAreCorrectedAfterARestore(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.base("a")
	r.do(r.Learn("", "172.18.0.1", macA, time.Now()))
	r.start(nodes())
	r.has("the start", r.Dynamic, map[string]string{"default 172.18.0.1": macA, "a 172.18.0.1": macA})
	r.SB.Backup(t)()
	r.do(r.Learn("", "172.18.0.1", macB, time.Now()))
	r.has("the restore", r.Dynamic, map[string]string{"default 172.18.0.1": macB, "a 172.18.0.1": macB})
	r.quiet("after the restore")
}
