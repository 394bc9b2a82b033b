// SPDX-License-Identifier: Apache-2.0

package learning

import (
	"hash/crc32"
	"slices"

	"picot.dev/picot/internal/model"
)

// A refresh writes the time and the VLAN of a host's last frame into its binding. It costs the API server one watch
// event for each node, so in a large cluster a binding may wait for hours. No rule may rely on a recent lastObserved.
// Probes do rely on the VLAN, so a changed one has a queue of its own, which goes first and has the full budget. A
// restarted agent would otherwise probe in the old VLAN, and delete a quiet host
// (TestChangedVLANIsStoredWithinAMinute). Of lastObserved it needs only the time of the last move, which the move
// itself writes.
//
// In a large cluster the budget limits the watch events, by default to 1,000 per second. It counts all nodes and not
// those of one Network, because all Networks share it.

const (
	// Above fullBudgetNodes, the budget for unchanged bindings is multiplied by fullBudgetNodes/nodes.
	// With the default budget of 100 per second, each of 500 nodes then writes one refresh every 250 s.
	fullBudgetNodes = 10
	// refreshBurst is the number of intervals that a budget saves up during a pause.
	refreshBurst = 8
	// maxInterval keeps the times from overflowing.
	maxInterval = 365 * 24 * 3600 * second
)

// budget is this node's share of a cluster-wide rate of writes.
type budget struct {
	interval int64 // the minimum average time between two writes, in nanoseconds
	next     int64 // the earliest time of the next write
}

func (b *budget) share(perSecond float64, nodes int) {
	b.interval = int64(min(second/perSecond*float64(max(nodes, 1)), maxInterval))
}

// take reports whether a write may be sent now, and if so counts it.
func (b *budget) take(now int64) bool {
	if now < b.next {
		return false
	}
	b.next = max(b.next, now-refreshBurst*b.interval) + b.interval
	return true
}

// shareBudget sets this node's shares of Options.RefreshBudget.
func (c *Core) shareBudget(nodes int) {
	rate := c.opt.RefreshBudget
	c.fullBudget.share(rate, nodes)
	c.budget.share(rate*(fullBudgetNodes/float64(max(nodes, fullBudgetNodes))), nodes)
}

// refreshDue returns the earliest time of the next refresh of e.
func (c *Core) refreshDue(e *entry) int64 { return e.written + c.opt.Refresh.Nanoseconds() }

// queueRefresh queues a refresh of e. It does so only if the host has sent a frame since the last write, and that
// write is at least Options.Refresh old.
func (c *Core) queueRefresh(e *entry) {
	switch {
	case e.inFlight.Seq != 0 || e.seen <= e.writtenSeen:
	case c.now.Mono < c.refreshDue(e):
		c.wakeAt(c.refreshDue(e))
	case e.tags != e.b.Tags:
		if !e.vlanQueued {
			e.vlanQueued = true
			c.newVLANs = c.enqueue(c.newVLANs, e)
		}
	case !e.queued:
		if len(c.refresh) == 0 {
			c.staggerRefreshes()
		}
		e.queued = true
		c.refresh = c.enqueue(c.refresh, e)
	}
}

// staggerRefreshes delays the first refresh after a pause, if the budget is reduced. Otherwise agents that have started
// together would all send their bursts at once, and then keep writing at the same moments.
func (c *Core) staggerRefreshes() {
	if c.budget.interval == c.fullBudget.interval {
		return
	}
	phase := float64(crc32.ChecksumIEEE([]byte(c.node))) / (1 << 32)
	c.budget.next = max(c.budget.next, c.now.Mono+int64(phase*float64(c.budget.interval)))
}

// enqueue appends e to a queue. A queue may move very slowly, so enqueue keeps deleted bindings from piling up in it.
func (c *Core) enqueue(queue []*entry, e *entry) []*entry {
	if len(queue) > 2*len(c.entries) {
		queue = slices.DeleteFunc(queue, func(x *entry) bool { return x.forgotten })
	}
	return append(queue, e)
}

// sendRefreshes requests as many queued refreshes as the budgets allow. The others stay queued.
func (c *Core) sendRefreshes() {
	for c.open && len(c.newVLANs) > 0 {
		e := c.newVLANs[0]
		if c.needsRefresh(e) && e.tags != e.b.Tags {
			if !c.fullBudget.take(c.now.Mono) {
				return
			}
			c.sendRefresh(e)
		}
		e.vlanQueued = false
		c.newVLANs = withoutFirst(c.newVLANs)
	}
	for c.open && len(c.refresh) > 0 {
		e := c.refresh[0]
		if c.needsRefresh(e) {
			if c.now.Mono < c.nextRefresh() {
				return
			}
			c.fullBudget.take(c.now.Mono)
			c.budget.take(c.now.Mono)
			c.sendRefresh(e)
		}
		e.queued = false
		c.refresh = withoutFirst(c.refresh)
	}
}

// nextRefresh returns the time at which the budgets allow the next queued refresh, or 0 if none is queued.
func (c *Core) nextRefresh() int64 {
	switch {
	case len(c.newVLANs) > 0:
		return max(c.fullBudget.next, 1)
	case len(c.refresh) > 0:
		return max(c.fullBudget.next, c.budget.next, 1)
	}
	return 0
}

// needsRefresh reports whether the refresh of a queued entry is still due.
func (c *Core) needsRefresh(e *entry) bool {
	learnedHere := !e.forgotten && e.have && !e.b.Static && e.b.Node == c.node
	due := c.now.Mono >= max(c.refreshDue(e), e.retryAt)
	return learnedHere && due && e.inFlight.Seq == 0 && e.seen > e.writtenSeen
}

func (c *Core) sendRefresh(e *entry) {
	b := *e.b
	b.LastObserved = c.lastObserved(e)
	b.Tags = e.tags
	c.write(e, model.OpRefresh, b)
}

// withoutFirst removes the head of a queue, and frees a queue that is then empty.
func withoutFirst(queue []*entry) []*entry {
	if len(queue) == 1 {
		return nil
	}
	queue[0] = nil
	return queue[1:]
}
