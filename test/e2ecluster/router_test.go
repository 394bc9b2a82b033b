// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
)

const (
	routerExample = "examples/masquerade.yaml"
	inRouters     = "kubectl -n picot-routers "
	echoPort      = "7"
)

// outsideAddresses are the addresses of the lab's machine "outside".
var outsideAddresses = []string{"198.51.100.2", "2001:db8::2"}

// Pods reach a Service and a server outside the cluster through the routers of the example.
func TestRouter(t *testing.T) {
	c := startSideBySide(t)
	s := c.startSite(t)
	c.run(t, "kubectl apply -f "+routerExample+"; sed s/office/twin/ "+routerExample+" | kubectl apply -f -")
	// The pod "twin" has the same addresses and node as the pod "first". It is in another network with the same
	// prefixes.
	c.run(t, memberPod("first", "office", "node1", 9)+memberPod("twin", "twin", "node1", 9)+memberPod("second", "office", "node2", 10)+
		inRouters+"rollout status deployment --timeout=4m; kubectl wait --for=condition=Ready pod/first pod/twin pod/second --timeout=4m")
	first := c.podMember(t, "first", "office")
	twin := c.podMember(t, "twin", "twin")
	second := c.podMember(t, "second", "office")
	for _, m := range []member{first, twin, second} {
		s.checkWayOut(t, m)
	}
	s.checkTraces(t, first)
	s.checkEqualAddresses(t, first, twin)
	s.checkFailover(t, first, second)
	s.checkDrains(t, first, second)
}

// site is a cluster with the pod and the Service of testdata/router.yaml.
type site struct {
	*cluster
	server     string   // the path of the pod's network namespace
	clusterIPs []string // the Service's addresses, one of each family
}

// startSite starts the server outside the cluster, the server pod and its Service. The pods that kubectl run has
// created in the namespace default, the routers and the routers' Networks are deleted when the test ends.
func (c *cluster) startSite(t *testing.T) *site {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.try(inRouters + "logs --prefix -l router; kubectl get nep -A -o wide; kubectl picot status; kubectl picot show drops"))
		}
		c.try(`kubectl delete service/server pod/server; kubectl delete pods -l run --now; kubectl delete namespace picot-routers
			for name in office twin; do
				kubectl annotate network $name picot.dev/allow-disruption=true && kubectl delete network $name
			done`)
	})
	c.explainFailure(t)
	c.run(t, `kubectl wait --for=create serviceaccount/default
		kubectl apply -f test/e2ecluster/testdata/router.yaml; kubectl wait --for=condition=Ready pod/server --timeout=4m`)
	s := &site{cluster: c, server: c.podNamespace(t, "server")}
	s.clusterIPs = strings.Fields(c.run(t, "kubectl get service server -o jsonpath='{.spec.clusterIPs[*]}'"))
	if len(s.clusterIPs) != 2 {
		t.Fatalf("the Service has the addresses %q, want one of each family", s.clusterIPs)
	}
	serveEcho(t, s.server)
	serveEcho(t, c.namespaceOf(t, "outside"))
	return s
}

// namespaceOf returns the path of the network namespace of a node, or of the machine control or outside.
func (c *cluster) namespaceOf(t *testing.T, machine string) string {
	t.Helper()
	return "/proc/" + strings.TrimSpace(c.run(t, "cat "+c.dir()+"/"+machine+"/pid")) + "/ns/net"
}

// podNamespace returns the path of the network namespace of a pod that has busybox.
func (c *cluster) podNamespace(t *testing.T, pod string) string {
	t.Helper()
	inode := strings.Trim(c.run(t, "kubectl exec "+pod+" -- readlink /proc/1/ns/net"), "net:[]\n")
	return "/proc/" + strings.TrimSpace(c.run(t, "lsns --type net --noheadings --output NS,PID | awk '$1 == "+inode+" {print $2}'")) + "/ns/net"
}

// serveEcho listens on echoPort in a network namespace until the test ends. It answers each UDP packet with the
// sender's address and port. On a TCP connection it writes that address and port as one line, and then echoes all data.
func serveEcho(t *testing.T, namespace string) {
	t.Helper()
	var tcp net.Listener
	var udp net.PacketConn
	testkit.Must(t, netns.DoAt(namespace, func() (err error) {
		tcp, err = net.Listen("tcp", ":"+echoPort)
		if err == nil {
			udp, err = net.ListenPacket("udp", ":"+echoPort)
		}
		return err
	}))
	var workers sync.WaitGroup
	t.Cleanup(func() {
		tcp.Close()
		udp.Close()
		workers.Wait()
	})
	workers.Go(func() {
		for {
			_, from, err := udp.ReadFrom(make([]byte, 1))
			if err != nil {
				return
			}
			_, _ = udp.WriteTo([]byte(from.String()), from) // the client reports a missing answer
		}
	})
	workers.Go(func() {
		for {
			conn, err := tcp.Accept()
			if err != nil {
				return
			}
			workers.Go(func() {
				defer conn.Close()
				defer context.AfterFunc(t.Context(), func() { conn.Close() })()
				fmt.Fprintln(conn, conn.RemoteAddr())
				_, _ = io.Copy(conn, conn) // the client compares the echo
			})
		}
	})
}

// member is a pod or a guest in a network with routers.
type member struct {
	name, network string
	namespace     string // the path of a pod's network namespace
	// dial opens a TCP connection from the member to echoPort of an address.
	dial func(address string) (net.Conn, error)
	// shell runs a command in the member, and returns its output.
	shell func(command string) string
}

// memberPod returns a script that creates a pod whose default routes lead into a network. The argument "host" is the
// last number of the pod's addresses.
func memberPod(name, network, node string, host int) string {
	return fmt.Sprintf(`kubectl run %s --image=busybox:1.35 --overrides='{"spec": {"nodeName": %q, "terminationGracePeriodSeconds": 0}}' \
		--annotations='picot.dev/networks=[{"name": %q, "ips": ["10.30.0.%[4]d", "fd00:300::%[4]d"], "default-route": []}]' -- sleep 3600
		`, name, node, network, host)
}

// podMember returns the member for a pod that memberPod created. The member's dial function returns an error if the
// pod's routes send the connection through eth0.
func (c *cluster) podMember(t *testing.T, name, network string) member {
	t.Helper()
	m := member{name: name, network: network, namespace: c.podNamespace(t, name)}
	own := strings.Fields(c.run(t, "kubectl get nep "+name+".net1 -o jsonpath='{.spec.addresses[*]}'"))
	m.shell = func(command string) string { return c.try("kubectl exec " + name + " -- " + command) }
	m.dial = func(address string) (net.Conn, error) {
		conn, err := dialFrom(m.namespace, "tcp", net.JoinHostPort(address, echoPort))
		if err == nil && !slices.Contains(own, hostOf(conn.LocalAddr().String())) {
			return nil, errors.Join(fmt.Errorf("the pod connected from %s, want one of %s", conn.LocalAddr(), own), conn.Close())
		}
		return conn, err
	}
	return m
}

// routers returns the names of a network's router pods, keyed by the pods' addresses in the cluster's primary network.
// It leaves out pods that are terminating.
func (c *cluster) routers(t *testing.T, network string) map[string]string {
	t.Helper()
	var pods corev1.PodList
	c.get(t, "-n picot-routers pods -l router="+network, &pods)
	names := map[string]string{}
	for _, pod := range pods.Items {
		for _, address := range pod.Status.PodIPs {
			if pod.DeletionTimestamp == nil {
				names[address.IP] = pod.Name
			}
		}
	}
	return names
}

// checkWayOut checks that a member (a pod or a guest) reaches the Service and the server outside the cluster through a
// router of the member's network. It uses both address families and full-size packets.
func (s *site) checkWayOut(t *testing.T, m member) {
	t.Helper()
	routers := s.routers(t, m.network)
	connect := func(address string) (source string, err error) {
		conn, err := m.dial(address)
		if err != nil {
			return "", err
		}
		defer conn.Close()
		return echo(conn)
	}
	used := map[string]bool{}
	for _, address := range slices.Repeat(s.clusterIPs, 8) {
		testkit.Eventually(t, m.name+" to reach "+address, func() error {
			source, err := connect(address)
			if err == nil {
				used[routers[source]] = true
			}
			return err
		})
	}
	if len(used) != 1 || used[""] {
		t.Fatalf("the Service saw %s as the pods %v, want one of its routers: %v", m.name, used, routers)
	}
	// The outside server has no route to the network, and the nodes masquerade only the addresses of the cluster's
	// pods. So a connection from the member's address can succeed only through a router.
	for i, address := range outsideAddresses {
		if _, err := connect(address); err != nil {
			t.Errorf("connect from %s to %s: %v", m.name, address, err)
		}
		headers := []int{20 + 8, 40 + 8}[i]
		out := m.shell(fmt.Sprintf("ping -c 3 -i 0.3 -W 5 -s %d %s", 1500-headers, address))
		if !strings.Contains(out, " bytes from ") {
			t.Errorf("%s got no answer to packets of 1500 bytes:\n%s", m.name, out)
		}
	}
}

// echo sends 256 KiB over a connection to serveEcho, and checks that the same bytes return. It returns the source
// address that the server saw.
func echo(conn net.Conn) (source string, err error) {
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	input := bufio.NewReader(conn)
	line, err := input.ReadString('\n')
	source = hostOf(strings.TrimSpace(line))
	if source == "" {
		return "", errors.Join(fmt.Errorf("the server's first line is %q", line), err)
	}
	sent, got := make([]byte, 16<<10), make([]byte, 16<<10)
	for range 16 {
		rand.Read(sent)
		_, err = conn.Write(sent)
		if err == nil {
			_, err = io.ReadFull(input, got)
		}
		if err != nil || !bytes.Equal(sent, got) {
			return "", errors.Join(errors.New("the server did not return the bytes that it was sent"), err)
		}
	}
	return source, nil
}

// hostOf returns the address of "ADDRESS:PORT", or "" for any other text.
func hostOf(text string) string {
	host, _, _ := net.SplitHostPort(text)
	return host
}

// checkTraces traces a packet from m (a pod or a guest) to the server outside the cluster. The trace must end at the
// router that really carries the flows of m.
func (s *site) checkTraces(t *testing.T, m member) {
	t.Helper()
	want := "picot would deliver it to pod picot-routers/" + s.activeRouter(t, m)
	if out := s.try("kubectl picot trace -v " + m.name + " 198.51.100.1"); !strings.Contains(out, want) {
		t.Fatalf("the trace lacks %q:\n%s", want, out)
	}
}

// activeRouter returns the name of the router pod through which m (a pod or a guest) reaches the Service.
func (s *site) activeRouter(t *testing.T, m member) (name string) {
	t.Helper()
	routers := s.routers(t, m.network)
	openFlow(t, m, s.clusterIPs[0], func(source string) bool {
		name = routers[source]
		return name != ""
	}).Close()
	return name
}

// checkEqualAddresses checks that pods of different networks can have connections with the same addresses and ports at
// the same time, each through a router of its own network.
func (s *site) checkEqualAddresses(t *testing.T, pods ...member) {
	t.Helper()
	for n, address := range slices.Concat(s.clusterIPs, outsideAddresses) {
		conns := make([]net.Conn, len(pods))
		for i, m := range pods {
			testkit.Must(t, netns.DoAt(m.namespace, func() (err error) {
				d := net.Dialer{Timeout: time.Minute, LocalAddr: &net.TCPAddr{Port: 20000 + n}}
				conns[i], err = d.Dial("tcp", net.JoinHostPort(address, echoPort))
				return err
			}))
			defer conns[i].Close()
			if a, b := conns[0].LocalAddr().String(), conns[i].LocalAddr().String(); a != b {
				t.Fatalf("the pods connected from %s and %s, want the same source", a, b)
			}
		}
		for i, m := range pods {
			source, err := echo(conns[i])
			if err != nil || (slices.Contains(s.clusterIPs, address) && s.routers(t, m.network)[source] == "") {
				t.Errorf("%s saw %s as %q, want a router of the network %s: %v", address, m.name, source, m.network, err)
			}
		}
	}
}
