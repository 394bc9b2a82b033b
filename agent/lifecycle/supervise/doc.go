// SPDX-License-Identifier: Apache-2.0

// Package supervise keeps an agent running in its pod. It restarts one that crashed or hangs. It keeps a replaced
// agent idle in case its successor dies, and answers the kubelet's probes and its preStop hook. It also holds copies of
// the agent's sockets, so that a crashed agent ends quickly.
//
// The functions start or replace the running program, so only the command "picot agent" may call them. [Probe]
// and [AwaitSuccessor] run in another process of the same container.
package supervise
