// SPDX-License-Identifier: Apache-2.0

package atomicfile

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// RetryInterval is the time between two attempts of a [Saver] to update a file.
const RetryInterval = time.Second

// Saver keeps state files up to date for the next process. It updates a file before Save or Remove returns. If that
// fails, the Saver logs the error once, and retries in the background until it succeeds or the file is updated again.
//
// Use [Write] instead if the caller must not continue without the file. A Saver is safe for concurrent use.
type Saver struct {
	options Options
	log     *slog.Logger
	warning string

	mu     sync.Mutex
	failed map[string]func() error // the latest update of each file that is out of date, by path
	timer  *time.Timer             // nil unless a retry is scheduled
	closed bool
}

// NewSaver returns a Saver that logs failures with the message warning, which should state their consequence.
func NewSaver(o Options, log *slog.Logger, warning string) *Saver {
	return &Saver{options: o, log: log, warning: warning, failed: map[string]func() error{}}
}

// Save replaces the file at path with the JSON encoding of value, and creates its directory if necessary. It keeps
// no reference to value.
func (s *Saver) Save(path string, value any) {
	data, err := json.Marshal(value)
	if err != nil {
		s.log.Warn(s.warning, "file", path, "error", err)
		return
	}
	s.update(path, func() error {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		return Write(path, data, s.options)
	})
}

// Remove removes the file at path, if it exists.
func (s *Saver) Remove(path string) {
	s.update(path, func() error {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// Close retries the failed updates one last time. Call it before another process takes the files over. Later updates
// are attempted only once.
func (s *Saver) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retry()
	s.closed = true
	clear(s.failed)
}

func (s *Saver) update(path string, apply func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := apply()
	if err == nil {
		delete(s.failed, path)
		return
	}
	if s.failed[path] == nil {
		s.log.Warn(s.warning, "file", path, "error", err)
	}
	if !s.closed {
		s.failed[path] = apply
		s.schedule()
	}
}

// schedule starts the timer if a file is out of date. The caller must hold s.mu.
func (s *Saver) schedule() {
	if s.timer != nil || len(s.failed) == 0 {
		return
	}
	s.timer = time.AfterFunc(RetryInterval, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.timer = nil
		s.retry()
		s.schedule()
	})
}

// retry repeats the failed updates. The caller must hold s.mu.
func (s *Saver) retry() {
	for path, apply := range s.failed {
		if apply() == nil {
			delete(s.failed, path)
		}
	}
}
