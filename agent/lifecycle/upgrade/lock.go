// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lockPins locks the node's pin directory until the returned file is closed, so that two agents never fight
// over the same devices. If another process has the lock, lockPins retries for the duration wait.
func lockPins(c *Config, wait time.Duration) (*os.File, error) {
	// Count the pauses instead of reading the clock, because the other agent cannot exit while the node stalls.
	const pause = 20 * time.Millisecond
	for left := wait; ; left -= pause {
		d, err := tryLock(c.PinDir())
		switch {
		case err == nil:
			return d, nil
		case errors.Is(err, errMoved):
		case errors.Is(err, fs.ErrNotExist):
			// "picot cleanup" has removed the pin directory, so create it again.
			if err := os.MkdirAll(c.PinDir(), 0o700); err != nil {
				return nil, fmt.Errorf("--bpffs: pin directory: %w", err)
			}
		case !errors.Is(err, unix.EWOULDBLOCK):
			return nil, fmt.Errorf("pin directory: %w", err)
		case left <= 0:
			return nil, fmt.Errorf("%w: it uses the pins in %s: stop it, or give another --node-name or --bpffs", ErrRuns, c.PinDir())
		}
		time.Sleep(pause)
	}
}

// errMoved means that the directory was replaced between opening and locking it.
var errMoved = errors.New("it was replaced meanwhile")

func tryLock(dir string) (*os.File, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(d.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), d.Close())
	}
	// Check that the locked directory is still the one at this path. "picot cleanup" may have removed it
	// after it was opened and before it was locked.
	locked, err := d.Stat()
	var named os.FileInfo
	if err == nil {
		named, err = os.Stat(dir)
	}
	if err == nil && !os.SameFile(locked, named) {
		err = errMoved
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}
