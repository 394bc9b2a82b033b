// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"net/netip"
	"testing"
	"time"

	"picot.dev/picot/gateway/mirror"
)

// Only the audit notices a deleted copy. OVN holds a follower's packets for 10 s while it waits for a binding.
func TestAuditComesBeforeOVNDropsWaitingPackets(t *testing.T) {
	if audit := DefaultConfig().Audit; audit > 5*time.Second {
		t.Errorf("the audit takes %v", audit)
	}
}

func TestAuditReadsEveryCopyInFewTransactions(t *testing.T) {
	ips := []netip.Addr{netip.MustParseAddr("172.18.0.1"), netip.MustParseAddr("fd00:18::1")}
	m := mirrorReconciler{wanted: []mirror.Wanted{{Followers: numbers(40, "a"), IPs: ips}, {Followers: numbers(3, "b")}, {Followers: numbers(30, "c"), IPs: ips[:1]}}}
	const copies = 40*2 + 30
	for range 2 {
		read := map[mirror.Key]bool{}
		for range copies/rowsPerRead + 1 {
			keys, _ := m.nextAudit()
			for _, k := range keys {
				read[k] = true
			}
		}
		if len(read) != copies {
			t.Errorf("read %d copies, want %d", len(read), copies)
		}
	}
}
