// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"sync"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/learning"
)

// inbox holds the messages that the rest of the agent sends to the learner's goroutine. Adding a message
// never blocks. To limit its size, the inbox merges all waiting updates of the desired state into one, and
// does the same for updates of the ports.
type inbox struct {
	mu sync.Mutex
	messages
}

// messages holds the queued inputs for the learner's goroutine, which handles them in the order of the
// fields.
type messages struct {
	calls   []func()
	desired *desiredUpdate
	ports   *portUpdate
}

type desiredUpdate struct {
	delta  model.Delta
	listed map[string]bool
	open   bool
}

type portUpdate struct {
	ports map[table.PortID]learning.Port
	all   bool
}

// call queues a function for the learner's goroutine.
func (i *inbox) call(f func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.calls = append(i.calls, f)
}

// addDesired merges a change of the desired state into the queued change.
func (i *inbox) addDesired(d model.Delta, listed map[string]bool, open bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.desired == nil {
		i.desired = &desiredUpdate{}
	}
	i.desired.delta.Merge(model.Delta{Networks: d.Networks, Endpoints: d.Endpoints, Nodes: d.Nodes, Namespaces: d.Namespaces})
	i.desired.listed = listed
	i.desired.open = i.desired.open || open
}

// setPorts queues the current set of ports, replacing any queued set.
func (i *inbox) setPorts(ports map[table.PortID]learning.Port, all bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.ports = &portUpdate{ports, all || (i.ports != nil && i.ports.all)}
}

// take removes and returns all queued messages.
func (i *inbox) take() messages {
	i.mu.Lock()
	defer i.mu.Unlock()
	all := i.messages
	i.messages = messages{}
	return all
}
