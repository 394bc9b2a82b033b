// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"picot.dev/picot/internal/model"
)

// The holders of external ports have a small file of their own, which the agent writes at each change. They are
// no part of the checkpoint, because an agent also learns them from other nodes.

// savedHolder is the holder of an external port that this node follows.
type savedHolder struct {
	NetworkID uint32
	model.Holder
}

// HoldersPath returns the path of the file of holders in a run directory.
func HoldersPath(dir string) string { return filepath.Join(dir, "external-ports.json") }

// loadHolders returns the saved holders by the name of their network. The map is never nil, and is empty if the
// file is missing or invalid.
func loadHolders(dir string) (map[string]savedHolder, error) {
	var holders map[string]savedHolder
	b, err := os.ReadFile(HoldersPath(dir))
	if err == nil {
		err = json.Unmarshal(b, &holders)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return map[string]savedHolder{}, fmt.Errorf("read %s: %w", HoldersPath(dir), err)
	}
	if holders == nil {
		holders = map[string]savedHolder{}
	}
	return holders, nil
}

// saveHolders atomically replaces the saved holders.
func saveHolders(dir string, holders map[string]savedHolder) error {
	b, err := json.Marshal(holders)
	if err != nil {
		return err
	}
	// This name does not match checkpoint.TempPattern, because a write of the checkpoint removes all files that do.
	next := HoldersPath(dir) + ".new"
	if err = os.WriteFile(next, b, 0o600); err == nil {
		err = os.Rename(next, HoldersPath(dir))
	}
	if err != nil {
		return fmt.Errorf("save the holders of external ports: %w", errors.Join(err, os.RemoveAll(next)))
	}
	return nil
}
