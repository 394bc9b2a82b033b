// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"picot.dev/picot/internal/finding"
)

// candidates returns a copy of n for each directory in the list n.BinDir. It returns at least one.
func (n Node) candidates() (list []Node) {
	for dir := range strings.SplitSeq(n.BinDir, ":") {
		n.BinDir = filepath.Clean(dir)
		list = append(list, n)
	}
	return list
}

// followRuntime sets i.BinDir to the directory in which the container runtime looks for plugins.
func (i *installer) followRuntime(ctx context.Context) error {
	dir, err := i.given.chooseDirectory(ctx, &i.runtime)
	if dir != "" && dir != i.BinDir {
		i.BinDir = dir
		i.copied = lastCopy{}
	}
	if !i.chain {
		return nil // Multus also looks in a directory of its own, and no configuration names picot for all pods
	}
	return err
}

// chooseDirectory returns the directory of the list n.BinDir that the container runtime uses. It returns an error
// if there is none, or if the runtime does not use n.ConfDir. picot must know that before it writes its
// configuration: if containerd does not find a plugin that the configuration names, no pod on the node can start
// or end.
func (n Node) chooseDirectory(ctx context.Context, runtime *containerd) (string, error) {
	dirs, err := runtime.directories(ctx)
	if dirs != nil {
		return n.compareDirectories(dirs)
	}
	for _, c := range n.candidates() {
		if _, chained := installedIn(c.BinDir); chained {
			return c.BinDir, nil // only the runtime's own answer justifies the removal of an installation
		}
	}
	if err != nil {
		return "", n.fault(finding.CNIDirectoryUnknown,
			fmt.Sprintf("containerd does not say where it looks for CNI plugins: %v", err),
			"check that containerd runs, and listens at "+n.Containerd)
	}
	return n.findPrimaryPlugin()
}

func (n Node) compareDirectories(dirs *runtimeDirs) (string, error) {
	// containerd runs the first plugin that it finds, so its order decides.
	first := slices.IndexFunc(dirs.Bin, func(dir string) bool {
		return slices.ContainsFunc(n.candidates(), func(c Node) bool { return c.BinDir == filepath.Clean(dir) })
	})
	if first < 0 {
		// The remedy keeps the present directories, because other nodes may use them.
		return "", n.fault(finding.CNIDirectoryWrong,
			fmt.Sprintf("containerd looks for CNI plugins in %s, not in %s, so pods get no picot interface", dirs.Bin[0], n.BinDir),
			fmt.Sprintf("set the chart's cni.binDir to %s:%s", n.BinDir, dirs.Bin[0]))
	}
	dir := filepath.Clean(dirs.Bin[first])
	if filepath.Clean(dirs.Conf) != filepath.Clean(n.ConfDir) {
		return dir, n.fault(finding.CNIDirectoryWrong,
			fmt.Sprintf("containerd looks for CNI configurations in %s, not in %s, so pods get no picot interface", dirs.Conf, n.ConfDir),
			"set the chart's cni.confDir to "+dirs.Conf)
	}
	return dir, nil
}

// findPrimaryPlugin chooses the directory for a runtime that cannot be asked: the first one that holds the
// cluster's own plugin.
func (n Node) findPrimaryPlugin() (string, error) {
	if _, err := n.desiredConfig(); err != nil {
		return "", err
	}
	path, primary := n.primaryPlugin()
	if primary == "" {
		return "", n.fault(finding.CNIPrimaryUnreadable, "the cluster's CNI configuration changed while picot read it", "wait for the next check")
	}
	for _, c := range n.candidates() {
		if hasPlugin(c.BinDir, primary) {
			return c.BinDir, nil
		}
	}
	return "", n.fault(finding.CNIDirectoryWrong,
		fmt.Sprintf("the CNI plugin %q of %s is not in %s, so the container runtime may not look there", primary, path, n.BinDir),
		"append a colon and that plugin's directory to the chart's cni.binDir, or remove that file if it is a leftover")
}

// primaryPlugin returns the cluster's own configuration and the file name of its first plugin, or empty strings.
func (n Node) primaryPlugin() (path, plugin string) {
	paths, _ := n.others() // desiredConfig reports the errors
	if len(paths) == 0 {
		return "", ""
	}
	c, err := readChain(paths[0])
	if err != nil || len(c.Plugins) == 0 {
		return "", ""
	}
	return paths[0], c.Plugins[0].Type
}

// withPlugin returns the first candidate that has picot's plugin, or else the first of all.
func (n Node) withPlugin() Node {
	list := n.candidates()
	return list[max(0, slices.IndexFunc(list, func(c Node) bool { return c.checkBinary() == nil }))]
}
