// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"math/rand/v2"
	"time"

	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/udp"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/packet"
)

// This file measures the share of packets that the path to a node loses. The regular probes are too few for that, so a
// lost one only starts the measurement, which sends series of probes in all lanes. That makes 64 probes of 1 KiB per
// second on a path, or fewer above 40 nodes.
//
// A probe of a series counts only if the one before it and the one after it in its lane were answered without delay.
// A restart, a dead node or a broken lane also loses those two, and a busy CPU or a full queue delays them. Whether a
// probe counts does not depend on its own fate, so the share is not biased.
//
// Under heavy loss hardly any probe has two such neighbours. The whole series then counts, if its answers are scattered.
//
// The probes of a lane do not leave together, because the other node would then pack their replies into one datagram.
// Tests: TestOnlyLossIsReportedAsLoss, TestHeavyLossIsReported.

const (
	// A series has seriesSweeps probes in each lane, sweepEvery apart. At a loss of 10 %, about 70 of them count.
	seriesSweeps = 8
	sweepEvery   = 20 * time.Millisecond
	// lossProbeLen is the length of the probes' frames. A bad cable loses few short packets, and every path carries this size.
	lossProbeLen = 1024
	// In a large cluster the pause between two series grows, so that a node sends and receives about seriesPerSecond
	// at most. One round may begin more, so that no series waits long for its turn.
	seriesPerSecond = 20
	seriesAtOnce    = 2 * seriesPerSecond
	shortestPause   = 2 * time.Second

	// A path is lossy once enoughProbes have counted, and it has lost lossyShare of them. A loss of 10 % misses that
	// limit in less than one of a million measurements, and a loss of 0.5 % reaches it about as rarely.
	enoughProbes = 400
	lossyShare   = 0.03
	// recentProbes is the number of counted probes at which the older results lose half of their weight.
	recentProbes = 1600
	// cleanSeries is the number of consecutive series without a loss that end a measurement.
	cleanSeries = 3

	// An answer is delayed if it takes queueDelay longer than the fastest one, plus a quarter for long paths.
	queueDelay = 2 * time.Millisecond
	// fastestFor is how long the fastest answer remains the reference, because the route may have become longer.
	fastestFor = 10 * time.Minute
)

// lossCheck holds the measurement of the path to one node. The zero value means that no loss is suspected.
type lossCheck struct {
	suspected     bool
	nextAt        time.Time // the earliest time of the next series, or zero if that is not chosen yet
	series        *series   // nil between series
	counted, lost int
	clean         int // the number of series since the last loss
	lossy         bool
}

func (c *lossCheck) share() float64 { return float64(c.lost) / float64(c.counted) }

// add adds the result of a series, and ends the measurement if the path is good.
func (c *lossCheck) add(counted, lost int) {
	c.counted += counted
	c.lost += lost
	c.clean++
	if lost > 0 {
		c.clean = 0
	}
	if c.counted >= recentProbes {
		c.counted /= 2
		c.lost /= 2
	}
	limit := lossyShare
	if c.lossy {
		limit /= 2 // so that the finding does not come and go
	}
	enough := c.counted >= enoughProbes
	switch {
	case c.lost == 0, c.clean >= cleanSeries, enough && c.share() < limit:
		*c = lossCheck{}
	case enough && lost > 0:
		c.lossy = true
	}
}

// series holds the probes of one series.
type series struct {
	flows    [udp.SourcePorts]uint64
	outcomes [seriesSweeps][udp.SourcePorts]outcome
	sweeps   int // the number of sweeps that have left
	waiting  int
}

// outcome is the result of one probe. It is the zero value if no worker has sent the probe.
type outcome struct {
	answered, lost bool
	rtt            time.Duration
}

// scattered reports whether the series has few answers, all of them prompt, which are spread over its lanes and sweeps.
// An outage takes whole sweeps and a broken lane whole lanes, so they leave no gaps in the others.
func (x *series) scattered(prompt func(outcome) bool) (answers int, ok bool) {
	var anySweep lanes
	everySweep := allLanes
	sweeps := 0
	for _, sweep := range x.outcomes {
		var answered lanes
		for lane, o := range sweep {
			if prompt(o) {
				answered |= 1 << lane
			} else if !o.lost {
				return 0, false
			}
		}
		if answered != 0 {
			sweeps++
		}
		answers += answered.count()
		anySweep |= answered
		everySweep &= answered
	}
	return answers, everySweep == 0 && 2*answers < sweeps*anySweep.count()
}

// count returns the number of probes that count, and how many of those were lost.
func (x *series) count(fastest time.Duration) (counted, lost int) {
	prompt := func(o outcome) bool { return o.answered && o.rtt <= fastest+fastest/4+queueDelay }
	if answers, ok := x.scattered(prompt); ok {
		const all = seriesSweeps * udp.SourcePorts
		return all, all - answers
	}
	for i := 1; i < seriesSweeps-1; i++ {
		// The probes of a sweep leave together, and a short queue drops the end of such a burst. So only those
		// before the last answered one count.
		last := udp.SourcePorts - 1
		for last > 0 && !x.outcomes[i][last].answered {
			last--
		}
		for lane, o := range x.outcomes[i][:last] {
			if o == (outcome{}) || !prompt(x.outcomes[i-1][lane]) || !prompt(x.outcomes[i+1][lane]) {
				continue
			}
			counted++
			if o.lost {
				lost++
			}
		}
	}
	return counted, lost
}

// suspectLoss starts a measurement after a lost probe, unless the node has never answered.
func (p *probes) suspectLoss() {
	if !p.answeredAt.IsZero() {
		p.lossCheck.suspected = true
	}
}

// noteRTT records the round-trip time of an answer, if it is the shortest of late.
func (p *probes) noteRTT(now time.Time, rtt time.Duration) {
	if rtt <= p.fastest || now.Sub(p.fastestAt) > fastestFor {
		p.fastest = max(rtt, 0)
		p.fastestAt = now
	}
}

// lossy reports whether the path to the node loses a share of its packets.
func (s *session) lossy() bool { return s.probes != nil && s.probes.lossCheck.lossy }

// readSeries reads the result of a finished series. A node that answers nothing has another finding.
func (s *session) readSeries() {
	p := s.probes
	if p == nil {
		return
	}
	c := &p.lossCheck
	if x := c.series; p.unanswered() {
		*c = lossCheck{}
	} else if x != nil && x.sweeps == seriesSweeps && x.waiting == 0 {
		c.series = nil
		c.add(x.count(p.fastest))
	}
}

// beginSeries begins the series that are due.
func (m *Manager) beginSeries(now time.Time) {
	pause := max(shortestPause, time.Duration(len(m.sessions))*time.Second/seriesPerSecond)
	room := seriesAtOnce
	for _, s := range m.sessions {
		if s.probes == nil {
			continue
		}
		c := &s.probes.lossCheck
		explained := s.fault.Code != "" && c.counted == 0
		if !c.suspected || c.series != nil || explained {
			continue
		}
		if c.nextAt.IsZero() {
			c.nextAt = now.Add(rand.N(pause)) // all nodes may suspect the same one at once
		}
		if room == 0 || now.Before(c.nextAt) {
			continue
		}
		room--
		c.nextAt = now.Add(pause - manager.ProbeEvery/2)
		c.series = &series{}
		for lane := range c.series.flows {
			c.series.flows[lane] = flowIn(lane)
		}
		m.nextSweeps = manager.Earliest(m.nextSweeps, now)
	}
}

// advanceSeries sends the next sweep of each series.
func (m *Manager) advanceSeries(now time.Time) {
	m.nextSweeps = time.Time{}
	for _, s := range m.sessions {
		if s.probes == nil {
			continue
		}
		x := s.probes.lossCheck.series
		if x == nil || x.sweeps == seriesSweeps {
			continue
		}
		if hops := m.underlay.Path(s.name).NextHops; len(hops) > 0 {
			m.sendSeriesSweep(now, s.probes, hops)
		}
		x.sweeps++
		if x.sweeps < seriesSweeps {
			m.nextSweeps = now.Add(sweepEvery)
		}
	}
}

// sendSeriesSweep sends one probe of the current series in each lane.
func (m *Manager) sendSeriesSweep(now time.Time, p *probes, hops []table.NextHop) {
	x := p.lossCheck.series
	for lane, flow := range x.flows {
		o := &x.outcomes[x.sweeps][lane]
		done := func(now time.Time, a walk.EchoAnswer, sentAt int64) {
			x.waiting--
			if a.Type != packet.ICMPv6EchoReply {
				o.lost = sentAt != 0
				return
			}
			*o = outcome{answered: true, rtt: time.Duration(a.At - sentAt)}
			p.noteRTT(now, o.rtt)
			p.noteAnswer(now)
		}
		hop := hops[lane%len(hops)]
		probe := probeOn(hop, flow, max(lossProbeLen, hop.Encap.EchoLen()), p.echoOnly)
		if m.send(probe, request{until: now.Add(lostAfter), done: done}) {
			x.waiting++
		}
	}
}
