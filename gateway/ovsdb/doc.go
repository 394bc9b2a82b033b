// SPDX-License-Identifier: Apache-2.0

// Package ovsdb keeps a synchronised cache of an OVSDB database: Open_vSwitch, OVN_Northbound or
// OVN_Southbound.
//
// A [DB] has at most one [Session], which is one connection with one monitor. A Session never reconnects.
// When the connection fails, the DB discards the cache and opens a new Session with a new ID, so the cache
// cannot miss a deletion. A reconciler that sees a new ID must resync completely. A change of the monitored
// rows also starts a new Session. A DB leaves a server that has lost its Raft cluster, and never returns to older data
// of the same cluster.
//
// Callers must use events only to wake up, and then read the cache: libovsdb drops events when more than
// 65,536 are pending.
//
// A DB is safe for concurrent use. The rows that a Session returns are shared and must not be modified. Every
// transaction has a deadline, and the result of each operation is checked. If the outcome of a transaction is
// unknown, after a timeout or a broken connection, the Session ends.
//
// The models are written by hand and have only the columns that picot reads. A test compares them with the
// schemas of a real OVN.
//
// The package uses the wire types and the cache of libovsdb, but not its client. In v0.9.1, that client panics in
// a goroutine of its own if the server closes the connection just as Connect ends. It also blocks without a
// deadline while the server does not read, and with WithLeaderOnly it leaks a goroutine for each connection.
package ovsdb
