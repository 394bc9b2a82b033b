// SPDX-License-Identifier: Apache-2.0

//go:build vm

package testnet

// tunnelDevices are the kinds that only a test in test/lab/vm may create. The kernel loads their modules on demand, and
// each module then adds a device such as gre0 to every network namespace of the machine, for good.
var tunnelDevices = []NodeDevice{
	{"gre0x", "it has type", "link add DEV type gre local 192.0.2.1 remote 192.0.2.2"},
	{"gretap0x", "it has type", "link add DEV type gretap local 192.0.2.1 remote 192.0.2.2"},
	{"ip6gretap0x", "it has type", "link add DEV type ip6gretap local 2001:db8::1 remote 2001:db8::2"},
	{"ipip0x", "it has type", "link add DEV type ipip local 192.0.2.1 remote 192.0.2.2"},
	{"sit0x", "it has type", "link add DEV type sit local 192.0.2.1 remote 192.0.2.2"},
	{"ip6tnl0x", "it has type", "link add DEV type ip6tnl local 2001:db8::1 remote 2001:db8::2"},
	{"vti0x", "it has type", "link add DEV type vti local 192.0.2.1 remote 192.0.2.2"},
}
