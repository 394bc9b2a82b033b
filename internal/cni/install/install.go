// SPDX-License-Identifier: Apache-2.0

// Package install puts the CNI plugin picot on a node: the binary, and a network configuration that runs it after
// the cluster's own plugins. Each file is replaced by a rename, so a container runtime never reads half of one. One
// process at a time may call it.
package install

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// Binary is the plugin's name below the directory of CNI binaries.
	Binary = "picot"
	// Config is the name of the chained configuration: runtimes use the first one of their directory.
	Config = "00-picot.conflist"
)

// Node is where a container runtime has its CNI files.
type Node struct {
	BinDir  string // binaries, such as /opt/cni/bin
	ConfDir string // configurations, such as /etc/cni/net.d
}

// Install copies the plugin's binary to the node. With chain it also writes the configuration: the one that the
// runtime uses now, under its name, with picot as the last plugin. Without chain it removes the one that an earlier
// installation wrote.
func (n Node) Install(binary string, chain bool) error {
	if err := copyBinary(binary, filepath.Join(n.BinDir, Binary)); err != nil {
		return fmt.Errorf("install the CNI plugin: %w", err)
	}
	if !chain {
		if err := os.Remove(filepath.Join(n.ConfDir, Config)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove the CNI configuration: %w", err)
		}
		return nil
	}
	list, err := n.chained()
	if err != nil {
		return err
	}
	if err := replace(filepath.Join(n.ConfDir, Config), 0o644, func(f *os.File) error {
		_, err := f.Write(append(list, '\n'))
		return err
	}); err != nil {
		return fmt.Errorf("install the CNI configuration: %w", err)
	}
	return nil
}

// Uninstall removes the configuration, after which the runtime uses the cluster's own one again, then the binary. It
// returns what it removed.
func (n Node) Uninstall() (removed []string, err error) {
	for _, path := range []string{filepath.Join(n.ConfDir, Config), filepath.Join(n.BinDir, Binary)} {
		switch e := os.Remove(path); {
		case e == nil:
			removed = append(removed, path)
		case !errors.Is(e, os.ErrNotExist):
			err = errors.Join(err, e)
		}
	}
	return removed, err
}

// chained returns the node's configuration with picot as its last plugin.
func (n Node) chained() ([]byte, error) {
	path, err := n.primary()
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's CNI configuration: %w", err)
	}
	list, err := withPicot(text)
	if err != nil {
		return nil, fmt.Errorf("add picot to %s: %w", path, err)
	}
	return list, nil
}

// primary returns the configuration that the runtime would use without picot's.
func (n Node) primary() (string, error) {
	entries, err := os.ReadDir(n.ConfDir) // sorted by name, as runtimes do
	if err != nil {
		return "", fmt.Errorf("find the cluster's CNI configuration: %w", err)
	}
	for _, e := range entries {
		if e.Name() == Config || !slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name())) {
			continue
		}
		path := filepath.Join(n.ConfDir, e.Name())
		if e.Name() < Config {
			return "", fmt.Errorf("%s comes before %s, so runtimes would not run picot: rename it", path, Config)
		}
		return path, nil
	}
	return "", fmt.Errorf("no CNI configuration in %s: install the cluster's own CNI plugin first", n.ConfDir)
}

// withPicot returns a network configuration, or a list of them, as a list that ends with picot.
func withPicot(text []byte) ([]byte, error) {
	list := map[string]any{}
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, fmt.Errorf("decode it: %w", err)
	}
	plugins, isList := list["plugins"].([]any)
	if !isList {
		if kind, _ := list["type"].(string); kind == "" {
			return nil, errors.New("it has neither plugins nor a type: repair it")
		}
		plugins = []any{list}
		list = map[string]any{"cniVersion": list["cniVersion"], "name": list["name"]}
	}
	list["plugins"] = append(plugins, map[string]any{"type": Binary})
	return json.MarshalIndent(list, "", "  ")
}

func copyBinary(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	return replace(to, 0o755, func(f *os.File) error {
		_, err := io.Copy(f, source)
		return err
	})
}

// replace writes a file next to path and renames it to path when it is complete. Its temporary name has no extension
// that a runtime would read.
func replace(path string, mode os.FileMode, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+strings.ReplaceAll(filepath.Base(path), ".", "-")+"-")
	if err != nil {
		return err
	}
	err = errors.Join(write(f), f.Chmod(mode), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
