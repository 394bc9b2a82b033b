// SPDX-License-Identifier: Apache-2.0

package request

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/savedtest"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestSavedMACsAndReservations(t *testing.T) {
	r := &cniapi.Request{ID: "id", Pod: cniapi.Pod{Namespace: "shop", Name: "db"}}
	veth := &cniapi.Attachment{Network: "red", Interface: "net1", Device: cniapi.DeviceName("id", "net1")}
	card := &cniapi.Attachment{Network: "red", Interface: "net2", Device: "eth7"}
	savedtest.Want(t, "names", map[string]string{
		"MAC":                    MACOf("cluster", "red", "shop", "db").String(),
		"spare MAC":              SpareMAC(r, veth),
		"reservation":            reservationName("vm", "db", r, veth),
		"reservation for a card": reservationName("vm", "db", r, card),
		"hashed reservation":     reservationName("vm", strings.Repeat("a", 250), r, veth),
	})
}
