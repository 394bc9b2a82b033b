// SPDX-License-Identifier: Apache-2.0

// Package ovsdb keeps a synchronised cache of an OVSDB database: Open_vSwitch, OVN_Northbound or
// OVN_Southbound.
//
// A [DB] has at most one [Session], which is one connection with one monitor. A Session never reconnects.
// When the connection fails, the DB discards the cache and opens a new Session with a new ID, so the cache
// cannot miss a deletion. A reconciler that sees a new ID must resync completely. A change of the monitored
// rows also starts a new Session, because libovsdb v0.8.1 has no monitor_cond_change and cannot cancel a
// monitor safely.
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
// libovsdb v0.8.1 can reconnect, but then misses deleted rows, reports to be connected while it is not, and may panic.
// Earlier versions are unusable, because they deadlock in their inactivity check.
package ovsdb
