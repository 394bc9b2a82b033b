// SPDX-License-Identifier: Apache-2.0

// Package mirror decides which MAC_Binding rows to copy from the source router of a bridge to the other
// gateway routers of that bridge, the followers.
//
// The package does no I/O and takes the time as an argument. A [Mirror] caches the followers' rows, plans
// operations, and records their results. It keeps each row's UUID, because an update by port and address
// scans the table: with 50,000 rows the server manages 98 such updates per second, against tens of thousands
// by UUID. Only one goroutine may use a Mirror.
//
// A router updates an existing row when a neighbour announces a new MAC address, but it creates no row for an
// announcement. Only the source receives announcements, so a follower may have a row only while the source
// has one for the same address.
//
//	source row is new or has a new MAC    every follower gets it at once, by insert or update
//	source timestamp changes              followers get it when their own is a cooldown old
//	source row will soon expire           it is renewed if a follower uses its own row for the address
//	source has no row for an address      followers' rows are deleted, also those that they learned themselves
//	follower has a static binding         the follower gets no copy; a row that it learned is still corrected
//
// A copy gets the timestamp of the source's row, never the current time. OVN probes only rows with an old
// timestamp, so a newer one would hide a neighbour's new MAC address for longer. The current time would save about two
// thirds of the probes, but a pod's first contact with a changed neighbour could take more than twice as long. Test:
// TestCopyHasTheTimestampOfItsSource.
//
// The source's row is renewed, because deleting all rows at its expiry would interrupt a busy follower again and again.
// It is never restored from a copy: once it is gone, an announcement may have been missed. Test:
// TestLabAgingLosesNoAnnouncement.
package mirror
