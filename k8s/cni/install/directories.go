// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"picot.dev/picot/internal/finding"
)

// checkDirectories returns an error unless the container runtime uses the node's directories. picot must know
// that before it writes its configuration: if containerd does not find a plugin that the configuration names,
// no pod on the node can start or end.
func (n Node) checkDirectories(ctx context.Context, runtime *containerd) error {
	dirs, err := runtime.directories(ctx)
	_, chained := installedIn(n.BinDir)
	switch {
	case dirs != nil:
		return n.compareDirectories(dirs)
	case chained:
		return nil // only the runtime's own answer justifies the removal of an installation
	case err != nil:
		return n.fault(finding.CNIDirectoryUnknown,
			fmt.Sprintf("containerd does not say where it looks for CNI plugins: %v", err),
			"check that containerd runs, and that root owns "+n.Containerd)
	}
	return n.findPrimaryPlugin()
}

func (n Node) compareDirectories(dirs *runtimeDirs) error {
	if !slices.ContainsFunc(dirs.Bin, func(dir string) bool { return filepath.Clean(dir) == filepath.Clean(n.BinDir) }) {
		return n.fault(finding.CNIDirectoryWrong,
			fmt.Sprintf("containerd looks for CNI plugins in %s, not in %s, so pods get no picot interface", dirs.Bin[0], n.BinDir),
			useDirectory("cni.binDir", n.BinDir, dirs.Bin[0]))
	}
	if filepath.Clean(dirs.Conf) != filepath.Clean(n.ConfDir) {
		return n.fault(finding.CNIDirectoryWrong,
			fmt.Sprintf("containerd looks for CNI configurations in %s, not in %s, so pods get no picot interface", dirs.Conf, n.ConfDir),
			useDirectory("cni.confDir", n.ConfDir, dirs.Conf))
	}
	return nil
}

// findPrimaryPlugin checks the directory of a runtime that cannot be asked. The directory must hold the
// cluster's own plugin.
func (n Node) findPrimaryPlugin() error {
	c, err := n.desiredChain()
	if c == nil {
		return err
	}
	primary := pluginType(c.plugins[0])
	// The plugin may be a symbolic link to a file that this container does not see.
	if _, err := os.Lstat(filepath.Join(n.BinDir, primary)); err != nil {
		return n.fault(finding.CNIDirectoryWrong,
			fmt.Sprintf("the cluster's CNI plugin %q is not in %s, so the container runtime may not look there", primary, n.BinDir),
			useDirectory("cni.binDir", n.BinDir, "that plugin's directory"))
	}
	return nil
}

func useDirectory(value, wrong, right string) string {
	return fmt.Sprintf("set the chart's %s to %s, or replace each %s in install.yaml and uninstall.yaml with it", value, right, wrong)
}
