// SPDX-License-Identifier: Apache-2.0

// Package lab builds small picot clusters on one machine, for "picot-lab demo" and for end-to-end tests. Nodes
// and pods are network namespaces, and agents are real processes of the picot binary. The objects come from
// manifest files or from an API server. Benchmarks use only [Agent].
//
//	pod netns ── veth ── node netns ── up0 veth ── underlay netns ── up0 veth ── node netns ── veth ── pod netns
//	 eth0        (host end down:                    router with static routes,
//	              the agent brings it up)           or one bridge
//
// [Options] choose the underlay, its address families and the transport between the nodes.
//
// The lab stands in for the software around picot: it creates pods and endpoints as the kubelet and a CNI
// plugin would, and adds routes to the locators as a routing daemon would.
//
// The names of a lab's namespaces, bpffs mount and directory contain the process ID, so that several labs can
// run at once. [New] removes the labs of processes that have exited. [Lab.Close] removes everything, and may
// be called at any time and more than once.
//
// Only one goroutine may add or delete nodes and pods, or close the lab. Any goroutine may run commands,
// request an agent's status and write manifest files.
package lab
