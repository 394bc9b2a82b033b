// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"

	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// holders is a copy of the node's bindings, from which a request's goroutine names the holder of each address.
type holders struct {
	snapshot       *table.Snapshot
	fdb, neighbors map[model.Key]*model.Binding
	vms            map[model.EndpointKey]string
}

// holdersForRequest copies the bindings in the event loop. If that fails, it answers the request and returns nil.
func (a *Agent) holdersForRequest(w http.ResponseWriter, r *http.Request) *holders {
	h := &holders{vms: map[model.EndpointKey]string{}}
	ok := a.runForRequest(w, r, func() {
		h.snapshot = a.node.Snapshot()
		h.fdb = maps.Clone(a.node.State().FDB)
		h.neighbors = maps.Clone(a.node.State().Neighbors)
	})
	if !ok {
		return nil
	}
	// Learned and virtual bindings do not name their VM, but the static FDBEntry of their endpoint does.
	for k, b := range h.fdb {
		if vm := cniapi.VMOf(b.Reservation, k.Network); vm != "" {
			h.vms[b.Endpoint.EndpointKey] = vm
		}
	}
	return h
}

// names returns the endpoint and the VM of a binding, which may be nil.
func (h *holders) names(b *model.Binding) (endpoint, vm string) {
	if b == nil || b.Endpoint.Name == "" {
		return "", ""
	}
	return b.Endpoint.String(), h.vms[b.Endpoint.EndpointKey]
}

// named returns a row with the holder of its binding b, which may be nil.
func (h *holders) named(row status.Neighbor, b *model.Binding) status.Neighbor {
	if b != nil {
		row.Endpoint, row.VM = h.names(b)
		row.Node = b.Node
	}
	return row
}

// serveFDB answers "picot show fdb".
func (a *Agent) serveFDB(w http.ResponseWriter, r *http.Request) {
	h := a.holdersForRequest(w, r)
	if h == nil {
		return
	}
	rows := fdbStatus(h.snapshot)
	for i, row := range rows {
		mac, _ := packet.ParseMAC(row.MAC)
		b := h.fdb[model.MACKey(row.Network, mac)]
		rows[i].Notice = b != nil && b.Notice
		rows[i].Endpoint, rows[i].VM = h.names(b)
	}
	replyRows(w, rows)
}

// serveNeighbors answers "picot show neigh". The parameter "address" selects the rows of one IP address or MAC, in its
// canonical form.
func (a *Agent) serveNeighbors(w http.ResponseWriter, r *http.Request) {
	h := a.holdersForRequest(w, r)
	if h == nil {
		return
	}
	rows := neighborStatus(h.snapshot)
	address := r.URL.Query().Get("address")
	if address != "" {
		rows = slices.DeleteFunc(rows, func(n status.Neighbor) bool { return n.IP != address && n.MAC != address })
	}
	for i, row := range rows {
		ip, _ := netip.ParseAddr(row.IP)
		rows[i] = h.named(row, h.neighbors[model.AddrKey(row.Network, ip)])
	}
	if mac, err := packet.ParseMAC(address); err == nil {
		rows = h.addBareMAC(rows, mac)
	}
	replyRows(w, rows)
}

// addBareMAC appends a row for each network in which a MAC has an FDBEntry, but no row yet.
func (h *holders) addBareMAC(rows []status.Neighbor, mac packet.MAC) []status.Neighbor {
	for _, n := range h.snapshot.Networks {
		b := h.fdb[model.MACKey(n.Name, mac)]
		if b != nil && !slices.ContainsFunc(rows, func(row status.Neighbor) bool { return row.Network == n.Name }) {
			rows = append(rows, h.named(status.Neighbor{Network: n.Name, MAC: mac.String(), Static: b.Static}, b))
		}
	}
	return rows
}
