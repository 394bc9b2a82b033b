// SPDX-License-Identifier: Apache-2.0

package e2escale

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const (
	framePort = 4000
	// frameTimeout is how long a test frame may take before the test continues without it.
	frameTimeout = 10 * time.Second
)

// fleetPod is a pod that sends and receives test frames.
type fleetPod struct {
	*kubelab.Member
	mac       string
	addresses []netip.Addr
	socket    *net.UDPConn
}

// testFrames records the fleet's test frames. Each is a UDP datagram with a number of its own, and is sent once.
type testFrames struct {
	mu      sync.Mutex
	sent    int
	pending map[uint64]testFrame // the frames that have not arrived, by number
	strays  int                  // the number of frames that arrived twice, or at the wrong pod
}

type testFrame struct {
	from, to *fleetPod
	address  netip.Addr
}

// newPod starts a pod through the CNI plugin, with addresses that picot allocates.
func (f *fleet) newPod(n *lab.Node) *fleetPod {
	f.stopIfInterrupted()
	f.created++
	r := f.Runtime(n)
	m := &kubelab.Member{Runtime: r, List: r.Config("1.1.0", `"network": "red"`), Sandbox: r.NewSandbox(fmt.Sprint("pod", f.created), "")}
	result, err := m.Add(m.List, m.Sandbox)
	testkit.Must(f.T, err)
	f.SetRunning(m.PodName)
	p := &fleetPod{Member: m, mac: result.Interfaces[1].Mac}
	for _, address := range kubelab.AddressesOf(result) {
		p.addresses = append(p.addresses, netip.MustParsePrefix(address).Addr())
	}
	if len(p.addresses) != 2 {
		f.T.Fatalf("%s has the addresses %v, want one of each family", p.PodName, p.addresses)
	}
	// The pod asks only once for a neighbour's MAC, because a second request would hide the loss of the first.
	for _, family := range []string{"ipv4", "ipv6"} {
		p.Sysctl(f.T, "net."+family+".neigh.net1.mcast_solicit", "1")
		p.Sysctl(f.T, "net."+family+".neigh.net1.retrans_time_ms", fmt.Sprint(frameTimeout.Milliseconds()))
	}
	testkit.Must(f.T, p.Do(p.listen))
	f.T.Cleanup(func() { _ = p.socket.Close() })
	go f.frames.receive(p)
	return p
}

// listen opens the pod's socket. Its buffer is large, because the test may have to wait for a CPU.
func (p *fleetPod) listen() (err error) {
	p.socket, err = net.ListenUDP("udp", &net.UDPAddr{Port: framePort})
	if err != nil {
		return err
	}
	raw, err := p.socket.SyscallConn()
	if err != nil {
		return err
	}
	var refused error
	err = raw.Control(func(fd uintptr) { refused = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20) })
	return errors.Join(err, refused)
}

// send sends one frame to each address of a pod.
func (all *testFrames) send(from, to *fleetPod) {
	for _, address := range to.addresses {
		all.mu.Lock()
		all.sent++
		number := uint64(all.sent)
		all.pending[number] = testFrame{from, to, address}
		all.mu.Unlock()
		// A frame that the pod's kernel refuses counts as lost.
		_, _ = from.socket.WriteToUDPAddrPort(binary.BigEndian.AppendUint64(nil, number), netip.AddrPortFrom(address, framePort))
	}
}

// receive records the frames that reach a pod, until its socket is closed.
func (all *testFrames) receive(p *fleetPod) {
	var payload [8]byte
	for {
		if _, err := p.socket.Read(payload[:]); err != nil {
			return
		}
		number := binary.BigEndian.Uint64(payload[:])
		all.mu.Lock()
		if all.pending[number].to == p {
			delete(all.pending, number)
		} else {
			all.strays++
		}
		all.mu.Unlock()
	}
}

func (all *testFrames) missing() int {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.pending)
}

// waitForFrames waits until all frames have arrived, and reports whether they did within frameTimeout.
func (f *fleet) waitForFrames() bool {
	for end := time.Now().Add(frameTimeout); f.frames.missing() > 0; f.pause(time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

// countFrames calls send, adds its frames to the latest step, and fails the test if one is lost.
func (f *fleet) countFrames(send func()) {
	all := &f.frames
	before := all.sent
	send()
	f.waitForFrames()
	all.mu.Lock()
	defer all.mu.Unlock()
	step := f.steps[len(f.steps)-1]
	step.sent += all.sent - before
	step.lost += len(all.pending)
	lost := counts{}
	for _, x := range all.pending {
		lost[fmt.Sprintf("from %s to %s at %s", x.from.Node.Name, x.to.Node.Name, x.address)]++
	}
	if len(lost) > 0 {
		f.T.Errorf("%s: %d of %d frames were lost: %s", step.name, len(all.pending), all.sent-before, lost)
	}
	if all.strays > 0 {
		f.T.Errorf("%s: %d frames arrived twice, too late or at the wrong pod", step.name, all.strays)
	}
	clear(all.pending)
	all.strays = 0
}

// checkPairs sends one frame of each family from every pod to every other pod.
func (f *fleet) checkPairs() {
	f.countFrames(func() {
		complete := true
		for _, from := range f.pods {
			// The check is not about bursts, so a pod waits for its frames after every few receivers.
			for some := range slices.Chunk(f.pods, 16) {
				for _, to := range some {
					if to != from {
						f.frames.send(from, to)
					}
				}
				if complete {
					complete = f.waitForFrames()
				} else {
					f.pause(50 * time.Millisecond)
				}
			}
			// The next check has to resolve each address again. All namespaces also share one table of neighbours, and
			// Linux can miss an answer while that table grows (neigh_hash_grow in net/core/neighbour.c). So this also
			// removes the entry for each solicitation's multicast address, which has the state "noarp".
			from.IP(f.T, "neighbour flush nud all nud noarp")
		}
	})
}

// underTraffic calls do while each pod of a tenth of the nodes exchanges frames with a pod of another node: 100 per
// second in each direction and family, but at most 800 in all. A single frame wakes two agents, so more would take
// the CPU time that a large fleet needs for the step itself.
func (f *fleet) underTraffic(do func()) {
	near := slices.Clone(f.tenth())
	far := slices.Clone(f.pods[len(f.pods)-len(near):])
	every := max(10*time.Millisecond, time.Duration(4*len(near))*time.Second/800)
	f.countFrames(func() {
		stop := kubelab.Repeatedly(f.T, func() error {
			for i := range near {
				f.frames.send(near[i], far[i])
				f.frames.send(far[i], near[i])
			}
			time.Sleep(every - time.Millisecond) // repeatedly adds 1 ms
			return nil
		})
		do()
		testkit.Must(f.T, stop())
	})
}
