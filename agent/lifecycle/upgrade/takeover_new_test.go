// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/xsk"
)

func TestOnlyALastingFailureNeedsAColdStart(t *testing.T) {
	for _, x := range []struct {
		err  error
		want bool
	}{
		{&refusal{offer{Refused: "takeover format"}}, true},
		{errors.Join(errIncompatible, fastpath.ErrTakeover, unix.EBUSY), true},
		{errNoHandover, true},
		{xsk.ErrMemoryGeometry, true},
		{fastpath.ErrTakeover, true},
		{errors.Join(fastpath.ErrTakeover, unix.EBUSY), false},
		{errors.Join(fastpath.ErrTakeover, unix.ENOMEM), false},
		{os.ErrDeadlineExceeded, false},
		{io.EOF, false},
		{unix.EPIPE, false},
		{ErrOldEnded, false},
	} {
		if got := needsColdStart(fmt.Errorf("take over: %w", x.err)); got != x.want {
			t.Errorf("%v needs a cold start: %t, want %t", x.err, got, x.want)
		}
	}
}
