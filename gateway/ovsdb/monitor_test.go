// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"errors"
	"testing"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	"picot.dev/picot/gateway/ovsdb/ovsdbtest"
	"picot.dev/picot/internal/testkit"
)

// Rows are deleted all the time while a Session starts, so deletions arrive before the cache holds those rows.
func TestUpdatesDuringTheStartFollowTheInitialRows(t *testing.T) {
	const rows = 2000
	srv := ovsdbtest.Start(t, ovsdbtest.NB)
	o := Options{Database: Northbound, Remote: remote(t, srv.Remote())}
	writer := session(t, run(t, o, Table{Name: TableNBGlobal}))
	inserted, err := writer.Batch(t.Context(), rows, rows, func(i int) (ovsdb.Operation, bool) { return insertStatic(i), true })
	testkit.Must(t, err)

	d := run(t, o, Table{Name: TableStaticMACBinding})
	left := rows
	for left > 0 && d.Session() == nil {
		if err := d.Err(); err != nil && !errors.Is(err, ErrNotConnected) && !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		left--
		where := []ovsdb.Condition{ByUUID(inserted[left].Result.UUID.GoUUID)}
		_, err := writer.Transact(t.Context(), ovsdb.Operation{Op: ovsdb.OperationDelete, Table: TableStaticMACBinding, Where: where})
		testkit.Must(t, err)
	}
	s := session(t, d)
	testkit.Until(t, "the cache has the remaining rows", func() bool { return len(Rows[StaticMACBinding](s, TableStaticMACBinding)) == left })
}
