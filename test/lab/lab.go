// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk"
)

// Options configure a lab.
type Options struct {
	Picot    string    // the path of the picot binary
	Log      io.Writer // if set, Log receives one line for each node and agent that the lab starts
	Underlay Underlay
	Families Families
	// Transport is the --transport of all agents. If it is empty, the agents get no flag, and use their default, udp.
	Transport model.Transport
	// Discover leaves out the agents' --uplink and the SRv6Nodes' spec.nextHop, so that the agents have to
	// find both from the nodes' addresses. With an API server, the agents also use the default locator pool.
	Discover bool
	// AFPacket sets spec.portDriver to AFPacket in each Network that [Lab.AddNetwork] writes.
	AFPacket bool
	// PlainVeths sets [PodOptions.PlainVeth] for all pods.
	PlainVeths bool
	// PatientPods calls [Pod.WaitLongerForNeighbours] for all pods.
	PatientPods bool
	// PreviousBuild, if set, is the path of an older picot; see [AgentOptions].
	PreviousBuild string
	// API, if set, stores the lab's objects in place of manifest files, and the agents watch that
	// server. Close does not delete the objects.
	API APIServer
}

// Lab is one cluster of network namespaces.
type Lab struct {
	picot    string
	dir      string
	tag      string
	log      io.Writer
	options  Options
	underlay *Host
	api      APIServer       // the API server that stores the lab's objects; nil if the lab uses manifest files
	relays   sync.WaitGroup  // the goroutines that relay the nodes' connections to the API server
	life     context.Context // Close cancels this context, which kills the commands that run in the lab
	end      context.CancelFunc

	nodes   []*Node
	pods    []*Pod
	hosts   []*Host // the lab's network namespaces: the underlay, the nodes and the pods
	mounted bool

	replicas atomic.Int32 // counts the nodes that asked to start the controller
}

// New creates a lab without nodes, and needs root. When ctx ends, the commands that run in the lab are
// killed. The caller must call Close even then.
func New(ctx context.Context, o Options) (l *Lab, err error) {
	if os.Geteuid() != 0 {
		return nil, ErrNotRoot
	}
	if err := sweep(ctx); err != nil {
		return nil, fmt.Errorf("remove leftovers of earlier labs: %w", err)
	}
	l = &Lab{
		picot: o.Picot, tag: fmt.Sprintf("%s-%d-%d", prefix, os.Getpid(), rand.Uint32N(1e6)),
		log: o.Log, api: o.API, options: o,
	}
	l.dir = filepath.Join(os.TempDir(), l.tag)
	l.life, l.end = context.WithCancel(ctx)
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
			l = nil
		}
	}()
	for _, d := range []string{l.Manifests(), l.BPFFS()} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return l, fmt.Errorf("lab directory: %w", err)
		}
	}
	// Use the lab's name prefix as the mount's source field, so that Found can find the lab's directory in
	// /proc/self/mounts.
	if err := unix.Mount(l.tag, l.BPFFS(), "bpf", 0, ""); err != nil {
		return l, fmt.Errorf("mount bpffs on %s: %w", l.BPFFS(), err)
	}
	l.mounted = true
	return l, l.makeUnderlay()
}

// ErrNotRoot is the error of New in a process that does not run as root.
var ErrNotRoot = errors.New("needs root: it makes network namespaces, devices and mounts")

// Picot returns the path of the program that runs the agents.
func (l *Lab) Picot() string { return l.picot }

// Tag returns the prefix of the names of the lab's namespaces, such as picot-lab-1234-56.
func (l *Lab) Tag() string { return l.tag }

// Dir returns the directory that holds the manifests, the agents' run directories and logs, and the bpffs.
func (l *Lab) Dir() string { return l.dir }

// StateDir returns the directory that holds the private keys of all nodes.
func (l *Lab) StateDir() string { return filepath.Join(l.dir, "state") }

// BPFFS returns the mount point of the bpffs in which the agents pin their programs.
func (l *Lab) BPFFS() string { return filepath.Join(l.dir, "bpf") }

// Transport returns the transport with which the lab's agents start.
func (l *Lab) Transport() model.Transport { return cmp.Or(l.options.Transport, model.UDP) }

// MTU returns the MTU of the lab's Networks and pods, unless a test chooses another. It is picot's default with the UDP
// transport. With native SRv6 it is the largest that fits an underlay of 1500.
func (l *Lab) MTU() int {
	if l.Transport() == model.Native {
		return 1500 - model.SRv6Overhead
	}
	return model.DefaultMTU
}

// AFPacket reports whether the lab's pods have the port driver af_packet by default. They stand for the CNI plugin's pods,
// which get that driver if the kernel cannot hand over AF_XDP sockets. The agent knows those by their devices' names, so
// the lab's Networks ask for the driver there.
func (l *Lab) AFPacket() bool { return l.options.AFPacket || !xsk.CanHandOver() }

// Nodes returns the lab's nodes in the order in which they were added.
func (l *Lab) Nodes() []*Node { return l.nodes }

// Pods returns the lab's pods in the order in which they were added.
func (l *Lab) Pods() []*Pod { return l.pods }

func (l *Lab) logf(format string, args ...any) {
	if l.log != nil {
		fmt.Fprintf(l.log, format+"\n", args...)
	}
}

// Underlay returns the router or bridge between the nodes.
func (l *Lab) Underlay() *Host { return l.underlay }

// UnderlayNetns returns the path of the network namespace between the nodes.
func (l *Lab) UnderlayNetns() string { return l.underlay.Netns() }

const closeTimeout = 2 * time.Minute

// Close stops the agents and all other processes in the lab's namespaces, and then removes the namespaces,
// the bpffs mount and the directory. The error names everything that could not be removed, and each process
// that has logged a data race.
func (l *Lab) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	l.end()
	var errs []error
	for _, n := range l.nodes {
		if n.Running() {
			// An agent's exit status does not matter when the lab is removed.
			_ = n.Stop(ctx)
		}
	}
	for _, n := range l.Controllers() {
		errs = append(errs, n.Controller.Kill())
	}
	errs = append(errs, dataRaces(l.dir))
	l.relays.Wait()
	errs = append(errs, destroy(ctx, l.hosts...))
	l.hosts = nil
	if l.mounted {
		if err := unix.Unmount(l.BPFFS(), unix.MNT_DETACH); err != nil {
			errs = append(errs, fmt.Errorf("unmount %s: %w", l.BPFFS(), err))
		} else {
			l.mounted = false
		}
	}
	if !l.mounted {
		errs = append(errs, os.RemoveAll(l.dir))
	}
	return errors.Join(errs...)
}

// Keep leaves the lab and its agents running after this process exits. The caller must not call Close
// afterwards. To remove such a lab later, call [Leftover.Remove].
func (l *Lab) Keep() error {
	return os.WriteFile(filepath.Join(l.dir, keptFile), nil, 0o644)
}
