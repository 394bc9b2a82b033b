// SPDX-License-Identifier: Apache-2.0

// Package bridge installs the desired flows on one OVS bridge.
//
// A [Driver] reads the bridge's flows, recognises picot's flows by their cookie, and installs the difference
// as one atomic bundle. It never changes or removes the flows of another program, even one with the same
// match and priority as a desired flow. [Driver.Watch] monitors the flow table and restores, within
// milliseconds, the flows that another program removed.
//
// A Driver is safe for concurrent use; Apply and the repairs of Watch never overlap. It saves no state,
// because a new process finds picot's flows by their cookie.
//
// The Driver speaks OpenFlow itself. With ovs-ofctl the gateway would need an image of its own, and a new process for
// each change. ovn-kubernetes may remove picot's flows at any time, and the node floods until picot has restored them.
// Starting a process would make that time many times longer.
package bridge
