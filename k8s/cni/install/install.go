// SPDX-License-Identifier: Apache-2.0

// Package install maintains picot's CNI files on a node: the plugin's binary, and a CNI configuration that makes
// the container runtime call it (chain.go). The plugin then runs the plugins of the cluster's own configuration,
// which picot neither changes nor copies. docs/design/decisions.md gives the reasons.
//
// An entry for picot in the cluster's file would not last, because Calico, Cilium, flannel and k3s write that file again at
// each start. After a reboot, pods would start without their interfaces. A copy of the file with picot's entry fails too,
// because Istio remembers the name of the copy. If picot is uninstalled first, Istio later deletes its binary but leaves
// its entry in the original, and no pod starts.
//
// The installer replaces each file by a rename, so a container runtime never reads a partial file. It writes the
// configuration only if the runtime will find the binary (directories.go). [Node.Watch] restores the files while
// picot is installed.
package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/cni/netconf"
)

const (
	// Binary is the file name of the plugin in the directory of CNI binaries.
	Binary = netconf.Type
	// Config is the file name of picot's CNI configuration. The name sorts early, because container runtimes
	// use the first file in the directory. They read *.json, but service meshes and Multus do not, so those
	// programs still find and edit the cluster's own file.
	Config = "00-picot.json"
	// confLink is the name of a symbolic link next to the plugin's binary. It points to the directory of CNI
	// configurations, and exists only if picot is installed to run after the cluster's own plugin. The plugin
	// finds the directory through this link, because it cannot trust a path in its network configuration,
	// which a tenant may have written.
	confLink = ".picot-conf-dir"
	// formerConfLink is the name of that link once picot's configuration is removed. The runtime may still call
	// the plugin with that configuration, as CRI-O does when an older pod ends.
	formerConfLink = ".picot-former-conf-dir"

	// pollEvery is the interval between checks of the CNI files after a failure, or without [Node.Changes].
	// It is short, because a pod that starts before picot's configuration is written gets no picot interface.
	pollEvery = 200 * time.Millisecond
)

// Node says where a node's CNI files belong. A container must mount the directories at the paths that they
// have on the node. Nodes differ, so BinDir may be a list with colons, like PATH. The plugin is then installed
// only in the directory that this node's runtime uses.
type Node struct {
	Name       string // Name is the node's name in findings.
	BinDir     string // BinDir is the directory of CNI binaries, such as /opt/cni/bin.
	ConfDir    string // ConfDir is the directory of CNI configurations, such as /etc/cni/net.d.
	Containerd string // Containerd is the path of containerd's socket, which need not exist.
	Report     string // Report is the file for the findings of [Node.Watch], or empty.

	// Changes tells [Node.Watch] when to check the files; see [Node.Notify]. If it is nil, Watch polls them.
	Changes <-chan struct{}
}

// installer holds the state between two attempts to install a node's files.
type installer struct {
	Node         // its BinDir is the one directory that the runtime uses
	given   Node // its BinDir is the whole list
	binary  string
	chain   bool
	runtime containerd
	copied  lastCopy
	contest contest
	log     func(string)
}

func (n Node) installer(binary string, chain bool, log func(string)) *installer {
	return &installer{Node: n.withPlugin(), given: n, binary: binary, chain: chain, runtime: containerd{socket: n.Containerd}, log: log}
}

// Install copies the plugin's binary to the node. If chain is true, it also writes the CNI configuration that
// runs picot after the cluster's own plugin. Otherwise it removes such a configuration of an earlier
// installation. It changes nothing if the plugin does not start.
func (n Node) Install(binary string, chain bool) error {
	if err := n.checkStarts(context.Background(), binary); err != nil {
		return err
	}
	return n.installer(binary, chain, func(string) {}).repair(context.Background())
}

// Watch installs the CNI files and repairs them until ctx ends, and then leaves them in place. Only one
// process changes a node's files at a time, so during an upgrade the new process only checks them until the
// old one ends. Watch keeps its findings in n.Report, and calls log for each change and each new finding.
func (n Node) Watch(ctx context.Context, binary string, chain bool, log func(string)) error {
	i := n.installer(binary, chain, log)
	logged, written := "", ""
	report := func(outcome error) {
		text := fmt.Sprint(outcome)
		if outcome != nil && text != logged {
			log(text)
		}
		logged = text
		r := i.reportOf(outcome)
		if fmt.Sprint(r) != written && n.writeReport(r) == nil {
			written = fmt.Sprint(r)
		}
	}
	// Try the plugin while the old pod still holds the lock, so that the finding stops a rollout.
	for {
		err := n.checkStarts(ctx, binary)
		if err == nil {
			break
		}
		report(err)
		if !retry.Sleep(ctx, copyPause) {
			return nil
		}
	}
	lock, err := n.lock(ctx, log, func() { report(i.check(ctx)) })
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	defer lock.Close()
	for {
		deleted := i.checkDeleted()
		outcome := i.repair(ctx)
		report(outcome)
		if deleted != nil {
			return deleted
		}
		if !n.awaitCheck(ctx, outcome != nil) {
			return nil
		}
	}
}

// repair writes the files that are missing or out of date.
func (i *installer) repair(ctx context.Context) (err error) {
	if err := i.followRuntime(ctx); err != nil {
		return errors.Join(err, i.withdraw())
	}
	err = i.repairBinary()
	if unusable := i.checkBinary(); unusable != nil {
		// picot's binary is missing, so remove picot's CNI configuration too. A configuration that names
		// a missing plugin would keep all pods from starting.
		i.contest = contest{}
		_, failed := i.removeConfig()
		return errors.Join(cmp.Or(err, unusable), failed)
	}
	change, failed := i.configure()
	if change != "" {
		i.log(change)
	}
	return errors.Join(err, failed)
}

// withdraw removes an installation from directories that the runtime no longer uses. It leaves the files of
// an installation with other directories alone, because those may be the right ones.
func (i *installer) withdraw() error {
	if installed, _ := installedIn(i.BinDir); installed.ConfDir != filepath.Clean(i.ConfDir) && i.copied.file == nil {
		return nil
	}
	i.copied = lastCopy{}
	i.contest = contest{}
	if change, err := i.removeConfig(); err != nil {
		return err
	} else if change != "" {
		i.log(change)
	}
	return i.retireLink()
}

// check is like repair, but changes nothing.
func (i *installer) check(ctx context.Context) error {
	if err := i.followRuntime(ctx); err != nil {
		return err
	}
	return i.checkFiles()
}

// Check returns an error if the container runtime would not run the plugin. That is the finding in the report
// of [Node.Watch]. Without a report, Check inspects the files itself.
func (n Node) Check() error {
	r, err := ReadReport(n.Report)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return n.withPlugin().checkFiles()
	case !r.Findings.Ready():
		return r.Findings[0]
	default:
		return err
	}
}

// checkFiles returns an error if the plugin is missing, or if picot is installed to run after the cluster's
// own plugin but its configuration does not say so.
func (n Node) checkFiles() error {
	installed, chained := installedIn(n.BinDir)
	if err := n.checkBinary(); err != nil || !chained {
		return err
	}
	n.ConfDir = installed.ConfDir
	want, err := n.desiredConfig()
	if err == nil && want != nil && !n.hasConfig(want) {
		return n.fault(finding.CNINotInstalled, n.config()+" is missing or out of date", restartInstaller)
	}
	return err
}

// restartInstaller is the remedy if another process should have written a file.
const restartInstaller = "delete the node's oldest pod of picot-agent, or run picot cni install"

// RemoveUnusableConfig removes picot's CNI configuration if picot cannot run the cluster's own, or need not. It
// returns a description of the change, if any. The plugin calls it, so that other pods keep starting when no
// installer runs. The argument binDir is the directory of the plugin's binary.
func RemoveUnusableConfig(binDir string) (change string) {
	n, chained := installedIn(binDir)
	if !chained {
		return ""
	}
	// Without the cluster's configuration no pod starts anyway. The primary plugin may be about to write it after
	// a reboot, and pods would then start without picot.
	want, err := n.desiredConfig()
	if want == nil && !hasCode(err, finding.CNIPrimaryMissing) {
		change, _ = n.removeConfig() // Node.Watch and Check report the errors
	}
	return change
}

func (n Node) config() string     { return filepath.Join(n.ConfDir, Config) }
func (n Node) yielded() string    { return n.config() + yieldedSuffix }
func (n Node) link() string       { return filepath.Join(n.BinDir, confLink) }
func (n Node) formerLink() string { return filepath.Join(n.BinDir, formerConfLink) }

// retireLink records that picot's configuration is no longer meant to exist.
func (n Node) retireLink() error {
	if _, chained := installedIn(n.BinDir); !chained {
		return nil
	}
	return os.Rename(n.link(), n.formerLink())
}

func installedIn(binDir string) (n Node, chained bool) {
	n.BinDir = binDir
	n.ConfDir, _ = os.Readlink(n.link())
	return n, n.ConfDir != ""
}

// lock waits until no other process maintains the node's CNI files, and locks their first directory. Close the
// returned file to release the lock. lock calls waiting after each attempt that fails.
func (n Node) lock(ctx context.Context, report func(string), waiting func()) (*os.File, error) {
	dir, err := os.Open(n.candidates()[0].BinDir)
	if err != nil {
		return nil, fmt.Errorf("open the directory of CNI plugins: %w", err)
	}
	for first := true; ; first = false {
		err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return dir, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", dir.Name(), err), dir.Close())
		}
		if first {
			report("waiting for the pod of picot-agent that maintains the CNI files of this node to end")
		}
		waiting()
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), dir.Close())
		case <-time.After(pollEvery):
		}
	}
}

// configure writes the CNI configuration that runs picot after the cluster's own plugin, and the symbolic
// link to its directory. If i.chain is false, it removes both.
func (i *installer) configure() (change string, err error) {
	if !i.chain {
		change, err = i.removeConfig()
		return change, cmp.Or(err, i.retireLink(), i.checkMultus())
	}
	dir, err := filepath.Abs(i.ConfDir)
	if now, _ := os.Readlink(i.link()); err == nil && now != dir {
		err = errors.Join(remove(i.link()), os.Symlink(dir, i.link()))
	}
	if err != nil {
		// Without the link, the plugin cannot find the cluster's own configuration.
		change, failed := i.removeConfig()
		return change, errors.Join(fmt.Errorf("record the directory of CNI configurations: %w", err), failed)
	}
	return i.syncWithBackoff()
}

func (n Node) removeConfig() (change string, err error) {
	err = removeAll(func(line string) { change = line }, n.config())
	if err != nil {
		return change, fmt.Errorf("remove the CNI configuration: %w", err)
	}
	return change, nil
}

// remove removes a file if it exists.
func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// replace writes a file so that neither a container runtime nor a power failure finds it incomplete.
func replace(path string, mode os.FileMode, content io.Reader) error {
	return atomicfile.Copy(path, content, atomicfile.Options{Mode: mode, Sync: true})
}
