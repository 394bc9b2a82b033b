// SPDX-License-Identifier: Apache-2.0

package install

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"picot.dev/picot/internal/atomicfile"
)

// Multus and service meshes build their configuration from the first one in the directory, which may be picot's.
// They copy its plugins or refer to its file. No pod could start if picot then removed that plugin or file.

// findConfig returns the path of a CNI configuration of another program that matches the pattern, or "".
func (n Node) findConfig(pattern string) string {
	wanted := regexp.MustCompile(pattern)
	entries, _ := os.ReadDir(n.ConfDir) // a missing directory has no configuration
	for _, e := range entries {
		if !isConfiguration(e) || e.Name() == Config {
			continue
		}
		path := filepath.Join(n.ConfDir, e.Name())
		if text, err := os.ReadFile(path); err == nil && wanted.Match(text) {
			return path
		}
	}
	return ""
}

// dependent returns the path of a CNI configuration that refers to the file of picot's configuration, or "".
func (n Node) dependent() string { return n.findConfig(regexp.QuoteMeta(Config)) }

// unchain removes picot's configuration. If another configuration refers to that file, it only removes picot from
// the file's plugins.
func (n Node) unchain() (change string, err error) {
	c, err := readChain(n.config())
	if err != nil {
		return n.removeConfig()
	}
	user := n.dependent()
	if user == "" {
		return n.removeConfig()
	}
	if current, _ := n.desiredChain(); current != nil { // the other configuration is reported as an error
		c = current
	}
	c.plugins = slices.DeleteFunc(c.plugins, isPicot)
	if c.matchesFile(n.config()) {
		return "", nil
	}
	if err := c.write(n.config()); err != nil {
		return "", err
	}
	return "kept " + n.config() + " without picot, because " + user + " refers to it: delete it, and restart the program that wrote the other file", nil
}

// stillCalled returns why the container runtime may call the plugin without picot's configuration, or "".
func (n Node) stillCalled() string {
	if user := n.findConfig(`"type"\s*:\s*"` + Binary + `"`); user != "" {
		return user + " names it: delete it once no configuration does"
	}
	if _, err := os.Stat(n.CRIO); err == nil {
		// CRI-O ends a pod with the configuration that the pod started with.
		return "CRI-O calls it when an older pod ends: delete it after the node's next drain"
	}
	return ""
}

// leftovers returns the files of interrupted writes, and the copies of picot's configuration that another program
// has renamed. Renaming such a copy back would stop all pods once the plugin is gone.
func (n Node) leftovers() []string {
	paths := slices.Concat(atomicfile.Incomplete(n.plugin()), atomicfile.Incomplete(n.config()))
	entries, _ := os.ReadDir(n.ConfDir) // a missing directory has no such files
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), Config+".") {
			paths = append(paths, filepath.Join(n.ConfDir, e.Name()))
		}
	}
	return paths
}
