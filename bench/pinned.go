// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"strconv"

	"picot.dev/picot/bench/gen"
	"picot.dev/picot/internal/podveth"
)

// pinnedRow is the name of the rows of the benchmark "pinned", up to the name of the peer.
const pinnedRow = "64-byte frames on one core, af_xdp / "

// benchPinned compares the small-frame rate of a real agent with asavie/xdp, and with the previous build if there is
// one. The benchmark "veth" has more peers, but runs only the data path that is linked into picot-bench.
func benchPinned(ctx context.Context, s *session) (err error) {
	frames, err := portFrames(0, 1)
	if err != nil {
		return err
	}
	agent, err := s.build(s.Binary, frames, s.agentForwarder(ctx))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, agent.close()) }()
	s.setup("pinned: a real agent, %d-byte frames with FCS in one flow; source on CPU %d, forwarder on CPU %d", frameSize+4, sourceCPU, forwardCPU)
	s.setup("asavie/xdp: it copies each frame to its second socket, and checks no header. It has the same ring sizes and tx budget as picot")
	err = s.comparePinned(ctx, agent, frames, "asavie/xdp", asavieForwarder)
	if err != nil || s.Previous == "" {
		return err
	}
	return s.comparePinned(ctx, agent, frames, previousName, s.previousBuild().agentForwarder(ctx))
}

// comparePinned adds the row that compares the agent with one peer.
func (s *session) comparePinned(ctx context.Context, agent *lane, frames gen.Options, name string, newPeer func(wires) (forwarder, error)) (err error) {
	peer, err := s.build(name, frames, newPeer)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, peer.close()) }()
	ours, theirs, err := alternate(ctx, s.Pairs, agent, peer, gen.Load{Duration: s.Duration})
	if err != nil {
		return err
	}
	r := compared("pinned", pinnedRow+name, "frames/s", rates(ours), rates(theirs))
	r.AgainstPrevious = name == previousName
	if !saturates(ours) || !saturates(theirs) {
		// The rates stay valid as lower bounds.
		r.Note = "the source limits a rate, so the true ratio may differ"
	}
	s.add(r)
	return nil
}

// agentInLane is a real agent as the forwarder of a lane.
type agentInLane struct {
	passive
	*liveAgent
}

// Close implements forwarder.
func (a agentInLane) Close() error { return a.close() }

// agentForwarder returns a constructor for an agent whose two ports are the devices of a lane.
func (s *session) agentForwarder(ctx context.Context) func(wires) (forwarder, error) {
	return func(w wires) (forwarder, error) {
		a, err := newLiveAgent(s, 2, "--cpus", strconv.Itoa(forwardCPU))
		if err != nil {
			return nil, err
		}
		for i, device := range []string{w.in, w.out} {
			err = errors.Join(err, script(a.host, "ip link del %s", portName(i)))
			link, linkErr := w.host.Netlink().LinkByName(device)
			err = errors.Join(err, linkErr)
			if err == nil {
				err = errors.Join(w.host.Netlink().LinkSetNsFd(link, a.host.FD()), script(a.host, "ip link set %s name %s up", device, portName(i)))
			}
		}
		err = errors.Join(err,
			w.from.Do(func() error { return podveth.PreparePodEnd(w.source) }),
			w.to.Do(func() error { return podveth.PreparePodEnd(w.sink) }),
			a.host.Do(func() error { return podveth.PrepareNodeEnd(portName(0)) }),
			a.host.Do(func() error { return podveth.PrepareNodeEnd(portName(1)) }))
		if err == nil {
			err = a.startReady(ctx)
		}
		if err != nil {
			return nil, errors.Join(err, a.close())
		}
		return agentInLane{liveAgent: a}, nil
	}
}
