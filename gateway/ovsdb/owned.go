// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// picot recognises the rows that it inserted by the end of their UUID, which consists of these two constants:
// "picot" in hexadecimal ASCII, and a version number.
const (
	mark        = "7069636f74"
	markVersion = "01"
)

// BindingUUID returns the UUID that picot gives its row for an IP address on a logical port. OVSDB servers
// let the client choose a row's UUID since OVS 2.13. The UUID depends only on the arguments, so a new process
// finds its rows without scanning the table. The UUID begins with a hash, because servers and clients index
// rows by its first bits.
//
// The UUID is also picot's mark, because Static_MAC_Binding and MAC_Binding have no external_ids. "ovsdb-client
// restore" assigns new UUIDs, so package gateway also keeps a record of its static bindings. Test: TestLabKeepsRowsOfOthers.
func BindingUUID(port, ip string) string {
	h := sha256.Sum256([]byte(port + " " + ip))
	h[6], h[8] = h[6]&0x0f|0x80, h[8]&0x3f|0x80 // set the UUID's version field to 8 and its variant bits (RFC 9562)
	return fmt.Sprintf("%x-%x-%x-%x-%s%s", h[:4], h[4:6], h[6:8], h[8:10], mark, markVersion)
}

// Owned reports whether any version of picot inserted the row with this UUID.
func Owned(uuid string) bool {
	return len(uuid) == 36 && strings.HasPrefix(uuid[24:], mark)
}
