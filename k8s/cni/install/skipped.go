// SPDX-License-Identifier: Apache-2.0

package install

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"picot.dev/picot/internal/finding"
)

// CRI-O skips a configuration that names a missing plugin, and uses the next one. picot's file would prevent that.
//
// The installer may not see all directories of the runtime, so it cannot know that a plugin is missing. picot's
// plugin gets them with each call. So the plugin removes picot's file, and the installer then reports the cause
// instead of restoring the file.

// missingPlugins returns the cluster's own configuration, and those of its plugins that are in none of the
// directories, which are a list like PATH. It returns no plugins if the runtime has no other configuration.
func (n Node) missingPlugins(dirs string) (path string, missing []string) {
	paths, _ := n.others() // desiredConfig reports the errors
	if len(paths) < 2 {
		return "", nil
	}
	c, err := readChain(paths[0])
	if err != nil {
		return "", nil
	}
	for _, p := range c.Plugins {
		if !slices.ContainsFunc(filepath.SplitList(dirs), func(dir string) bool { return hasPlugin(dir, p.Type) }) {
			missing = append(missing, p.Type)
		}
	}
	return paths[0], missing
}

// hasPlugin also accepts a symbolic link to a file that this container does not see.
func hasPlugin(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

// checkRemovedByPlugin returns an error if picot's configuration is gone since the installer wrote it, and the
// cluster's own names a missing plugin.
func (i *installer) checkRemovedByPlugin() error {
	if _, err := os.Lstat(i.config()); err == nil || i.contest.written == nil {
		return nil
	}
	path, missing := i.missingPlugins(i.given.BinDir)
	if missing == nil {
		return nil
	}
	return i.fault(finding.CNIPrimaryUnsupported,
		fmt.Sprintf("%s names CNI plugins that are not in %s (%s), so new pods get no picot interface", path, i.given.BinDir, strings.Join(missing, ", ")),
		"remove that file, or install its plugins; if this finding stays, delete the node's pod of picot-agent")
}
