// SPDX-License-Identifier: Apache-2.0

package gateway

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	db "picot.dev/picot/gateway/ovsdb"
	"picot.dev/picot/gateway/static"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/ovn"
)

// world is a lab that the test changes at random. It records the changes, so that the test can compute the expected
// rows.
type world struct {
	*labRig
	rng     *rand.Rand
	nodes   map[string]string // the MAC of each other node, keyed by the node's IP address
	foreign map[string]string // the UUIDs of another program's static rows, keyed by "NETWORK IP"
	udns    int               // the current number of user-defined networks; the constant "followers", or one more
}

const followers = 3

func (w *world) inputs() Inputs {
	in := Inputs{Synced: true, Nodes: []static.Node{annotated("node1", ovn.NodeMAC, ovn.NodeIP4+"/16")}}
	for _, ip := range slices.Sorted(maps.Keys(w.nodes)) {
		in.Nodes = append(in.Nodes, annotated("node-"+ip, w.nodes[ip], ip+"/16"))
	}
	return in
}

func (w *world) address() string { return fmt.Sprintf("172.18.0.%d", 70+w.rng.IntN(5)) }

// flows installs the flows of ovn-kubernetes. It retries after a failure, because the patch ports briefly disappear
// when the southbound database is emptied.
func (w *world) flows(mode string) {
	w.until("flows "+mode, func() error {
		_, err := w.TryScript("flows", mode)
		return err
	})
}

// step performs one random event on the node, such as a crash or a new network, and returns its description.
func (w *world) step() string {
	switch w.rng.IntN(13) {
	case 0:
		name := []string{"ovsdb-nb", "ovsdb-sb", "ovsdb-ovs"}[w.rng.IntN(3)]
		w.Script("restart", name)
		return "kill " + name
	case 1:
		w.Script("restart", "ovs-vswitchd")
		w.flows("gate-off")
		return "kill ovs-vswitchd"
	case 2:
		w.flows("gate-off")
		return "ovn-kubernetes replaces the flows"
	case 3:
		w.Run("ovn-sbctl", "--all", "destroy", "MAC_Binding")
		return "all bindings are deleted"
	case 4:
		ip := w.address()
		w.nodes[ip] = []string{macA, macB, macC}[w.rng.IntN(3)]
		w.c.SetInputs(w.inputs())
		return "node " + ip + " has " + w.nodes[ip]
	case 5:
		ip := w.address()
		delete(w.nodes, ip)
		w.c.SetInputs(w.inputs())
		return "node " + ip + " goes"
	case 6:
		key := fmt.Sprint(w.rng.IntN(followers+1), " ", w.address())
		if id := w.foreign[key]; id != "" {
			w.Run("ovn-nbctl", "destroy", "Static_MAC_Binding", id)
			delete(w.foreign, key)
			return "another owner removes its row for " + key
		}
		network, ip, _ := strings.Cut(key, " ")
		out, err := w.Try("ovn-nbctl", "create", "Static_MAC_Binding", "logical_port="+gr(network), `ip="`+ip+`"`, `mac="`+macB+`"`, "override_dynamic_mac=true")
		if err != nil { // picot already has a row for this port and address
			return "another owner is refused a row for " + key
		}
		w.foreign[key] = strings.TrimSpace(out)
		return "another owner writes a row for " + key
	case 7:
		w.stop()
		w.run(w.inputs())
		return "a new process"
	case 8:
		w.Script("backup")
		return "backup of the southbound database"
	case 9:
		w.Script("restore")
		return "the southbound database is restored or emptied"
	case 10:
		if !w.cfg.LeaderOnly {
			return "nothing"
		}
		return "the leader moves to " + strings.TrimSpace(w.Script("failover"))
	case 11:
		if w.udns == followers {
			w.udns++
			w.Script("network", "4")
			return "a network is created"
		}
		w.udns--
		w.deleteRouter("4")
		// northd 26.03.1 crashes if it sees the removal of one switch and the addition of another at once.
		w.Run("ovn-nbctl", "--wait=sb", "--timeout=200", "ls-del", "ext_t.4_net_node1", "--", "ls-del", "t.4_net_node1")
		return "a network is deleted"
	}
	w.flows("gate-on")
	w.flows("gate-off")
	return "another owner stops flooding for a moment"
}

// wrong returns an error unless the flows and rows are in the state that is expected after picot has handled all
// events.
func (w *world) wrong() error {
	if !w.c.Ready() {
		return fmt.Errorf("not ready: %v", w.c.Findings())
	}
	ours, theirs := map[string]string{}, map[string]string{}
	for line := range strings.Lines(w.allStatic()) {
		f := strings.Split(strings.TrimSpace(line), ",")
		if len(f) != 5 || !strings.HasPrefix(f[2], "172.18.") {
			continue
		}
		if db.Owned(f[0]) {
			ours[f[1]+" "+f[2]] = f[3]
		} else {
			theirs[f[1]+" "+f[2]] = f[0]
		}
	}
	wantOurs, wantTheirs := map[string]string{}, map[string]string{}
	for key, id := range w.foreign {
		network, ip, _ := strings.Cut(key, " ")
		wantTheirs[gr(network)+" "+ip] = id
	}
	for _, n := range numbers(w.udns, "") {
		for ip, mac := range w.nodes {
			if w.foreign[n+" "+ip] == "" {
				wantOurs[gr(n)+" "+ip] = mac
			}
		}
	}
	if !maps.Equal(theirs, wantTheirs) || !maps.Equal(ours, wantOurs) {
		return fmt.Errorf("static rows of others %v, want %v; ours %v, want %v", theirs, wantTheirs, ours, wantOurs)
	}
	if n := strings.Count(w.ownFlows("breth0"), "\n"); n != 20 {
		return fmt.Errorf("picot has %d flows, want 20", n)
	}
	// Ignore the error: diff-flows exits with an error whenever it prints differences.
	diff, _ := w.Try("ovs-ofctl", "-O", "OpenFlow13", "diff-flows", filepath.Join(w.Dir(), "lab", "flows.gate-off"), "unix:"+w.Mgmt("breth0"))
	if strings.Count(diff, "cookie=0x7069636f74") != 20 || strings.Count(strings.TrimSpace(diff), "\n") != 19 {
		return fmt.Errorf("the flows differ from those of ovn-kubernetes by more than picot's:\n%s", diff)
	}
	rows := w.sb()
	for _, n := range append(numbers(w.udns, ""), "0") {
		if rows[gr(n)+" "+ovn.ExtIP4] != ovn.ExtMAC {
			w.PingBriefly("0", ovn.ExtIP4, 1)
			return fmt.Errorf("%s has %q for the external host", gr(n), rows[gr(n)+" "+ovn.ExtIP4])
		}
	}
	return nil
}

// After any sequence of random events, the flows and rows of other programs are unchanged, and every router has the
// bindings that it needs.
//
// PICOT_SCHEDULES sets the number of sequences, and PICOT_SEED the first seed. With PICOT_RAFT the northbound database
// is a Raft cluster, which needs a machine that is not overloaded.
func TestLabRandomSchedules(t *testing.T) {
	t.Parallel()
	count, seed := testkit.Size(2, 3), uint64(1)
	if n, err := strconv.Atoi(os.Getenv("PICOT_SCHEDULES")); err == nil {
		count = n
	}
	if n, err := strconv.ParseUint(os.Getenv("PICOT_SEED"), 10, 64); err == nil {
		seed = n
	}
	raft := os.Getenv("PICOT_RAFT") != ""
	r := newLab(t, ovn.Options{UDNs: followers, Raft: raft}, "gate-off", func(c *Config) {
		c.Static = StaticAlways
		c.LeaderOnly = raft
	})
	w := &world{labRig: r, udns: followers, nodes: map[string]string{}, foreign: map[string]string{}}
	r.start(w.inputs())
	for range count {
		w.rng = rand.New(rand.NewPCG(seed, 13))
		var steps []string
		for range 6 {
			steps = append(steps, w.step())
			t.Log(seed, steps[len(steps)-1])
		}
		what := fmt.Sprintf("seed %d: %s", seed, strings.Join(steps, "; "))
		r.until(what, w.wrong)
		t.Log(seed, "passed")
		seed++
	}
}
