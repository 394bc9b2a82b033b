// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/ipam"
)

// Every pod reaches every other pod by ping, TCP and UDP, in both networks and address families, unless isolation rules
// forbid it.
func TestFortyPodsOnTwoNetworks(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 38, 2)
	c.checkPeers(t, 40)
}

// Pods that all start and end at once leave no device, network namespace, endpoint, binding or packet buffer (chunk)
// behind.
func TestTwoHundredPodsLeaveNothing(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 0, 0)
	namespaces := func() string { return c.on(t, "node1", "ip netns") + c.on(t, "node2", "ip netns") }
	before := namespaces()
	c.scale(t, 200, 0)
	c.checkPorts(t, 200)
	c.checkBindings(t, c.peers(t))
	c.scale(t, 0, 0)
	c.checkPorts(t, 0)
	c.checkBindings(t, nil)
	testkit.Eventually(t, "network namespaces and chunks", func() error {
		for _, node := range nodes {
			var answer struct {
				Nodes [1]struct{ Result status.Status }
			}
			err := json.Unmarshal([]byte(c.run(t, "kubectl picot show status --nodes "+node+" -o json")), &answer)
			s := answer.Nodes[0].Result
			if f := s.Frames; err != nil || len(s.Ports) > 0 || f.Free+f.Fill != f.Total {
				return errors.Join(fmt.Errorf("%s has %d ports, and chunks %+v", node, len(s.Ports), f), err)
			}
		}
		for line := range strings.Lines(namespaces()) {
			if !strings.Contains(before, line) {
				return fmt.Errorf("network namespace %s", line)
			}
		}
		return nil
	})
}

// A pod of a StatefulSet that moves to the other node keeps its MAC and addresses, and the other pods reach it there.
func TestStatefulSetPodMoves(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 2, 1)
	before := c.peers(t)["db-0"]
	c.run(t, "kubectl cordon "+before[0].Spec.NodeName)
	defer c.run(t, "kubectl uncordon "+before[0].Spec.NodeName)
	out := c.run(t, fmt.Sprintf(`exec 3< <(kubectl -n peers exec deployment/peers -- /peer await %s)
		read -r <&3
		kubectl -n peers delete pod db-0 >/dev/null
		kubectl -n peers rollout status statefulset/db --timeout=3m >/dev/null
		ready=$(date +%%s%%3N)
		read -r answered <&3
		echo $((answered - ready))`, before[1].Spec.Addresses[0]))
	t.Logf("first answer, in ms after the pod was ready: %s", out)
	after := c.checkPeers(t, 3)["db-0"]
	for i := range before {
		if a, b := before[i].Spec, after[i].Spec; a.NodeName == b.NodeName || a.MAC != b.MAC || fmt.Sprint(a.Addresses) != fmt.Sprint(b.Addresses) {
			t.Errorf("%s had %s %s on %s, and has %s %s on %s", before[i].Name, a.MAC, a.Addresses, a.NodeName, b.MAC, b.Addresses, b.NodeName)
		}
	}
}

// A stream of numbered packets between two nodes loses nothing during a rolling upgrade of all agents, its rollback,
// and a rollout of a crashing version. PICOT_RATE sets the packets per second.
func TestUpgradeUnderNumberedPackets(t *testing.T) {
	c := start(t)
	c.install(t)
	// Without this CPU request, the sender cannot keep its packet rate. The next install takes it back.
	c.run(t, "kubectl -n peers set resources deployment/peers --requests=cpu=300m")
	c.scale(t, 2, 0)
	var ends []v1alpha1.NetworkEndpoint
	for _, endpoints := range c.peers(t) {
		ends = append(ends, endpoints[0])
	}
	from, to := ends[0], ends[1]
	if from.Spec.NodeName == to.Spec.NodeName {
		t.Fatalf("both pods are on %s", to.Spec.NodeName)
	}
	rate, err := strconv.Atoi(cmp.Or(os.Getenv("PICOT_RATE"), "50000"))
	testkit.Must(t, err)

	receiver := c.startCounter(t, to)
	receiver.read(t, new(string))
	sender := c.startPeer(t, from, fmt.Sprint("stream ", to.Spec.Addresses[0], " ", rate))
	const rolledOut = "; kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m"
	for _, rollout := range []struct {
		name string
		run  func()
	}{
		{"upgrade", func() { c.run(t, "kubectl -n picot-system rollout restart daemonset/picot-agent"+rolledOut) }},
		{"rollback", func() { c.run(t, "kubectl -n picot-system rollout undo daemonset/picot-agent"+rolledOut) }},
		{"crashing version", func() { c.upgradeToBroken(t) }},
	} {
		before := receiver.arrivedSoFar(t)
		rollout.run()
		during := receiver.arrivedSoFar(t) - before
		t.Logf("%s: %d packets arrived", rollout.name, during)
		if during == 0 {
			t.Errorf("%s: no packet arrived during the rollout", rollout.name)
		}
	}
	var sent, perSecond, arrived, twice int
	sender.Close()
	sender.read(t, &sent, &perSecond)
	receiver.Close()
	receiver.read(t, &arrived, &twice)

	t.Logf("%d packets sent, %d a second; %d arrived, %d twice", sent, perSecond, arrived, twice)
	if arrived != sent || twice > 0 {
		t.Errorf("%d packets were lost:\n%s", sent-arrived, c.try("kubectl picot show drops"))
	}
}

// peerCommand is the test program "peer", running in a pod. Close closes its standard input.
type peerCommand struct {
	io.WriteCloser
	out *bufio.Reader
}

func (c *cluster) startPeer(t *testing.T, in v1alpha1.NetworkEndpoint, args string) peerCommand {
	t.Helper()
	pod, _, _ := strings.Cut(in.Name, ".")
	return c.startPeerScript(t, "kubectl -n peers exec -i "+pod+" -- /peer "+args)
}

// startCounter starts "peer count" in the network namespace of an endpoint's pod. The command runs on the node, because
// its large socket buffer needs CAP_NET_ADMIN, which the pod does not have.
func (c *cluster) startCounter(t *testing.T, in v1alpha1.NetworkEndpoint) peerCommand {
	t.Helper()
	namespace := c.on(t, in.Spec.NodeName, "ip link show "+in.Spec.Interface+` | grep -oP "link-netns \K\S+"`)
	return c.startPeerScript(t, fmt.Sprintf("test/lab/cluster/cluster exec %s nsenter --net=/run/netns/%s %s/peer/peer count",
		in.Spec.NodeName, strings.TrimSpace(namespace), c.files))
}

func (c *cluster) startPeerScript(t *testing.T, script string) peerCommand {
	t.Helper()
	cmd := c.command(script + " 2>&1")
	input, err := cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, errors.Join(err, cmd.Start()))
	t.Cleanup(func() {
		input.Close()
		_ = cmd.Wait() // the test checks the command's output instead of its exit status
	})
	return peerCommand{input, bufio.NewReader(out)}
}

// read reads the next line that the command prints, and parses the line into values.
func (p peerCommand) read(t *testing.T, values ...any) {
	t.Helper()
	line, _ := p.out.ReadString('\n')
	if _, err := fmt.Sscan(line, values...); err != nil {
		t.Fatalf("peer printed %q: %v", line, err)
	}
}

// arrivedSoFar asks "peer count" how many packets it has received.
func (p peerCommand) arrivedSoFar(t *testing.T) (packets int) {
	t.Helper()
	_, err := fmt.Fprintln(p)
	testkit.Must(t, err)
	p.read(t, &packets)
	return packets
}

// install installs picot with the commands of the installation guide, unless picot is already installed. It first
// removes the Multus of an earlier test.
func (c *cluster) install(t *testing.T) {
	t.Helper()
	c.removeMultus(t)
	c.run(t, `kubectl get crd networks.picot.dev || kubectl apply -f deploy/data.yaml
		kubectl apply -f deploy/install.yaml
		kubectl -n picot-system rollout status deployment/picot-controller --timeout=5m
		kubectl -n picot-system rollout status daemonset/picot-agent --timeout=5m
		kubectl apply -f test/e2ecluster/testdata/peers.yaml`)
}

// applyWith returns a script that applies the manifests with these values of the chart.
func (c *cluster) applyWith(values string) string {
	return fmt.Sprintf("scripts/render-chart %[1]s --set %[2]s; kubectl apply -f %[1]s/data.yaml -f %[1]s/install.yaml", c.files+"/rendered", values)
}

// rollOut returns a script that replaces the agents' settings with one line of YAML, which starts a rollout.
func rollOut(settings string) string {
	return `kubectl -n picot-system patch daemonset picot-agent \
		-p '{"spec": {"template": {"metadata": {"annotations": {"picot.dev/settings": "` + settings + `"}}}}}'`
}

// defaultSettings is a line of settings that keeps all default values.
const defaultSettings = "log-level: info"

// scale deletes all pods of the Deployment peers and the StatefulSet db, and starts the given numbers of new ones,
// spread over the nodes.
func (c *cluster) scale(t *testing.T, peers, db int) {
	t.Helper()
	for _, n := range [][2]int{{0, 0}, {peers, db}} {
		c.run(t, fmt.Sprintf("kubectl -n peers scale deployment/peers --replicas=%d; kubectl -n peers scale statefulset/db --replicas=%d", n[0], n[1]))
		c.settled(t, n[0]+n[1])
	}
}

// settled waits until exactly this number of pods exist and all of them are ready.
func (c *cluster) settled(t *testing.T, pods int) {
	t.Helper()
	c.run(t, fmt.Sprintf(`for set in deployment/peers statefulset/db; do kubectl -n peers rollout status $set --timeout=5m; done
		timeout 300 bash -c 'until [ $(kubectl -n peers get pods --no-headers | wc -l) = %d ]; do sleep 0.5; done'`, pods))
}

// peers returns the endpoints of each pod, sorted by name.
func (c *cluster) peers(t *testing.T) map[string][]v1alpha1.NetworkEndpoint {
	t.Helper()
	var list v1alpha1.NetworkEndpointList
	c.get(t, "-n peers networkendpoints", &list)
	pods := map[string][]v1alpha1.NetworkEndpoint{}
	for _, e := range list.Items {
		pod, _, _ := strings.Cut(e.Name, ".")
		pods[pod] = append(pods[pod], e)
	}
	return pods
}

// get decodes the output of "kubectl get -o json" for the given objects into list.
func (c *cluster) get(t *testing.T, objects string, list any) {
	t.Helper()
	if err := json.Unmarshal([]byte(c.run(t, "kubectl get -o json "+objects)), list); err != nil {
		t.Fatalf("read %s: %v", objects, err)
	}
}

// checkPeers checks the number of pods, and that each pod reaches exactly the pods that it may reach. It also checks
// that the API server has the FDBEntries and Neighbors of these pods, and no others.
func (c *cluster) checkPeers(t *testing.T, want int) map[string][]v1alpha1.NetworkEndpoint {
	t.Helper()
	pods := c.peers(t)
	on := map[string]int{}
	for _, endpoints := range pods {
		on[endpoints[0].Spec.NodeName]++
	}
	if len(pods) != want || len(on) != len(nodes) {
		t.Fatalf("pods with endpoints: %v, want %d on %d nodes", on, want, len(nodes))
	}
	c.checkBindings(t, pods)

	var wait sync.WaitGroup
	turn := make(chan struct{}, 4)
	for name := range pods {
		wait.Go(func() {
			turn <- struct{}{}
			defer func() { <-turn }()
			questions, asked := questionsOf(name, pods)
			out := c.try(fmt.Sprintf("kubectl -n peers exec -i %s -- /peer check <<<'%s'", name, strings.TrimSpace(questions)))
			if out != fmt.Sprintln("asked", asked) {
				t.Errorf("from %s on %s:\n%s", name, pods[name][0].Spec.NodeName, out)
			}
		})
	}
	wait.Wait()
	return pods
}

// questionsOf returns the input of "peer check" for a pod: a list of the addresses to contact. It also returns the
// number of checks that this input causes.
func questionsOf(name string, pods map[string][]v1alpha1.NetworkEndpoint) (text string, asked int) {
	var east v1alpha1.IPAddress
	for other, endpoints := range pods {
		if other == name {
			continue
		}
		east = endpoints[0].Spec.Addresses[0]
		for i, to := range endpoints {
			from := pods[name][i]
			for _, ip := range to.Spec.Addresses {
				who := other
				if to.Spec.Network == "east" && to.Spec.PodLabels["app"] != from.Spec.PodLabels["app"] {
					who = "-"
				}
				text += fmt.Sprintf("net%d %s %s\n", i+1, ip, who)
				asked += 3
			}
		}
	}
	// The last line checks that an address of the network east does not answer in the network west.
	return text + fmt.Sprintf("net2 %s -\n", east), asked + 3
}

// checkBindings compares FDBEntries and Neighbors with the endpoints.
func (c *cluster) checkBindings(t *testing.T, pods map[string][]v1alpha1.NetworkEndpoint) {
	t.Helper()
	want := map[string]string{}
	for _, endpoints := range pods {
		for _, e := range endpoints {
			if !meta.IsStatusConditionTrue(e.Status.Conditions, v1alpha1.ConditionReady) {
				t.Errorf("NetworkEndpoint %s is not ready: %v", e.Name, e.Status.Conditions)
			}
			mac, err := net.ParseMAC(string(e.Spec.MAC))
			if err != nil {
				t.Fatal(err)
			}
			where := fmt.Sprintf("%s at %s, %s", e.Spec.MAC, e.Spec.NodeName, e.Name)
			want[model.FDBName(string(e.Spec.Network), [6]byte(mac))] = where
			for _, ip := range e.Spec.Addresses {
				want[model.NeighborName(string(e.Spec.Network), netip.MustParseAddr(string(ip)))] = where
			}
		}
	}
	var macs v1alpha1.FDBEntryList
	c.get(t, "fdb -l 'picot.dev/network in (east,west)'", &macs)
	got := map[string]string{}
	for _, m := range macs.Items {
		got[m.Name] = fmt.Sprintf("%s at %s, %s", m.Spec.MAC, m.Status.ManagingNode, m.Status.Endpoint.Name)
	}
	for _, n := range c.boundNeighbors(t) {
		got[n.Name] = fmt.Sprintf("%s at %s, %s", n.Status.MAC, n.Status.ManagingNode, n.Status.Endpoint.Name)
	}
	for name, where := range want {
		if got[name] != where {
			t.Errorf("binding %s is %q, want %q", name, got[name], where)
		}
		delete(got, name)
	}
	for name, where := range got {
		t.Errorf("the binding %s belongs to no endpoint: %s", name, where)
	}
}

// boundNeighbors returns the Neighbors of the peers' networks, once none of them only reserves an address. An ADD that
// was killed or ran out of time can leave a reservation, which the controller must delete after a minute or two.
func (c *cluster) boundNeighbors(t *testing.T) []v1alpha1.Neighbor {
	t.Helper()
	var list v1alpha1.NeighborList
	testkit.Eventually(t, "no address is only reserved", func() error {
		list.Items = nil
		c.get(t, "neigh -l 'picot.dev/network in (east,west)'", &list)
		for _, n := range list.Items {
			if ipam.Reserved(&n) {
				return fmt.Errorf("%s is reserved for %s", n.Name, n.Status.Endpoint.Name)
			}
		}
		return nil
	})
	return list.Items
}

// A pod with picot's networks still reaches a Service through its primary network.
func TestServicesKeepWorking(t *testing.T) {
	c := startSideBySide(t)
	defer c.try("kubectl -n peers delete service/web pod/web pod/client --now")
	c.run(t, `for pod in web client; do
			kubectl -n peers run $pod --image=busybox:1.35 --annotations=picot.dev/networks=west --overrides='{"spec": {"nodeName": "node1"}}' -- httpd -f -h /etc
		done
		ip=$(kubectl -n peers expose pod web --port=80 -o jsonpath={.spec.clusterIP})
		kubectl -n peers wait --for=condition=Ready pod/web pod/client --timeout=3m
		timeout 60 bash -c "until kubectl -n peers exec client -- timeout 3 wget -qO- http://$ip/hostname | grep -x web; do sleep 1; done"`)
}
