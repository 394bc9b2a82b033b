// SPDX-License-Identifier: Apache-2.0

// Package nat runs the routers of the Networks that have spec.nat (docs/guides/router.md). For each of them it keeps a
// ReplicaSet and a PodDisruptionBudget in the namespace picot-nat, and writes the condition NATReady.
//
//	Nodes, Service ranges ──────────────────► ConfigMap cluster-addresses (addresses.go)
//	Networks (network.go) ─┐                ┌► ReplicaSets and PodDisruptionBudgets (plan.go, objects.go, budget.go)
//	the namespace's objects ┴► one state ───┴► conditions (condition.go)
//
// No agent depends on this package: k8s/resolve turns spec.nat into default routes in memory, and trusts the routers'
// namespace in that Network.
//
// One goroutine passes over all these Networks after each change (term.go, pass.go), because they share one quota. A
// pass takes at most one step for each Network, so a tenant who keeps editing its Network cannot starve the others.
//
// A ReplicaSet applies a new template only to new pods, so an upgrade of picot restarts no router. If the routers need
// new settings, picot-nat scales their ReplicaSet to zero, waits until the pods are gone, and scales it up again. So the
// Network keeps its place in the quota, the new pods find their addresses free, and edits cannot pile up pods.
package nat
