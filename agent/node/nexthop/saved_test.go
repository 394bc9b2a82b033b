// SPDX-License-Identifier: Apache-2.0

package nexthop

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/internal/testkit"
)

func TestSavedTicketBelongsToOneNetworkAddressAndMAC(t *testing.T) {
	saved := savedKey("red", &nextHop{address: hopAddress(1), mac: hopMAC(1)})
	for name, other := range map[string]string{
		"Network": savedKey("blue", &nextHop{address: hopAddress(1), mac: hopMAC(1)}),
		"address": savedKey("red", &nextHop{address: hopAddress(2), mac: hopMAC(1)}),
		"MAC":     savedKey("red", &nextHop{address: hopAddress(1), mac: hopMAC(2)}),
	} {
		if other == saved {
			t.Errorf("a next hop with another %s gets the ticket", name)
		}
	}
}

func TestFailedSaveIsRepeatedWithoutAFurtherChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newHopSite(t).nodes[1]
		path := QueuePath(n.config.RunDir)
		testkit.Must(t, os.RemoveAll(path), os.Mkdir(path, 0o700))
		n.saved = map[string]place{"an earlier next hop": {}}
		n.save()
		testkit.Must(t, os.Remove(path))
		n.save()
		time.Sleep(time.Minute)
		synctest.Wait()
		_, err := os.ReadFile(path)
		testkit.Must(t, err)
	})
}
