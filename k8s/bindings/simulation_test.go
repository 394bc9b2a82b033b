// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	cniapi "picot.dev/picot/k8s/cni/api"
)

var seeds = flag.Int("seeds", testkit.Size(1, 20), "the number of seeds for each scenario of the simulation")

// scenario describes how the VMs of a simulation are managed.
type scenario struct {
	// kubeVirt gives each endpoint a pod and a reservation. Otherwise an administrator writes the endpoints.
	kubeVirt bool
	// permanent gives each VM an endpoint on every node. Otherwise each migration creates one and deletes one.
	permanent bool
	// native means native SRv6, on which the nodes send no notices.
	native bool
	// restores adds restores of etcd to the faults. It needs permanent endpoints.
	restores bool
	// lastCounts lets status.moves reach its maximum.
	lastCounts bool
}

// Several VMs migrate and restart at random for two minutes. Meanwhile agents restart, lose notices, and lose the API server.
// Some time after the last fault, all objects and tables must place each VM where its guest runs.
//
// A seed determines the choices of the VMs and the faults, but not the order in which the agents' goroutines run.
func TestMACEndsWhereItsGuestRuns(t *testing.T) {
	for name, s := range map[string]scenario{
		"KubeVirt":                 {kubeVirt: true},
		"KubeVirt on native SRv6":  {kubeVirt: true, native: true},
		"the last counts":          {kubeVirt: true, lastCounts: true},
		"no pods":                  {},
		"permanent":                {permanent: true},
		"permanent on native SRv6": {permanent: true, native: true},
		"permanent with restores":  {permanent: true, restores: true},
	} {
		for seed := range *seeds {
			t.Run(fmt.Sprintf("%s/%d", name, seed), func(t *testing.T) {
				if name != "KubeVirt" {
					testkit.SkipInCore(t, "a second of CPU time")
				}
				apisim.Test(t, func(t *testing.T) { simulate(newCluster(t, s), seed) })
			})
		}
	}
}

func simulate(c *cluster, seed int) {
	var vms []*simulatedVM
	for number := range testkit.Size[byte](3, 5) {
		vm := &simulatedVM{cluster: c, number: number + 1, dice: newDice(seed, int(number))}
		vm.install()
		vms = append(vms, vm)
	}
	ctx, silence := context.WithCancel(c.t.Context())
	until := time.Now().Add(2 * time.Minute)
	var actors, guests sync.WaitGroup
	for _, vm := range vms {
		actors.Go(func() { vm.live(until) })
		guests.Go(func() { vm.talk(ctx) })
	}
	for i := range 2 {
		actors.Go(func() { c.causeFaults(newDice(seed, 100+i), until) })
	}
	actors.Wait()

	time.Sleep(75 * time.Second) // longer than the backoff of any watch or write
	for _, vm := range vms {
		vm.report("after the faults", vm.checkTraffic())
	}
	silence()
	guests.Wait()
	time.Sleep(6 * time.Minute) // all notices end
	for _, vm := range vms {
		vm.report("at the end", errors.Join(vm.checkTraffic(), vm.checkObjects()))
	}
	for _, e := range apisim.All[*v1alpha1.NetworkEndpoint](c.Server) {
		if e.DeletionTimestamp != nil {
			c.t.Errorf("the deleted endpoint %s keeps its finalizer", e.Name)
		}
	}
}

// simulatedVM plays a hypervisor and its guest.
type simulatedVM struct {
	*cluster
	number byte
	dice   dice
	// instance counts the restarts that change the instance ID, and serial counts the endpoints.
	instance, serial int
	// guest is the endpoint at which the guest runs.
	guest atomic.Pointer[v1alpha1.NetworkEndpoint]
	// byNode holds the permanent endpoints.
	byNode map[string]*v1alpha1.NetworkEndpoint
	// sources waits for the sources of earlier migrations to end.
	sources sync.WaitGroup
}

// install boots the VM for the first time, and prepares its scenario.
func (vm *simulatedVM) install() {
	vm.boot()
	if vm.lastCounts {
		entry := vm.entry().DeepCopy()
		entry.Status.Moves = math.MaxInt32 - 3
		vm.Put(entry)
	}
	if !vm.permanent {
		return
	}
	first := vm.guest.Load()
	vm.byNode = map[string]*v1alpha1.NetworkEndpoint{first.Spec.NodeName: first}
	for _, n := range vm.nodes {
		if vm.byNode[n.name] == nil {
			vm.byNode[n.name] = vm.startEndpoint(n.name, v1alpha1.ReasonStandby)
		}
	}
}

func (vm *simulatedVM) boot() {
	for {
		if e := vm.startEndpoint(vm.dice.node(vm.cluster).name, reasonProgrammed); e != nil {
			vm.guest.Store(e)
			return
		}
	}
}

// live migrates and restarts the VM until the given time.
func (vm *simulatedVM) live(until time.Time) {
	defer vm.sources.Wait()
	for time.Now().Before(until) {
		vm.dice.sleepUpTo(20 * time.Second)
		from := vm.guest.Load()
		switch node := vm.dice.node(vm.cluster).name; {
		case vm.permanent:
			vm.resumeAt(vm.byNode[node])
		case node != from.Spec.NodeName:
			vm.migrate(from, node)
		default:
			vm.endEndpoint(from)
			vm.sources.Wait()
			vm.instance += vm.dice.IntN(2)
			vm.boot()
		}
	}
}

// migrate starts a migration with a new endpoint. One in ten is cancelled, and one in ten fails after the switch-over.
func (vm *simulatedVM) migrate(from *v1alpha1.NetworkEndpoint, node string) {
	target := vm.startEndpoint(node, v1alpha1.ReasonStandby, reasonProgrammed)
	if target == nil {
		return
	}
	vm.dice.sleepUpTo(8 * time.Second) // the hypervisor copies the memory
	switch vm.dice.IntN(20) {
	case 0, 1:
		vm.endEndpoint(target)
	case 2:
		vm.resumeAt(target)
		vm.endEndpoint(target)
		vm.resumeAt(from)
	case 3:
		vm.resumeAt(target)
		vm.endEndpoint(target)
		vm.record(vm, "the guest returns to %s without an announcement", from.Name)
		vm.guest.Store(from)
	default:
		vm.resumeAt(target)
		linger := time.Duration(vm.dice.Int64N(int64(12 * time.Second)))
		vm.sources.Go(func() {
			time.Sleep(linger)
			vm.endEndpoint(from)
		})
	}
}

// startEndpoint creates an endpoint, and waits until its condition Ready has one of the reasons. After two minutes it
// gives up, and returns nil.
func (vm *simulatedVM) startEndpoint(node string, reasons ...string) *v1alpha1.NetworkEndpoint {
	vm.serial++
	e := pod(fmt.Sprintf("vm%d-%d-%s", vm.number, vm.serial, node), vm.number, vm.address())
	e.Spec.NodeName = node
	e.Spec.InstanceID = fmt.Sprintf("vm%d-%d", vm.number, vm.instance)
	if vm.kubeVirt {
		e.Labels = map[string]string{cniapi.Label: e.Name}
		e.Spec.Reservation = fmt.Sprintf("vm.vm%d.red", vm.number)
	}
	vm.Put(e.DeepCopy())
	const poll = 100 * time.Millisecond
	for range 2 * time.Minute / poll {
		if reason := vm.reasonOf(e); slices.Contains(reasons, reason) {
			vm.record(vm, "%s is %s", e.Name, reason)
			return e
		}
		time.Sleep(poll)
	}
	vm.endEndpoint(e)
	return nil
}

func (vm *simulatedVM) endEndpoint(e *v1alpha1.NetworkEndpoint) {
	vm.record(vm, "%s ends", e.Name)
	vm.closedPorts.Store(e.Name, true)
	if a := vm.agentOf(e); a != nil {
		a.static.PortClosed(keyOf(e))
	}
	vm.Delete(e)
}

// resumeAt moves the guest, which announces itself five times as under QEMU.
func (vm *simulatedVM) resumeAt(e *v1alpha1.NetworkEndpoint) {
	vm.record(vm, "the guest resumes at %s", e.Name)
	vm.guest.Store(e)
	for _, pause := range []time.Duration{0, 50, 150, 250, 350} {
		time.Sleep(pause * time.Millisecond)
		vm.sendFrame(e, true)
	}
}

// talk sends an ordinary frame every second, until ctx ends.
func (vm *simulatedVM) talk(ctx context.Context) {
	for ctx.Err() == nil {
		vm.sendFrame(vm.guest.Load(), false)
		time.Sleep(time.Second)
	}
}

func (vm *simulatedVM) address() v1alpha1.IPAddress {
	return v1alpha1.IPAddress(fmt.Sprint("10.0.0.", vm.number))
}

// reasonOf returns the stored reason of an endpoint's condition Ready, or "".
func (vm *simulatedVM) reasonOf(e *v1alpha1.NetworkEndpoint) string {
	for _, stored := range apisim.All[*v1alpha1.NetworkEndpoint](vm.Server) {
		if c := meta.FindStatusCondition(stored.Status.Conditions, v1alpha1.ConditionReady); c != nil && stored.Name == e.Name {
			return c.Reason
		}
	}
	return ""
}

// entry returns the stored FDBEntry of the VM's MAC, or nil.
func (vm *simulatedVM) entry() *v1alpha1.FDBEntry {
	for _, f := range apisim.All[*v1alpha1.FDBEntry](vm.Server) {
		if string(f.Spec.MAC) == mac(vm.number).String() {
			return f
		}
	}
	return nil
}

// forwardingEntry returns the entry by which a node forwards to the VM, or nil.
func (vm *simulatedVM) forwardingEntry(n *simulatedNode) *model.Binding {
	a := n.agent.Load()
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.fdb[model.MACKey("red", mac(vm.number))]
}

// checkTraffic returns an error unless all nodes send the VM's frames to the node of its guest.
func (vm *simulatedVM) checkTraffic() error {
	for _, n := range vm.nodes {
		if b := vm.forwardingEntry(n); b == nil || b.Node != vm.guest.Load().Spec.NodeName {
			return fmt.Errorf("%s has the entry %+v", n.name, b)
		}
	}
	return nil
}

// checkObjects returns an error unless the guest's endpoint is ready and owns the VM's bindings, and all tables rest on them.
func (vm *simulatedVM) checkObjects() error {
	guest := vm.guest.Load()
	if reason := vm.reasonOf(guest); reason != reasonProgrammed {
		return fmt.Errorf("its endpoint is %s", reason)
	}
	entry := vm.entry()
	if entry == nil || entry.Status.Endpoint.Name != guest.Name {
		return fmt.Errorf("the FDBEntry is %+v", entry)
	}
	hasNeighbor := slices.ContainsFunc(apisim.All[*v1alpha1.Neighbor](vm.Server), func(n *v1alpha1.Neighbor) bool {
		return n.Status.Endpoint.Name == guest.Name && n.Status.MAC != ""
	})
	if !hasNeighbor {
		return errors.New("its endpoint has no Neighbor")
	}
	for _, n := range vm.nodes {
		b := vm.forwardingEntry(n)
		if b == nil || b.Segment != uint32(entry.Status.Segment) {
			return fmt.Errorf("%s has the entry %+v, want the segment %d", n.name, b, entry.Status.Segment)
		}
		if b.Notice {
			return fmt.Errorf("on %s, its entry still rests on a notice", n.name)
		}
	}
	return nil
}

func (vm *simulatedVM) report(when string, err error) {
	if err != nil {
		vm.t.Errorf("%s, the guest runs at %s, but %v", when, vm.guest.Load().Name, err)
		vm.logHistory(vm)
	}
}
