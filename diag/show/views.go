// SPDX-License-Identifier: Apache-2.0

package show

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/gateway/report"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// Views returns the views that "picot show" can print.
func Views() []View {
	return []View{
		{
			Name: "ports", Short: "workload ports and uplinks with their counters",
			Path: "/status", table: decoded(printPorts), part: portRows, firstCounter: "RX", byNetwork: true,
			wideOnly: []string{"PORT", "MAC", "MTU", "LIMITS", "WORKER", "DRIVER", "LOCAL", "REMOTE", "ANSWERED", "CONSUMED"},
		},
		{
			Name: "fdb", Short: "FDB of the data path: port or node of each MAC",
			Path: "/fdb", table: decoded(printFDB), byNetwork: true,
		},
		{
			Name: "neigh", Short: "neighbour table of the data path: MAC, and pod or VM, of each address",
			Path: "/neighbors", table: decoded(printNeighbors), byNetwork: true,
		},
		{
			Name: "routes", Short: "routes of the networks' gateways, and which next hops are active, standby or down",
			Path: "/routes", table: decoded(printRoutes), byNetwork: true, wideOnly: []string{"REASON"},
		},
		{
			Name: "policies", Short: "the policies that isolate each port, and the labels that they select",
			Path: "/policies", table: decoded(printPolicies), byNetwork: true, wideOnly: []string{"LABELS"},
		},
		{
			Name: "groups", Short: "multicast groups and their members on all nodes",
			Path: "/groups", table: decoded(printGroups), byNetwork: true, wideOnly: []string{"MAC"},
		},
		{
			Name: "drops", Short: "dropped frames by port and reason",
			Path: "/status", table: decoded(printDrops), part: dropRows, firstCounter: "FRAMES", byNetwork: true,
		},
		{
			Name: "consumed", Short: "frames that end at picot by design and are no loss, by port and reason",
			Path: "/status", table: decoded(printConsumed), part: consumedRows, firstCounter: "FRAMES", byNetwork: true,
		},
		{
			Name: "workers", Short: "each worker's frames and busy share of the last second, and the frame memory",
			Path: "/status", table: decoded(printWorkers), part: workerRows,
		},
		{
			Name: "nodes", Short: "other nodes and their next hops",
			Path: "/status", table: decoded(printNodes), part: nodeRows, wideOnly: []string{"LOCATOR"},
		},
		{
			Name: "moves", Short: "moves of learned bindings and failovers of virtual addresses, newest first",
			Path: "/moves", table: decoded(printMoves), byNetwork: true, wideOnly: []string{"FROM ENDPOINT", "TO ENDPOINT"},
		},
		{
			Name: "status", Short: "readiness of the agent, and its problems",
			Path: "/status", table: decoded(printStatus),
		},
		{
			Name: "gateway", Short: "the OVN gateway's routers, their bindings and databases",
			Path: "/gateway", table: printGateway,
		},
	}
}

// Named returns the view with the given name, which must exist.
func Named(name string) *View {
	views := Views()
	return &views[slices.IndexFunc(views, func(v View) bool { return v.Name == name })]
}

// decoded returns a function for the table of a view that decodes the agent's JSON answer into a T, and then calls
// table to print it.
func decoded[T any](table func(*sheet, T)) func(*sheet, []byte) error {
	return func(w *sheet, body []byte) error {
		var answer T
		if err := json.Unmarshal(body, &answer); err != nil {
			return err
		}
		table(w, answer)
		return nil
	}
}

func portRows(s *status.Status) any {
	return lists{"ports": s.Ports, "uplinks": s.AllUplinks()}
}

func workerRows(s *status.Status) any {
	return lists{"workers": s.Workers, "frames": s.Frames}
}

func nodeRows(s *status.Status) any { return lists{"nodes": s.Nodes} }

// uplinkRow stands for the port and the endpoint in an uplink's row of the ports table.
const uplinkRow = "uplink"

func printPorts(w *sheet, s status.Status) {
	fmt.Fprintln(w, "PORT\tDEVICE\tENDPOINT\tNETWORK\tMAC\tUP\tMTU\tLIMITS\tWORKER\tDRIVER\tRX\tTX\tLOCAL\tREMOTE\tANSWERED\tCONSUMED\tDROPPED")
	for _, p := range s.Ports {
		t := p.Traffic
		cli.Rowf(w, "%d\t%s\t%s\t%s\t%s\t%t\t%d\t%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\n", p.Port, p.Device, p.Endpoint, p.Network,
			p.MAC, p.Up, p.MTU, limits(&p), readers(&p), driver(p.DriverLabel(), p.Sockets), t.RX, t.TX, t.Local, t.Remote, t.Answered, t.Consumed, t.Dropped)
		w.addError(p.Device, p.Network, p.ErrorDetail)
	}
	for _, u := range s.AllUplinks() {
		t := u.Traffic
		cli.Rowf(w, uplinkRow+"\t%s\t"+uplinkRow+"\t-\t-\t%t\t%d\t-\t-\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\n", u.Device, u.Up, u.MTU, driver(status.DriverXDP, u.Sockets),
			t.RX, t.TX, t.Local, t.Remote, t.Answered, t.Consumed, t.Dropped)
		w.addProblem(u.Device, "", model.Fault{Cause: u.Error})
	}
}

// driver returns the name of a device's driver, with a suffix if its first socket uses zero-copy. "picot
// doctor" shows that for every queue.
func driver(name string, sockets []status.Socket) string {
	switch {
	case len(sockets) == 0:
		return "-"
	case sockets[0].ZeroCopy:
		return name + "/zero-copy"
	}
	return name
}

// readers returns the workers that read a port, such as "1,3". The first one has the port's first socket.
func readers(p *status.Port) string {
	all := []string{strconv.Itoa(p.Worker)}
	for _, s := range p.Sockets {
		if worker := strconv.Itoa(s.Worker); !slices.Contains(all, worker) {
			all = append(all, worker)
		}
	}
	return strings.Join(all, ",")
}

// limits returns a port's rate limits in bits per second, such as "in=100M,out=10M", or "-" if it has none.
func limits(p *status.Port) string {
	var parts []string
	if p.IngressLimit != 0 {
		parts = append(parts, "in="+model.Rate(p.IngressLimit).String())
	}
	if p.EgressLimit != 0 {
		parts = append(parts, "out="+model.Rate(p.EgressLimit).String())
	}
	return cmp.Or(strings.Join(parts, ","), "-")
}

func printFDB(w *sheet, s []status.FDBEntry) {
	fmt.Fprintln(w, "NETWORK\tMAC\tKIND\tWHERE\tSEGMENT\tSTATIC\tENDPOINT\tVM")
	for _, e := range s {
		if e.Notice {
			e.Where += " (notice)"
		}
		cli.Rowf(w, "%s\t%s\t%s\t%s\t%d\t%t\t%s\t%s\n", e.Network, e.MAC, e.Kind, e.Where, e.Segment, e.Static,
			cmp.Or(e.Endpoint, "-"), cmp.Or(e.VM, "-"))
	}
}

func printNeighbors(w *sheet, s []status.Neighbor) {
	fmt.Fprintln(w, "NETWORK\tADDRESS\tMAC\tROUTER\tSTATIC\tGATEWAY\tENDPOINT\tVM\tNODE")
	for _, e := range s {
		cli.Rowf(w, "%s\t%s\t%s\t%t\t%t\t%t\t%s\t%s\t%s\n", e.Network, cmp.Or(e.IP, "-"), e.MAC, e.Router, e.Static, e.Gateway,
			cmp.Or(e.Endpoint, "-"), cmp.Or(e.VM, "-"), cmp.Or(e.Node, "-"))
	}
}

func printRoutes(w *sheet, s []status.Route) {
	fmt.Fprintln(w, "NETWORK\tTO\tVIA\tSTATE\tMAC\tWHERE\tREASON")
	explained := map[string]bool{}
	for _, r := range s {
		cli.Rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", r.Network, r.To, r.Via, r.State, cmp.Or(r.MAC, "-"), cmp.Or(r.Where, "-"), cmp.Or(r.Reason, "-"))
		if r.State == "down" && !explained[r.Network+" "+r.Via] { // many routes can share a next hop
			explained[r.Network+" "+r.Via] = true
			w.addProblem("next hop "+r.Via+" of "+r.Network, r.Network, model.Fault{Cause: r.Reason})
		}
	}
}

func printPolicies(w *sheet, s []status.PortPolicies) {
	fmt.Fprintln(w, "DEVICE\tENDPOINT\tNETWORK\tINGRESS\tEGRESS\tLABELS")
	names := func(policies, invalid []string) string {
		policies = slices.Clone(policies)
		for i, name := range policies {
			if slices.Contains(invalid, name) {
				policies[i] += "(invalid)"
			}
		}
		return cmp.Or(strings.Join(policies, ","), "-")
	}
	for _, p := range s {
		cli.Rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", p.Device, p.Endpoint, p.Network, names(p.Ingress, p.Invalid), names(p.Egress, p.Invalid), cmp.Or(p.Labels, "-"))
	}
}

func printGroups(w *sheet, s []status.GroupMember) {
	fmt.Fprintln(w, "NETWORK\tGROUP\tVLAN\tENDPOINT\tWHERE\tMAC\tSTATE")
	for _, m := range s {
		cli.Rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", m.Network, m.Group, cmp.Or(m.VLAN, "-"), m.Endpoint, m.Node, m.MAC, m.State)
	}
}

func printMoves(w *sheet, s []status.Move) {
	fmt.Fprintln(w, "TIME\tNETWORK\tKEY\tFROM\tTO\tMOVES\tFROM ENDPOINT\tTO ENDPOINT")
	for _, m := range s {
		cli.Rowf(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\t%s\n", m.Time.Format("2006-01-02T15:04:05.000Z07:00"), m.Network, m.Key,
			m.FromNode, m.Node, m.Moves, cmp.Or(m.FromEndpoint, "-"), cmp.Or(m.Endpoint, "-"))
	}
}

// drop is a row of "picot show drops".
type drop struct {
	Device   string   `json:"device"`
	Reason   string   `json:"reason"`
	Frames   uint64   `json:"frames"`
	Network  string   `json:"network,omitempty"`
	Endpoint string   `json:"endpoint,omitempty"`
	Remedies []string `json:"remedies,omitempty"`
	Between  string   `json:"between,omitempty"` // the workloads whose frames an uplink has dropped
}

func dropRows(s *status.Status) any { return lists{"drops": drops(s)} }

func drops(s *status.Status) []drop {
	all, remedies := []drop{}, map[string]map[string][]string{}
	for _, p := range s.Ports {
		remedies[p.Device] = p.Remedies
	}
	between := map[string]map[string]string{}
	for _, u := range s.AllUplinks() {
		between[u.Device] = u.Between
	}
	add := func(device, network, endpoint string, t status.Traffic) {
		t.EachLoss(func(reason string, frames uint64) {
			all = append(all, drop{device, reason, frames, network, endpoint, remedies[device][reason], between[device][reason]})
		})
	}
	eachDevice(s, add)
	return all
}

func consumedRows(s *status.Status) any { return lists{"consumed": consumed(s)} }

func consumed(s *status.Status) []drop {
	all := []drop{}
	add := func(device, network, endpoint string, t status.Traffic) {
		for _, r := range slices.Sorted(maps.Keys(t.ConsumedAs)) {
			all = append(all, drop{device, r, t.ConsumedAs[r], network, endpoint, nil, ""})
		}
	}
	eachDevice(s, add)
	return all
}

// eachDevice calls f with the counters of each port and uplink.
func eachDevice(s *status.Status, f func(device, network, endpoint string, t status.Traffic)) {
	for _, p := range s.Ports {
		f(p.Device, p.Network, p.Endpoint, p.Traffic)
	}
	for _, u := range s.AllUplinks() {
		f(u.Device, "", "", u.Traffic)
	}
}

func printDrops(w *sheet, s status.Status) { printReasons(w, drops(&s)) }

func printConsumed(w *sheet, s status.Status) { printReasons(w, consumed(&s)) }

func printReasons(w *sheet, rows []drop) {
	fmt.Fprintln(w, "DEVICE\tENDPOINT\tNETWORK\tREASON\tFRAMES")
	for _, d := range rows {
		cli.Rowf(w, "%s\t%s\t%s\t%s\t%d\n", d.Device, cmp.Or(d.Endpoint, "-"), cmp.Or(d.Network, "-"), d.Reason, d.Frames)
		if d.Between != "" {
			w.addProblem(d.Device, "", model.Fault{Cause: fmt.Sprintf("picot has dropped frames from %s [%s]", d.Between, d.Reason)})
		}
		for _, remedy := range d.Remedies {
			w.addProblem(d.Endpoint, d.Network, model.Fault{Cause: "picot has dropped frames from it [" + d.Reason + "]", Remedy: remedy})
		}
	}
}

func printWorkers(w *sheet, s status.Status) {
	fmt.Fprintln(w, "WORKER\tFRAMES\tBUSY\tROUNDS\tSOCKETS")
	for _, k := range s.Workers {
		cli.Rowf(w, "%d\t%d\t%.0f%%\t%d\t%d\n", k.Worker, k.Frames, 100*k.BusyShare, k.Rounds, k.Sockets)
	}
	f := s.Frames
	cli.Rowf(w, "\nCHUNKS\tFREE\tFILL\tBATCH\tTX\tHANDOFF\n%d\t%d\t%d\t%d\t%d\t%d\n", f.Total, f.Free, f.Fill, f.Batch, f.TX, f.Handoff)
}

func printNodes(w *sheet, s status.Status) {
	// The UDP transport carries packets of any length, so its table has no column for the MTU.
	mtuCell := func(text string) string {
		if s.Transport == string(model.UDP) {
			return ""
		}
		return text + "\t"
	}
	fmt.Fprintln(w, "NODE\tLOCATOR\tALIVE\tENCRYPTED\tNEXT HOPS\t"+mtuCell("MTU")+"RTT\tLOSS")
	for _, n := range s.Nodes {
		mtu := "-"
		rtt := "-"
		loss := "-"
		if n.MTU > 0 {
			mtu = strconv.Itoa(n.MTU)
		}
		if n.RTT > 0 {
			rtt = time.Duration(n.RTT * float64(time.Second)).Round(time.Microsecond).String()
		}
		if n.Answered+n.Lost > 0 {
			loss = fmt.Sprintf("%.0f%%", 100*n.RecentLoss)
		}
		cli.Rowf(w, "%s\t%s\t%t\t%t\t%s\t"+mtuCell(mtu)+"%s\t%s\n", n.Node, n.Locator, n.Alive, n.Encrypted,
			strings.Join(n.NextHops, ", "), rtt, loss)
		w.addError(n.Node, "", n.ErrorDetail)
	}
	w.findings = s.Findings.WithCode(finding.PathLossy) // a lossy node counts as reached, so its row has no error
}

func printStatus(w *sheet, s status.Status) {
	cli.Rowf(w, "node\t%s\nlocator\t%s\nready\t%t\nsnapshot\t%d\nfdb\t%d\nneighbors\t%d\n",
		s.Node, s.Locator, s.Ready, s.Snapshot, s.FDBSize, s.Neighbors)
	cli.Rowf(w, "transport\t%s\n", s.Transport)
	if encrypted := slices.DeleteFunc(slices.Clone(s.Nodes), func(n status.Node) bool { return !n.Encrypted }); len(s.Nodes) > 0 {
		cli.Rowf(w, "encrypted\tto %d of %d nodes\n", len(encrypted), len(s.Nodes))
	}
	if s.Restarts != (status.Restarts{}) {
		cli.Rowf(w, "restarts\t%s\n", s.Restarts.String())
	}
	if s.GatewayReady != nil {
		cli.Rowf(w, "gateway ready\t%t\n", *s.GatewayReady)
	}
	for _, x := range s.External {
		state := "closed"
		if x.Open {
			state = "open"
		}
		cli.Rowf(w, "external port\t%s: %s is %s on this node\n", x.Network, x.Link, state)
	}
	w.findings = s.Findings
}

func printGateway(w *sheet, body []byte) error {
	var s report.Status
	if err := json.Unmarshal(body, &s); err != nil {
		return err
	}
	for _, d := range s.Databases {
		w.addProblem(d.Name, "", model.Fault{Cause: d.Error})
	}
	w.findings = s.Findings
	return s.Print(w)
}
