// SPDX-License-Identifier: Apache-2.0

// Package events records Kubernetes Events, which kubectl describe shows with their object.
//
// Events are best effort. A Recorder drops them before Run, when there are too many, and when the API server
// is unreachable for long. It uses client-go's recorder, which counts identical Events, and allows each object a
// burst of 25 warnings and 25 normal Events, and then one of each in five minutes. All Events of a node also share
// one rate limit. Each namespace has its own queue, and the queues take turns within that limit. Beyond 64
// namespaces, several share a queue.
//
// Tenants read Events, so a message must name no workload or policy of another namespace than its object's.
//
// A Recorder is safe for concurrent use and never blocks.
package events
