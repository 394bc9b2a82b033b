// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"

	"picot.dev/picot/test/lab"
)

// family is an IP address family of the pods. Tests use it to run the same checks for IPv4 and IPv6.
type family struct {
	name string // "v4" or "v6"
	of   func(*lab.Pod) netip.Addr
}

// families lists IPv4 and IPv6, for table-driven tests.
var families = []family{{"v4", (*lab.Pod).IP4}, {"v6", (*lab.Pod).IP6}}

// mark appends the family's name to a marker, so that a capture can distinguish IPv4 from IPv6 frames. The result
// must fit in the 16 bytes of a ping pattern.
func (f family) mark(marker string) string { return marker + f.name }

// inBoth calls do for IPv4 and IPv6 concurrently, and returns the errors, each with the name of its family.
func inBoth(do func(family) error) error {
	errs := make([]error, len(families))
	var group sync.WaitGroup
	for i, f := range families {
		group.Go(func() {
			if err := do(f); err != nil {
				errs[i] = fmt.Errorf("%s: %w", f.name, err)
			}
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

// pingBoth pings a pod over IPv4 and IPv6 at once, with the same arguments. The error lists the families in which the
// pod does not answer.
func pingBoth(ctx context.Context, from, to *lab.Pod, args ...string) error {
	return inBoth(func(f family) error {
		out, err := from.Run(ctx, "ping", append(append([]string{"-q"}, args...), f.of(to).String())...)
		if err != nil {
			return fmt.Errorf("%s to %s: %w: %s", from.Name, to.Name, err, out)
		}
		return nil
	})
}
