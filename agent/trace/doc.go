// SPDX-License-Identifier: Apache-2.0

// Package trace explains what the data path would do with a frame. The decision comes from walk.TracePort and
// walk.TraceUplink, which run the workers' own code on a snapshot of the tables. This package parses the
// request (request.go), builds the frame (frame.go), runs the decision (run.go) and describes it (print.go).
//
// It sends nothing and changes nothing. Any goroutine may call it.
//
// A second implementation of the forwarding rules would sooner or later differ from the workers'
// (TestTraceAgreesWithTheWorkers). A trace cannot know whether a ring is full or a rate limit is used up at that
// moment.
package trace
