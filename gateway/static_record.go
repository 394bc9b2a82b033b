// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"context"
	"fmt"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/static"
	"picot.dev/picot/gateway/topology"
)

// "ovsdb-client restore" gives every row a new UUID, which removes picot's mark. A static binding has no column for
// another mark, and its content is no proof: other programs write rows for the nodes' addresses too. So each node lists its
// rows in the external_ids of NB_Global, which a backup holds together with those rows. The router's own row would not do,
// because ovn-kubernetes rewrites its external_ids, and the bindings outlive it.
//
// picot lists a row before it writes it, and until it has deleted it, so a backup may be taken at any time.

// recordKey returns the key of a node's record in the external_ids of NB_Global.
func recordKey(node string) string { return "picot.dev/static-bindings/" + node }

// staticRecord is a node's record as it was read from the database.
type staticRecord struct {
	node   string
	global string // the UUID of the row of NB_Global; empty if there is none yet
	text   string
	listed static.Record
}

// readRecord reads a node's record from a session that monitors NB_Global.
func readRecord(s *db.Session, node string) staticRecord {
	r := staticRecord{node: node}
	for id, g := range db.Rows[db.NBGlobal](s, db.TableNBGlobal) {
		r.global = id
		r.text = g.ExternalIDs[recordKey(node)]
	}
	r.listed = static.ParseRecord(r.text)
	return r
}

// owns reports whether picot has inserted a row.
func (r staticRecord) owns(row static.Row) bool {
	return db.Owned(row.UUID) || row.Port == wakePort || r.listed.Has(row)
}

// update makes the record list picot's rows, and those that ops will write. It has no effect if the database has been
// restored since the record was read, because NB_Global then has another UUID too.
func (r staticRecord) update(ctx context.Context, s *db.Session, rows []static.Row, ops []static.Op) error {
	text := static.FormatRecord(rows, ops, func(port string) bool { return topology.IsRouterPort(port, r.node) })
	if text == r.text || r.global == "" {
		return nil
	}
	const column = "external_ids"
	key := recordKey(r.node)
	mutations := []ovsdb.Mutation{{Column: column, Mutator: ovsdb.MutateOperationDelete, Value: ovsdb.OvsSet{GoSet: []any{key}}}}
	if text != "" {
		entry := ovsdb.OvsMap{GoMap: map[any]any{key: text}}
		mutations = append(mutations, ovsdb.Mutation{Column: column, Mutator: ovsdb.MutateOperationInsert, Value: entry})
	}
	_, err := s.Transact(ctx, ovsdb.Operation{
		Op: ovsdb.OperationMutate, Table: db.TableNBGlobal, Where: []ovsdb.Condition{db.ByUUID(r.global)}, Mutations: mutations,
	})
	if err != nil {
		return fmt.Errorf("record the static bindings in %s: %w", db.TableNBGlobal, err)
	}
	return nil
}
