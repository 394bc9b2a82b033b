// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"slices"
	"testing"
	"time"
)

func TestOnlyPingsSentBesideTheStreamsCountAndLostOnesAreSlow(t *testing.T) {
	const output = `PING 10.0.1.13 (10.0.1.13) 56(84) bytes of data.
[100.000100] 64 bytes from 10.0.1.13: icmp_seq=1 ttl=64 time=0.100 ms
[102.002000] 64 bytes from 10.0.1.13: icmp_seq=3 ttl=64 time=2.00 ms
[105.500000] 64 bytes from 10.0.1.13: icmp_seq=6 ttl=64 time=500 ms
[106.000250] 64 bytes from 10.0.1.13: icmp_seq=7 ttl=64 time=0.250 ms
`
	for _, c := range []struct {
		name     string
		from, to int64 // the start and the end of the TCP streams, in milliseconds
		want     []float64
	}{
		{"before and after the streams", 101_500, 105_800, []float64{2000, lostPing, lostPing, 500_000}},
		{"the reply comes after the streams", 104_900, 105_100, []float64{500_000}},
		{"no request", 107_000, 108_000, nil},
	} {
		if got := roundTrips(output, time.UnixMilli(c.from), time.UnixMilli(c.to)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
