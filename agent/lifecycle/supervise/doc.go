// SPDX-License-Identifier: Apache-2.0

// Package supervise keeps an agent or an OVN gateway running in its pod. It restarts one that crashed, and an
// agent that hangs. It keeps a replaced agent idle in case its successor dies, and answers the kubelet's probes.
//
// The functions start or replace the running program, so only the commands "picot agent" and "picot-gateway"
// may call them. [Probe] runs in another process of the same container.
package supervise
