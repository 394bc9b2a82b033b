// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"picot.dev/picot/agent/election"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/external"
)

// This file runs an election for each Network with an external port. It collects the facts, and passes the
// result to the Lease, the tables and the port (external_port.go).

// ExternalAPI is the part of the Kubernetes API that external ports need. Only WriteNow may block.
type ExternalAPI interface {
	// Get, Write, WriteNow, Err and Selects are the methods of [external.Leases].
	Get(network string) (lease external.Lease, listed bool)
	Write(network string, lease external.Lease)
	WriteNow(ctx context.Context, network string, lease external.Lease) error
	Err(network string) error
	Selects(selector string) (selected, known bool)
	// Hold sets whether this node holds a network's port, and so must watch the network's bindings. Hosted
	// reports whether it has listed them.
	Hold(network string, holds bool)
	Hosted(network string) bool
	// Event records an Event on a Network.
	Event(network string, warning bool, reason, message string)
}

// externalPort is this node's state of one network's external port.
type externalPort struct {
	network  string
	id       table.NetworkID
	spec     model.External
	election *election.Election
	holder   model.Holder // the holder that the tables and the saved file have
	asked    []string     // the nodes that this node queries
	selected bool
	wanted   bool // true if the election wants the port open on this node

	fault   string    // why the device is unusable; empty if it is usable, or this node is not selected
	checkAt time.Time // the time at which the device is checked again
	retry   backoff   // the failures to open or close the port
	device  string    // the key of the port in ports.attached; empty while the port is closed
	stale   bool      // true if the port was opened for another device, VLAN or network ID

	guard        spareGuard
	announcement announcement
}

// externals holds the external ports of all networks.
type externals struct {
	*Reconciler
	api   ExternalAPI
	all   map[string]*externalPort // by the name of the network
	saved map[string]savedHolder
	// others has the sorted names of the other nodes. It is nil after they have changed.
	others []string
	next   time.Time // the time of the next round of the elections
	// ending holds the ports of removed Networks until they are closed.
	ending []*externalPort
	// vlansClean is true if picot has no VLAN device that no open port uses.
	vlansClean bool
}

// SetExternalAPI enables external ports, and reads the holders that the previous agent followed. Call it before
// the watches of the API server start, so that their first lists include the bindings that a holder needs.
func (r *Reconciler) SetExternalAPI(api ExternalAPI) {
	r.externals.api = api
	r.externals.load()
	for network, h := range r.externals.saved {
		api.Hold(network, h.Node == r.config.NodeName)
	}
}

func (s *externals) load() {
	var err error
	if s.saved, err = loadHolders(s.config.RunDir); err != nil {
		s.log.Warn("external ports stay closed until the API server or another node names their holder", "error", err)
	}
}

// savedHolder returns the saved holder of a port, unless it belongs to an earlier Network of the same name.
func (s *externals) savedHolder(x *externalPort) model.Holder {
	if h := s.saved[x.network]; h.NetworkID == uint32(x.id) {
		return h.Holder
	}
	return model.Holder{}
}

// onDesired starts and ends the elections of the changed networks. Call it after the tables have the change.
func (s *externals) onDesired(d model.Delta) {
	if len(d.Nodes) > 0 {
		s.others = nil
	}
	for name, n := range d.Networks {
		if x := s.all[name]; x != nil && (n == nil || !n.External.Enabled() || table.NetworkID(n.ID) != x.id) {
			s.end(x)
		}
	}
	for name, n := range d.Networks {
		if n == nil || !n.External.Enabled() || s.api == nil {
			continue
		}
		x := s.all[name]
		if x == nil {
			x = &externalPort{network: name, id: table.NetworkID(n.ID)}
			x.election = election.New(name, s.config.NodeName, s.savedHolder(x))
			s.all[name], x.holder = x, x.election.Holder()
			s.api.Hold(name, x.holder.Node == s.config.NodeName)
			s.compile(x)
		}
		if x.spec != n.External {
			x.stale = x.stale || x.spec.Link() != n.External.Link()
			x.spec, x.checkAt, x.retry = n.External, time.Time{}, backoff{}
		}
	}
}

// end ends the election of a network that no longer has an external port. The Lease stays as it is, because no
// node reads it any more.
func (s *externals) end(x *externalPort) {
	delete(s.all, x.network)
	s.api.Hold(x.network, false)
	s.unguard(x)
	s.program(x, table.Holder{}, 0, 0)
	x.wanted, x.holder = false, model.Holder{}
	s.ending = append(s.ending, x)
	s.save(x)
	s.ask()
}

// NextElection returns the time at which Elect has work, or zero if no network has an external port.
func (r *Reconciler) NextElection() time.Time {
	if len(r.externals.all) == 0 {
		return time.Time{}
	}
	return r.externals.next
}

// Elect runs a round of each external port's election, if one is due. Call it only while this agent forwards.
func (r *Reconciler) Elect(now time.Time) {
	s := r.externals
	if len(s.all) == 0 || now.Before(s.next) {
		return
	}
	s.next = now.Add(election.Round)
	for _, x := range s.all {
		s.step(now, x)
	}
	s.ask()
}

func (s *externals) step(now time.Time, x *externalPort) {
	selected, known := s.api.Selects(x.spec.NodeSelector)
	// A restarted holder cannot read its labels while the API server is down.
	x.selected = selected || !known && x.holder.Node == s.config.NodeName
	s.checkDevice(now, x)
	f := election.Facts{
		Selected: x.selected, Fault: x.fault, Open: x.device != "", Peers: s.otherNodes(), Answers: s.answers(x),
		Members: s.tables.members[x.network] != nil && len(s.tables.members[x.network].endpoints) > 0,
		Alive:   func(node string) bool { return !s.tables.state.Nodes[node].Dead },
	}
	f.Lease, f.Listed = s.api.Get(x.network)
	a := x.election.Step(f)
	if a.Write != nil {
		a.Write.Version = f.Lease.Version
		s.api.Write(x.network, *a.Write)
	}
	if a.Announce {
		x.announcement = announcement{times: announceTimes}
	}
	x.asked, x.wanted = a.Ask, a.Open
	s.follow(x)
	s.ports.dirty = s.ports.dirty || a.Announce || x.wanted != (x.device != "")
}

// follow passes a change of the holder to the tables, the saved file and the watches.
func (s *externals) follow(x *externalPort) {
	h := x.election.Holder()
	if h == x.holder {
		return
	}
	s.log.Info("the holder of an external port has changed", "network", x.network, "from", x.holder.Node, "to", h.Node, "term", h.Term)
	x.holder = h
	s.api.Hold(x.network, h.Node == s.config.NodeName)
	s.compile(x)
	s.save(x)
}

func (s *externals) save(x *externalPort) {
	if delete(s.saved, x.network); x.holder != (model.Holder{}) {
		s.saved[x.network] = savedHolder{NetworkID: uint32(x.id), Holder: x.holder}
	}
	if err := saveHolders(s.config.RunDir, s.saved); err != nil {
		s.log.Error("if the agent restarts while the API server is down, an external port may stay closed", "error", err)
	}
}

// compile writes the holder into the tables, and the answer that the workers give to other nodes.
func (s *externals) compile(x *externalPort) {
	var where table.Holder
	if x.holder.Node != s.config.NodeName {
		where.Node = x.holder.Node
	} else if x.device != "" {
		where.Port = s.ports.attached[x.device].entry.ID
	}
	state, holder := election.Answer{Holder: x.holder, Active: where.Port != 0}.Encode()
	s.program(x, where, state, holder)
}

func (s *externals) program(x *externalPort, where table.Holder, state, holder uint32) {
	s.tables.setFailure("external port of Network "+x.network, s.tables.SetHolder(x.id, where))
	s.tables.setAnswer(x.question(srv6.AskExternalPort), state)
	s.tables.setAnswer(x.question(srv6.AskExternalHolder), holder)
}

func (x *externalPort) question(kind srv6.QuestionKind) srv6.Question {
	return srv6.Question{Kind: kind, Network: uint32(x.id)}
}

// ask sets the questions that this node repeats to other nodes.
func (s *externals) ask() {
	for _, kind := range []srv6.QuestionKind{srv6.AskExternalPort, srv6.AskExternalHolder} {
		var asked []Asked
		for _, x := range s.all {
			for _, node := range x.asked {
				asked = append(asked, Asked{node, x.question(kind)})
			}
		}
		s.queries.ask(kind, asked)
	}
}

// answers returns the answers of the nodes that replied to one of the last two queries.
func (s *externals) answers(x *externalPort) map[string]election.Answer {
	answers := map[string]election.Answer{}
	for _, node := range x.asked {
		state, holder := s.queries.answer(Asked{node, x.question(srv6.AskExternalPort)}), s.queries.answer(Asked{node, x.question(srv6.AskExternalHolder)})
		if state.Received && state.Missed <= 2 {
			answers[node] = election.Decode(state.Value, holder.Value, []string{x.holder.Node, s.config.NodeName}, s.otherNodes())
		}
	}
	return answers
}

func (s *externals) otherNodes() []string {
	if s.others == nil {
		s.others = slices.DeleteFunc(slices.Sorted(maps.Keys(s.tables.state.Nodes)), func(name string) bool { return name == s.config.NodeName })
	}
	return s.others
}

// ReleaseExternalPorts frees the Leases that this node holds, so that another node takes over at once. Call it
// when the agent stops without a successor. If a write fails, the node's next agent resumes that port.
func (r *Reconciler) ReleaseExternalPorts(ctx context.Context) (err error) {
	s := r.externals
	for _, x := range s.all {
		if x.holder.Node != r.config.NodeName {
			continue
		}
		lease, _ := s.api.Get(x.network)
		if lease.Holder != x.holder {
			continue
		}
		free := external.Lease{Holder: model.Holder{Term: x.holder.Term + 1}, Reason: election.Reason(r.config.NodeName, "its agent has stopped"), Version: lease.Version}
		if failed := s.api.WriteNow(ctx, x.network, free); failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		lease, _ = s.api.Get(x.network)
		x.holder = lease.Holder
		s.save(x)
	}
	return err
}

func (s *externals) status() (list []status.ExternalPort) {
	for _, name := range slices.Sorted(maps.Keys(s.all)) {
		x := s.all[name]
		list = append(list, status.ExternalPort{Network: name, Link: x.spec.Link(), Holder: x.holder.Node, Term: x.holder.Term, Active: x.device != ""})
	}
	return list
}

// problems returns the faults of the external ports. They do not make the agent unready, because the other
// networks still work.
func (s *externals) problems() (list []string) {
	for name, x := range s.all {
		add := func(format string, args ...any) {
			list = append(list, "Network "+name+": external port: "+fmt.Sprintf(format, args...))
		}
		if x.fault != "" {
			add("%s", x.fault)
		}
		if x.election.Silent() {
			add("its holder %s does not answer as active: check that node, and that another selected node reaches the API server", x.holder.Node)
		}
		if err := s.api.Err(name); err != nil {
			add("this node cannot take it or give it up: %v", err)
		}
	}
	return list
}
