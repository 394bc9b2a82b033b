// SPDX-License-Identifier: Apache-2.0

// Package bench implements picot-bench, which compares picot with other forwarders, called peers, on this
// machine.
//
// Each benchmark creates unnamed network namespaces, which the kernel removes when the process exits for any
// reason. In a comparison the forwarders take turns in the order A B, B A, A B, and the result is the median
// of the ratios of these pairs. They take turns because rates on a virtual machine vary by half from minute to
// minute. Absolute rates are only informative, because they depend on the machine as much as on picot.
//
// A row fails only if its measurement is invalid, or shows a regression against a previous build (judge.go).
//
// The benchmarks in pods.go measure as a user does: with real agents, iperf3, ping and Redis, default
// settings, and no process bound to a CPU. Pods and forwarders have CPU cgroups, as on a node. Run removes
// them, also if its context ends. One traffic generator and one peer are this program itself: see [RunRole].
//
// Most benchmarks without pods use lanes. A lane is a frame source, one forwarder and a sink. The source,
// from package [picot.dev/picot/bench/gen], runs on one CPU, and the forwarder runs on another. The report
// notes how many of the frames that a forwarder sent did not arrive at the sink.
//
// Call [Run] from one goroutine at a time. Run locks threads and starts processes, and has ended all of them
// when it returns.
//
// A row belongs here only if it tells a user something that no other row does. The rows of iperf3 leave the kernel's
// offloads on: with the peers' offloads off, picot's TCP would look as fast as a bridge's, although a user gets much
// less. One peer is a minimal AF_XDP forwarder with picot's XDP program, rings and memory, but without tables, counters
// or epoll. Only this comparison shows the cost of picot's decisions.
//
// Where picot-bench generates the traffic itself, it joins the first pod's cgroup. In the benchmark "neighbours", ping
// shares its pod's cgroup too.
package bench
