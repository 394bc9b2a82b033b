// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"picot.dev/picot/diag/ping"
)

const (
	pingFor   = 2 * time.Second        // how long doctor waits for a node to answer echo requests of one size
	pingEvery = 200 * time.Millisecond // the interval between echo requests to a node that has not answered yet

	pingData = "picot doctor"
	shortest = 40 + 8 + len(pingData) // the length of the shortest echo request: IPv6 header, echo header and data
)

var errSilent = fmt.Errorf("no answer within %v", pingFor)

// pingAll sends ICMPv6 echo requests to a SID of each node to which there is a route (RFC 9259 section 4.1).
// The requests carry the agent's firewall mark. The results are stored in paths, by node name.
//
// If a node answers a short request, pingAll tests the path's MTU with a long one. The callback "need"
// returns the size of the long request, or 0 to skip that test.
func pingAll(ctx context.Context, mark uint32, paths map[string]Path, need func(node string, w Path) int) {
	short := map[string]int{}
	for name, w := range paths {
		if w.Err == nil && w.Target.IsValid() {
			short[name] = shortest
		}
	}
	long := map[string]int{}
	for name, err := range pingNodes(ctx, mark, paths, short) {
		w := paths[name]
		w.Pinged, w.PingErr = true, err
		if err == nil {
			w.Size = need(name, w)
		}
		if w.Size > 0 {
			long[name] = w.Size
		}
		paths[name] = w
	}
	for name, err := range pingNodes(ctx, mark, paths, long) {
		w := paths[name]
		w.SizeErr = err
		paths[name] = w
	}
}

// pingNodes pings each node in sizes with packets of that many bytes. The result has an entry for
// each node: nil if the node answered, or else the reason why it did not.
func pingNodes(ctx context.Context, mark uint32, paths map[string]Path, sizes map[string]int) map[string]error {
	var names []string
	var targets []ping.Target
	for name, size := range sizes {
		names, targets = append(names, name), append(targets, ping.Target{Addr: paths[name].Target, Size: size})
	}
	results, err := ping.Run(ctx, ping.Options{
		Count: int(pingFor / pingEvery), Enough: 1, Interval: pingEvery, Pattern: []byte(pingData), Raw: true, Mark: mark,
	}, targets...)
	errs := map[string]error{}
	for i, r := range results {
		errs[names[i]] = nil
		if r.Answered == 0 {
			errs[names[i]] = cmp.Or(err, r.SendErr, errSilent)
		}
	}
	return errs
}
