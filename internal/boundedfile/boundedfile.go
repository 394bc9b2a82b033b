// SPDX-License-Identifier: Apache-2.0

// Package boundedfile reads a file that a user names, without loading a misplaced large file into memory.
package boundedfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// MiB is the unit of the limits.
const MiB = 1 << 20

// ErrTooLarge is wrapped by the error for a file that exceeds its limit.
var ErrTooLarge = errors.New("larger than the limit")

// Read is like [os.ReadFile], but refuses a file of more than limit bytes.
func Read(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(text)) > limit {
		return nil, &fs.PathError{Op: "read", Path: path, Err: fmt.Errorf("%w of %g MiB", ErrTooLarge, float64(limit)/MiB)}
	}
	return text, err
}
