// SPDX-License-Identifier: Apache-2.0

package drops

import (
	"testing"
	"time"
)

func TestALANIsReportedWhileItLosesHeartbeats(t *testing.T) {
	var l noisyLANs
	began := time.Now()
	for at := time.Duration(0); at < 10*time.Minute; at += dropsEvery {
		if at%time.Minute == 0 && at <= 5*time.Minute {
			l.add(began.Add(at), "red")
		}
		const end = 5*time.Minute + heartbeatsReportedFor
		if changed := l.expire(began.Add(at)); changed != (at == 0 || at == end) {
			t.Errorf("after %v: changed is %t", at, changed)
		}
		if got := l.findings(); (len(got) == 1) != (at < end) {
			t.Errorf("after %v: the findings are %q", at, got.Strings())
		}
	}
}
