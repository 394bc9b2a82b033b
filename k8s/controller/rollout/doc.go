// SPDX-License-Identifier: Apache-2.0

// Package rollout brings picot's agent onto a node without harming the node's workloads.
//
// An agent's pod has the highest priority, so the scheduler would preempt other pods to make room for it. The chart
// therefore creates it with a scheduling gate, which this package removes when the pod fits (gate.go, room.go). A
// PriorityClass that never preempts could not replace the gate: a waiting pod would take the room of a deleted agent,
// and leave the node's workloads without their networks. While an old pod ends, its room is reserved for its successor
// (successor.go). The pods of the OVN gateway have the gate too.
//
// A pod that starts on a new node before picot's CNI plugin is installed would run without its interfaces. So this
// package also taints a new node until the plugin is there (taint.go).
//
// No agent starts without this work. Therefore every replica of the controller does it, without the Lease, and it
// depends on none of picot's own objects. Each write has a precondition, so the replicas need not coordinate.
package rollout
