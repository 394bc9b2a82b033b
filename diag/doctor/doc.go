// SPDX-License-Identifier: Apache-2.0

// Package doctor checks the host of an agent: kernel, rights, CPUs, devices, and the programs, ports and routing
// tables of other software. It implements "picot doctor".
//
// [Read] collects [Facts]. [Evaluate] turns them into findings, and does no I/O.
//
// Doctor has no copy of a rule of the agent. If an agent runs, doctor prints its findings, and adds none about a
// device that the agent already reports. Otherwise it calls those rules of the agent that need no running process
// (preview.go). Only a running agent chooses uplinks, and checks paths and MTUs. Before a change to native
// SRv6, doctor asks the running agent which faults the change would cause (preview_native.go).
//
// Doctor does not change the node. It tests kernel features in temporary network and mount namespaces, which
// disappear together with their devices, programs, pins and routes. Outside these namespaces it only reads,
// with two exceptions: it creates and removes a file in the run directory, and briefly binds an AF_XDP socket
// to queues that no agent uses.
//
// Any goroutine may call Read and Evaluate. Read inspects the network namespace of the calling thread, so
// lock the goroutine to its thread if that namespace differs from the process's.
//
// Doctor tries features because kernel versions and options do not show reliably whether they work. For example, it
// attaches the agent's XDP programs to a veth pair, and sends a frame. It has no rules of its own for the agent's
// faults, because a copy would give other advice than the agent.
package doctor
