// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/ovn-kubernetes/libovsdb/ovsdb"
)

var errNotLeader = errors.New("the server is not the leader of its cluster")

// monitorLeader fails if the server is a follower. It also subscribes to later changes of the server's role,
// which every server reports in its own database _Server. See ovsdb-server(5).
//
// It uses the method "monitor", whose notifications contain whole rows, so [checkLeader] needs no cache.
func (s *Session) monitorLeader(ctx context.Context) error {
	const database = "_Server"
	request := map[string]ovsdb.MonitorRequest{"Database": {Columns: []string{"name", "model", "leader"}}}
	var rows json.RawMessage
	err := s.conn.call(ctx, connectTimeout, ovsdb.MonitorRPC, ovsdb.NewMonitorArgs(database, database, request), &rows)
	if err != nil {
		return fmt.Errorf("monitor %s: %w", database, err)
	}
	return checkLeader(s.opt.Database, rows)
}

// checkLeader returns errNotLeader if table updates of _Server show that the given database is clustered and that
// the server does not lead it.
func checkLeader(database string, updates json.RawMessage) error {
	var tables struct {
		Database map[string]struct {
			New struct {
				Name, Model string
				Leader      bool
			}
		}
	}
	if err := json.Unmarshal(updates, &tables); err != nil {
		return fmt.Errorf("decode the server's role: %w", err)
	}
	for _, row := range tables.Database {
		if row.New.Name == database && row.New.Model == "clustered" && !row.New.Leader {
			return errNotLeader
		}
	}
	return nil
}
