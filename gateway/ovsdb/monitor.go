// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/ovn-kubernetes/libovsdb/cache"
	"github.com/ovn-kubernetes/libovsdb/model"
	"github.com/ovn-kubernetes/libovsdb/ovsdb"
)

// newCache returns an empty cache for the Session's database. It fails if the server does not have the database,
// or if its schema does not fit the models.
func (s *Session) newCache(ctx context.Context) (*cache.TableCache, error) {
	database := s.opt.Database
	var databases []string
	if err := s.conn.call(ctx, connectTimeout, "list_dbs", []any{}, &databases); err != nil {
		return nil, fmt.Errorf("list the databases: %w", err)
	}
	if !slices.Contains(databases, database) {
		return nil, fmt.Errorf("database %s not found", database)
	}
	var schema ovsdb.DatabaseSchema
	if err := s.conn.call(ctx, connectTimeout, "get_schema", ovsdb.NewGetSchemaArgs(database), &schema); err != nil {
		return nil, fmt.Errorf("read the schema: %w", err)
	}
	clientModel, err := model.NewClientDBModel(database, models(database))
	if err != nil {
		return nil, err
	}
	dbModel, mismatches := model.NewDatabaseModel(schema, clientModel)
	if len(mismatches) > 0 {
		return nil, fmt.Errorf("check the schema: %w", joinErrors(mismatches))
	}
	return cache.NewTableCache(dbModel, nil, nil)
}

// monitor subscribes to the selected rows with the method monitor_cond of ovsdb-server(7), and returns once the
// cache holds the initial rows.
func (s *Session) monitor(ctx context.Context, tables []Table) error {
	database := s.opt.Database
	types := models(database)
	requests := map[string]ovsdb.MonitorRequest{}
	for _, t := range tables {
		row, ok := types[t.Name]
		if !ok {
			return fmt.Errorf("no model for table %s", t.Name)
		}
		requests[t.Name] = ovsdb.MonitorRequest{Columns: columns(row), Where: t.Where, Select: ovsdb.NewDefaultMonitorSelect()}
	}
	var initial ovsdb.TableUpdates2
	err := s.conn.call(ctx, s.opt.SyncTimeout, ovsdb.ConditionalMonitorRPC, ovsdb.NewMonitorArgs(database, database, requests), &initial)
	if err != nil {
		return err
	}
	// Storing a large table takes seconds. The lock is not held, so that the connection still answers the
	// server's probes.
	if err := s.cache.Populate2(initial); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, updates := range s.early {
		if err := s.cache.Populate2(updates); err != nil {
			return err
		}
	}
	s.early = nil
	s.synced = true
	return nil
}

// update applies a notification of the monitor to the cache, or queues it until the cache holds the initial rows.
func (s *Session) update(notification json.RawMessage) error {
	var updates ovsdb.TableUpdates2
	if err := json.Unmarshal(notification, &updates); err != nil {
		return fmt.Errorf("decode an update: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.synced {
		s.early = append(s.early, updates)
		return nil
	}
	if err := s.cache.Populate2(updates); err != nil {
		return fmt.Errorf("update the cache: %w", err)
	}
	return nil
}
