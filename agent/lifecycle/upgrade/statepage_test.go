// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/optiontest"
)

// unixPair returns the two ends of a Unix socket connection.
func unixPair(t *testing.T) (a, b *net.UnixConn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var conns [2]*net.UnixConn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "pair")
		c, err := net.FileConn(f)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		conns[i] = c.(*net.UnixConn)
		t.Cleanup(func() { _ = c.Close() })
	}
	return conns[0], conns[1]
}

// A new agent waits for the old agent's state. The new agent gets the state if the old agent wrote it, even if the old
// agent has exited since. The new agent gets EOF if the old agent exited without writing. In all other cases the wait
// times out.
func TestStateIsAwaited(t *testing.T) {
	h := &fastpath.Offer{Config: optiontest.Override(fastpath.DefaultConfig(), fastpath.Config{Workers: 1, MaxPorts: 2})}
	for name, c := range map[string]struct {
		write, gone bool
		within      time.Duration
		want        error
	}{
		"written":                              {write: true, within: time.Minute},
		"written before the old agent exited":  {write: true, gone: true, within: time.Minute},
		"the old agent exited without writing": {gone: true, within: time.Minute, want: io.EOF},
		"nothing comes":                        {within: 10 * time.Millisecond, want: os.ErrDeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			page, err := newStatePage(h)
			if err != nil {
				t.Fatal(err)
			}
			newer, older := unixPair(t)
			go func() {
				if c.write {
					page.signal()
				}
				if c.gone {
					_ = older.Close()
				}
			}()
			if err := page.await(newer, c.within); !errors.Is(err, c.want) {
				t.Errorf("await returned %v, want %v", err, c.want)
			}
			if !page.take() || page.take() {
				t.Error("take must succeed exactly once")
			}
			if err := page.close(); err != nil {
				t.Error(err)
			}
		})
	}
}
