// SPDX-License-Identifier: Apache-2.0

package srv6_test

import (
	"fmt"
	"net/netip"

	"picot.dev/picot/fastpath/srv6"
)

// A SID consists of the locator of the destination node, the function, the network ID and the segment ID. The segment
// ID is the number of the sending endpoint on the sender's node.
func ExampleNewSID() {
	locator, err := srv6.LocatorFrom(netip.MustParsePrefix("2001:db8:0:2::/64"))
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(srv6.NewSID(locator, srv6.DefaultFunction, 100, 7))
	// Output: 2001:db8:0:2:d20:0:6400:7
}
