// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"sync"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"
)

// This file decides whether a server is fit for a Session, by the rules of OVS's own client (ovsdb_cs_check_server_db in
// lib/ovsdb-cs.c). A server that has lost its cluster still answers every request that writes nothing, so no probe
// notices it. Only its database _Server tells; see ovsdb-server(5).

// unfitError reports a server that answers, but must not be used.
type unfitError string

func (e unfitError) Error() string { return string(e) }

const (
	errCutOff    unfitError = "the server is disconnected from its cluster, or from the source that it relays"
	errNotLeader unfitError = "the server is not the leader of its cluster"
	errStale     unfitError = "the server has older data than the gateway has seen (restart the gateway if all servers were reset)"
)

// raftIndexes holds the highest index of the Raft log that a DB has seen, by the cluster's ID. The ID matters
// because a recreated cluster starts again with low indexes, which must not count as outdated.
type raftIndexes struct {
	mu      sync.Mutex
	highest map[string]int64
}

func (r *raftIndexes) add(cluster string, index int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.highest == nil {
		r.highest = map[string]int64{}
	}
	r.highest[cluster] = max(r.highest[cluster], index)
}

// serverCheck checks the server of one Session.
type serverCheck struct {
	opt  *Options
	seen *raftIndexes
	// before is the content of seen at the Session's start. The Session's own reports do not count, because a
	// notification can be checked before the monitor's first answer.
	before map[string]int64
}

func newServerCheck(o *Options, seen *raftIndexes) serverCheck {
	seen.mu.Lock()
	defer seen.mu.Unlock()
	return serverCheck{opt: o, seen: seen, before: maps.Clone(seen.highest)}
}

// monitor fails if the server is unfit, and subscribes to the later changes of its state.
//
// It uses the method "monitor", whose notifications contain whole rows, so [serverCheck.check] needs no cache. It leaves
// out the large column "schema": a server without a schema is not connected either.
func (c serverCheck) monitor(ctx context.Context, conn *conn) error {
	const database = "_Server"
	request := map[string]ovsdb.MonitorRequest{"Database": {Columns: []string{"name", "model", "connected", "leader", "cid", "index"}}}
	var rows json.RawMessage
	err := conn.call(ctx, connectTimeout, ovsdb.MonitorRPC, ovsdb.NewMonitorArgs(database, database, request), &rows)
	if err != nil {
		return fmt.Errorf("monitor %s: %w", database, err)
	}
	return c.check(rows)
}

// check returns an error if table updates of _Server show that the server is unfit.
func (c serverCheck) check(updates json.RawMessage) error {
	var tables struct {
		Database map[string]struct {
			New struct {
				Name, Model       string
				Connected, Leader bool
				// Without a cluster, these two are empty sets.
				CID   json.RawMessage
				Index any
			}
		}
	}
	if err := json.Unmarshal(updates, &tables); err != nil {
		return fmt.Errorf("decode the server's state: %w", err)
	}
	for _, update := range tables.Database {
		row := update.New
		cluster := string(row.CID)
		index, _ := row.Index.(float64)
		switch {
		case row.Name != c.opt.Database, row.Model == "standalone":
		case !row.Connected:
			return errCutOff
		case row.Model != "clustered":
		case c.opt.LeaderOnly && !row.Leader:
			return errNotLeader
		case int64(index) < c.before[cluster]:
			return errStale
		default:
			c.seen.add(cluster, int64(index))
		}
	}
	return nil
}
