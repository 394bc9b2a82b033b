// SPDX-License-Identifier: Apache-2.0

package request

import (
	"crypto/sha256"

	"picot.dev/picot/internal/packet"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// MACOf derives a locally administered MAC address from an endpoint's name, so that a recreated pod keeps its
// MAC address on any node. The cluster's ID keeps equal names apart if two clusters share a LAN.
func MACOf(cluster, network, namespace, name string) packet.MAC {
	sum := sha256.Sum256([]byte(cluster + "/" + network + "/" + namespace + "/" + name))
	mac := packet.MAC(sum[:6])
	mac[0] = mac[0]&^1 | 2
	return mac
}

// SpareMAC derives a MAC from the ID of a pod's sandbox, which no tenant can choose or predict. That ID differs
// between clusters by itself.
func SpareMAC(r *cniapi.Request, a *cniapi.Attachment) string {
	return MACOf("", a.Network, r.Pod.Namespace, r.ID+"/"+a.Interface).String()
}
