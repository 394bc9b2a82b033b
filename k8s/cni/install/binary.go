// SPDX-License-Identifier: Apache-2.0

package install

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/finding"
)

// copyPause is the time between two attempts to copy the plugin. On a full disk each attempt takes the last free
// space for a moment.
const copyPause = 10 * time.Second

// startTimeout is how long the plugin may take to print its versions.
const startTimeout = 10 * time.Second

// checkStarts returns an error unless the program binary answers CNI's command VERSION. The container runtime runs
// the plugin for every pod, so a plugin that cannot start would keep all pods of the node from starting.
func (n Node) checkStarts(ctx context.Context, binary string) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	path, err := filepath.Abs(binary) // exec would search PATH for a bare name
	if err != nil {
		return fmt.Errorf("find the CNI plugin: %w", err)
	}
	cmd := exec.CommandContext(ctx, path)
	cmd.Env = append(os.Environ(), "CNI_COMMAND=VERSION")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	var answer struct{ SupportedVersions []string }
	if err == nil && json.Unmarshal(out, &answer) == nil && len(answer.SupportedVersions) > 0 {
		return nil
	}
	why := "it prints no CNI versions"
	if err != nil {
		why = err.Error()
	}
	if line, _, _ := strings.Cut(stderr.String()+string(out), "\n"); line != "" {
		why += ": " + line
	}
	return n.fault(finding.CNINotInstalled,
		fmt.Sprintf("the CNI plugin %s does not start (%s), so the node's CNI files stay unchanged", binary, why),
		"roll back, or use another image of picot")
}

// lastCopy is the state of the installer's attempts to copy the plugin.
type lastCopy struct {
	file     os.FileInfo // the plugin as this process wrote it, or nil if it has written none
	label    string      // that file's SELinux label after the latest attempt to set it
	err      error       // why the latest attempt failed
	failedAt time.Time
}

func (n Node) plugin() string { return filepath.Join(n.BinDir, Binary) }

// repairBinary copies the plugin to the node, unless the file that this process wrote is still there. It also
// restores that file's SELinux label.
func (i *installer) repairBinary() error {
	if i.checkMount() != nil {
		return nil // checkBinary reports it
	}
	c := &i.copied
	if now, err := os.Stat(i.plugin()); err == nil && c.file != nil && unchanged(c.file, now) {
		i.repairLabel()
		return nil
	}
	if c.err != nil && time.Since(c.failedAt) < copyPause {
		return c.err
	}
	c.err = i.copyBinary(i.binary)
	if c.err != nil {
		c.failedAt = time.Now()
		return c.err
	}
	c.label = ""
	i.repairLabel()
	i.log("wrote " + i.plugin())
	c.file, c.err = os.Stat(i.plugin())
	return c.err
}

func unchanged(was, is os.FileInfo) bool {
	return is.Size() == was.Size() && is.Mode() == was.Mode() && is.ModTime().Equal(was.ModTime())
}

// checkBinary returns an error if the container runtime cannot execute the plugin.
func (n Node) checkBinary() error {
	if err := n.checkMount(); err != nil {
		return err
	}
	if info, err := os.Stat(n.plugin()); err != nil || info.Size() == 0 || info.Mode()&0o100 == 0 {
		return n.fault(finding.CNINotInstalled, "the CNI plugin "+n.plugin()+" is missing or cannot be executed", restartInstaller)
	}
	return nil
}

// checkMount returns an error if the kernel executes no file of the directory. The cluster's own plugins may still
// work there, as symbolic links.
func (n Node) checkMount() error {
	var mount unix.Statfs_t
	if unix.Statfs(n.BinDir, &mount) == nil && mount.Flags&unix.ST_NOEXEC != 0 {
		return n.fault(finding.CNINotInstalled, n.BinDir+" is mounted with noexec, so pods get no picot interface",
			"mount it with exec, and delete the node's pod of picot-agent")
	}
	return nil
}

// checkDeleted returns an error if one of the node's directories was deleted. A container keeps the deleted
// directory mounted, and sees its replacement only after a restart.
func (n Node) checkDeleted() error {
	for _, dir := range []string{n.BinDir, n.ConfDir} {
		var info unix.Stat_t
		if unix.Stat(dir, &info) == nil && info.Nlink == 0 {
			return fmt.Errorf("the node's directory %s was deleted: start this container again", dir)
		}
	}
	return nil
}

func (n Node) copyBinary(from string) error {
	source, err := os.Open(from)
	if err == nil {
		defer source.Close()
		err = replace(n.plugin(), 0o755, source)
	}
	if err != nil {
		return fmt.Errorf("install the CNI plugin: %w", err)
	}
	return nil
}
