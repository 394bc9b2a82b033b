// SPDX-License-Identifier: Apache-2.0

package api

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

const (
	// MaxName is the maximum length of a Kubernetes object's name.
	MaxName = 253
	// keptOfPod is the number of characters that an endpoint's name keeps of a pod name that is too long.
	keptOfPod = MaxName - 40
)

// EndpointName returns the name of the NetworkEndpoint for a pod's interface: <pod>.<interface>. A part that
// is too long, or not valid in an object's name, is shortened or replaced with a hash.
func EndpointName(pod, ifname string) string {
	ifname = labelOf(ifname)
	if len(pod)+1+len(ifname) > MaxName {
		pod = pod[:keptOfPod] + "-" + ShortHash(pod)
	}
	return pod + "." + ifname
}

// labelOf returns the name of an interface, or a hash of it if it is not a DNS label.
func labelOf(ifname string) string {
	if networkName.MatchString(ifname) {
		return ifname
	}
	return "if-" + ShortHash(ifname)
}

// PodOf returns the first part of an endpoint's name, or "" if the name has no dot. That part is the pod's name,
// unless it was shortened. If it may have been, use [IsEndpointOf] to find the pod.
func PodOf(endpoint string) (pod string, mayBeShortened bool) {
	pod = endpoint[:max(strings.LastIndexByte(endpoint, '.'), 0)]
	return pod, len(pod) == keptOfPod+1+len(ShortHash(""))
}

// IsEndpointOf reports whether an endpoint is named after a pod.
func IsEndpointOf(endpoint, pod string) bool {
	return endpoint == EndpointName(pod, endpoint[strings.LastIndexByte(endpoint, '.')+1:])
}

// These are the first parts of the names of reservations for a VirtualMachine and a VirtualMachineInstance.
const (
	ReservedForVM  = "vm"
	ReservedForVMI = "vmi"
)

// VMOf returns the name of the VM that has a reservation in a network, or "" if the reservation is not a VM's. Such a
// reservation is named <kind>.<VM>.<network>, or <kind>.<VM>.<network>.<interface>.
func VMOf(reservation, network string) string {
	kind, rest, _ := strings.Cut(reservation, ".")
	if kind != ReservedForVM && kind != ReservedForVMI {
		return ""
	}
	return rest[:max(strings.LastIndex(rest+".", "."+network+"."), 0)]
}

// ShortHash returns 16 hexadecimal digits that stand for a text in a name.
func ShortHash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:8])
}
