// SPDX-License-Identifier: Apache-2.0

//go:build !vm

package testnet

// tunnelDevices is empty on a machine that outlives the test: see tunnels_vm.go.
var tunnelDevices []NodeDevice
