// SPDX-License-Identifier: Apache-2.0

// Package events records Kubernetes Events, which kubectl describe shows with their object.
//
// Events are best effort. A Recorder drops them before Run, when there are too many, and when the API server
// is unreachable for long. client-go's correlator counts identical Events, aggregates similar ones after ten,
// and allows each object a burst of 25 and then one in five minutes. All Events of a node also share one rate
// limit.
//
// A Recorder is safe for concurrent use and never blocks.
package events
