// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
	"picot.dev/picot/test/lab/testnet"
)

const (
	servicesPath = "/api/v1/namespaces/default/services/"
	slicesPath   = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/"
	zone         = ".default.svc.cluster.local."
	clusterDNS   = "10.96.0.10"
)

// namesLab is a cluster with CoreDNS and picot-names, the controller that writes EndpointSlices for DNS.
type namesLab struct {
	*kubelab.Cluster
	outside  *testnet.NS // the cluster's own network, in which CoreDNS runs
	resolver *net.Resolver
}

// run runs a command until the test ends, and prints its output if the test fails.
func (l *namesLab) run(cmd *exec.Cmd) *exec.Cmd {
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	testkit.Must(l.T, cmd.Start())
	l.T.Cleanup(func() {
		_ = cmd.Wait()
		if l.T.Failed() {
			l.T.Logf("log of %v:\n%s", cmd.Args, kubelab.LastLines(out.String(), 30))
		}
	})
	return cmd
}

// startNames starts a replica of picot-names with the service account of deploy/options/names.yaml.
func (l *namesLab) startNames() *exec.Cmd {
	dir := l.T.TempDir()
	kubelab.WriteKubeconfig(l.T, filepath.Join(dir, "kubeconfig"), l.Server.TokenConfig(l.T, "picot-names", ""))
	return l.run(exec.CommandContext(l.T.Context(), lab.ControllerProgram(kubelab.Picot()), "names", "--kubeconfig", filepath.Join(dir, "kubeconfig"), "--run-dir", dir))
}

// startDNS runs CoreDNS at the address of the cluster's DNS.
func (l *namesLab) startDNS() {
	t := l.T
	image := testkit.RequireCached(t, "coredns", "test/lab/coredns/image")
	l.outside = testnet.New(t, "outside")
	l.outside.Addr(t, "lo", clusterDNS+"/32")
	relay(t, l.outside, strings.TrimPrefix(l.Server.Config().Host, "https://"))
	kubeconfig := filepath.Join(l.ConfigDir, "dns.kubeconfig")
	corefile := filepath.Join(l.ConfigDir, "Corefile")
	kubelab.WriteKubeconfig(t, kubeconfig, l.Server.Config())
	testkit.Must(t, os.WriteFile(corefile, []byte(".:53 {\nkubernetes cluster.local in-addr.arpa ip6.arpa {\nkubeconfig "+kubeconfig+" lab\n}\n}\n"), 0o600))
	l.run(l.outside.Command(t.Context(), filepath.Join(filepath.Dir(image), "coredns"), "-conf", corefile))
	l.resolver = &net.Resolver{PreferGo: true, Dial: func(_ context.Context, network, _ string) (c net.Conn, err error) {
		err = l.outside.Do(func() (err error) {
			c, err = net.Dial(network, clusterDNS+":53")
			return err
		})
		return c, err
	}}
}

// relay listens on a loopback address in the given namespace, and forwards each TCP connection to the same address in
// the test's own namespace.
func relay(t *testing.T, from *testnet.NS, address string) {
	var in net.Listener
	testkit.Must(t, from.Do(func() (err error) {
		in, err = net.Listen("tcp", address)
		return err
	}))
	t.Cleanup(func() { in.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	go func() {
		for near, err := in.Accept(); err == nil; near, err = in.Accept() {
			far, err := net.Dial("tcp", address)
			if err != nil {
				near.Close()
				continue
			}
			go pipe(near, far)
			go pipe(far, near)
		}
	}()
}

func (l *namesLab) addService(name, network, app, spec string) {
	l.Server.Apply(l.T, fmt.Sprintf(`{apiVersion: v1, kind: Service, spec: {ports: [{name: sql, port: 5432}], %s},
  metadata: {name: %s, annotations: {picot.dev/network: %s, picot.dev/selector: app=%s}}}`, spec, name, network, app))
}

func (l *namesLab) setApp(pod, app string) {
	l.Server.Patch(l.T, kubelab.PodsPath+pod, `{"metadata": {"labels": {"app": "`+app+`"}}}`)
}

func (l *namesLab) setReady(pod string, ready corev1.ConditionStatus) {
	l.Server.Patch(l.T, kubelab.PodsPath+pod+"/status", `{"status": {"conditions": [{"type": "Ready", "status": "`+string(ready)+`"}]}}`)
}

// wantRecords waits until a name has exactly the addresses of these interfaces.
func (l *namesLab) wantRecords(name string, of ...identity) {
	l.T.Helper()
	var want []string
	for _, id := range of {
		want = append(want, id.v4, id.v6)
	}
	slices.Sort(want)
	l.Eventually("the records of "+name, func() error {
		got, err := l.resolver.LookupHost(l.T.Context(), name+zone)
		if err != nil && !strings.Contains(err.Error(), "no such host") {
			return err
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

// published reads the EndpointSlices that picot wrote for a Service. It returns the pod name for each address in the
// slices, and the slices' resource versions.
func (l *namesLab) published(service string) (pods, versions []string) {
	list, err := l.API.EndpointSlices("default").List(l.T.Context(), metav1.ListOptions{
		LabelSelector: "endpointslice.kubernetes.io/managed-by=picot.dev,kubernetes.io/service-name=" + service})
	testkit.Must(l.T, err)
	for _, x := range list.Items {
		versions = append(versions, x.ResourceVersion)
		for _, e := range x.Endpoints {
			pods = append(pods, e.TargetRef.Name)
		}
	}
	return pods, versions
}

func (l *namesLab) wantPublished(service string, want ...string) {
	l.T.Helper()
	l.Eventually("the slices of "+service, func() error {
		if got, _ := l.published(service); !slices.Equal(got, want) {
			return fmt.Errorf("got the pods %v, want %v", got, want)
		}
		return nil
	})
}

func (l *namesLab) wantServiceEvent(service, reason, remedy string) {
	l.T.Helper()
	testkit.Until(l.T, "an Event "+reason+" of Service "+service, func() bool {
		var list corev1.EventList
		l.Read("/api/v1/namespaces/default/events?fieldSelector=involvedObject.kind=Service,involvedObject.uid="+l.Server.UID(l.T, servicesPath+service), &list)
		return slices.ContainsFunc(list.Items, func(e corev1.Event) bool { return e.Reason == reason && strings.Contains(e.Message, remedy) })
	})
}

// A real CoreDNS resolves a Service to the addresses that the Service's pods have in the Network. CoreDNS reads these
// addresses from the EndpointSlices that picot writes.
func TestServicesNameTheirNetwork(t *testing.T) {
	t.Parallel()
	l := &namesLab{Cluster: kubelab.New(t)}
	testkit.RequireTool(t, "unshare", "setpriv", "dhclient", "tcpdump")
	testkit.Must(t, l.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, `mtu: 1380
gateway: {addresses: [10.0.0.1, "fd00:10::1"]}
grants: [{namespaces: [default], roles: [Router]}]
routes: [{to: 0.0.0.0/0, via: [10.0.0.2]}]
dhcp: {dnsServers: [10.96.0.10], searchDomains: [svc.cluster.local]}`))
	l.Server.InstallKubeVirt(t)
	applyOption(l.Cluster, "names.yaml")
	guest := addDHCPGuest(l.Cluster, dhcpClients()[0], "red", 10)
	l.StartAgents(0)
	first := l.startNames()
	l.startDNS()

	db := l.checkPods()
	l.checkMistakes()
	l.startNames()
	l.checkGuest(guest, db)
	_, before := l.published("db")
	testkit.Must(t, first.Process.Signal(syscall.SIGTERM), first.Wait())
	l.checkVM()
	if _, after := l.published("db"); !slices.Equal(before, after) {
		t.Errorf("the second replica rewrote slices that were up to date: versions %v, then %v", before, after)
	}
	l.Server.Patch(t, servicesPath+"db", `{"metadata": {"annotations": null}}`)
	l.wantPublished("db")
	l.Server.Delete(t, servicesPath+"vms")
	l.wantPublished("vms")
	l.checkRights()
}

// checkPods checks that DNS records follow the labels and the readiness of pods. It leaves the Service db with one
// ready pod, and returns that pod's addresses.
func (l *namesLab) checkPods() identity {
	t := l.T
	l.addService("db", "red", "db", "clusterIP: None")
	a := identityOf(l.Cluster, ownedPod(l.Cluster, l.N1, "a", `{"metadata": {"labels": {"app": "db"}}}`))
	// A Pod's host name is immutable, so replace the Pod object that the test's simulated container runtime has
	// created.
	member := ownedPod(l.Cluster, l.N2, "db-0", "{}")
	testkit.Must(t, l.API.Core().Pods("default").Delete(t.Context(), "db-0", *metav1.NewDeleteOptions(0)))
	l.Server.Apply(t, `{apiVersion: v1, kind: Pod, metadata: {name: db-0, labels: {app: db}},
  spec: {hostname: db-0, subdomain: db, nodeName: node2, containers: [{name: c, image: none}]}}`)
	db := identityOf(l.Cluster, member)
	// A tenant can forge the network-status annotation and status.podIP, so picot must publish no address from these
	// two fields.
	runningPod(l.Cluster, "forger", `labels: {app: db}, annotations: {`+kubelab.NetworkStatus+`: '[{"name": "red", "ips": ["10.0.0.1"]}]'}`, "")
	l.Server.Patch(t, kubelab.PodsPath+"forger/status", `{"status": {"podIP": "10.0.0.1"}}`)
	l.setReady("forger", corev1.ConditionTrue)

	l.setReady("db-0", corev1.ConditionTrue)
	l.wantRecords("db", db)
	l.wantRecords("db-0.db", db)
	_, srv, err := l.resolver.LookupSRV(t.Context(), "sql", "tcp", "db"+zone)
	if err != nil || len(srv) == 0 || srv[0].Target != "db-0.db"+zone || srv[0].Port != 5432 {
		t.Errorf("SRV lookup of db: got %v, %v, want db-0 with port 5432", srv, err)
	}
	if names, err := l.resolver.LookupAddr(t.Context(), db.v4); !slices.Equal(names, []string{"db-0.db" + zone}) {
		t.Errorf("PTR lookup: got %v, %v, want the name of db-0", names, err)
	}
	for _, change := range []struct{ add, remove func() }{
		{func() { l.setReady("a", corev1.ConditionTrue) }, func() { l.setReady("a", corev1.ConditionFalse) }},
		{func() { l.setReady("a", corev1.ConditionTrue) }, func() { l.setApp("a", "web") }},
		{func() { l.setApp("a", "db") }, func() { l.Server.Delete(t, kubelab.PodsPath+"a") }},
	} {
		change.add()
		l.wantRecords("db", a, db)
		change.remove()
		l.wantRecords("db", db)
	}
	pods, _ := l.published("db")
	testkit.Must(t, l.API.EndpointSlices("default").DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	testkit.Until(t, "the deleted slices to return", func() bool {
		now, _ := l.published("db")
		return len(now) == len(pods)
	})
	return db
}

// foreignSlice returns an EndpointSlice as JSON. The argument "more" holds further fields of its metadata.
func foreignSlice(name, labels, more string) string {
	return fmt.Sprintf(`{"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
  "endpoints": [{"addresses": ["10.88.0.5"]}], "metadata": {"name": %q, "labels": {%s}%s}}`, name, labels, more)
}

func (l *namesLab) checkMistakes() {
	l.addService("selecting", "red", "db", "clusterIP: None, selector: {app: db}")
	l.addService("balanced", "red", "db", "")
	l.addService("typo", "rde", "db", "clusterIP: None")
	l.addService("converted", "red", "db", "clusterIP: None")
	l.Server.Apply(l.T, foreignSlice("left", `"kubernetes.io/service-name": "converted", "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"`,
		`, "ownerReferences": [{"apiVersion": "v1", "kind": "Service", "name": "converted", "controller": true, "uid": "`+l.Server.UID(l.T, servicesPath+"converted")+`"}]`))
	l.wantServiceEvent("selecting", "ServiceInvalid", "instead of spec.selector")
	l.wantServiceEvent("balanced", "ServiceInvalid", "clusterIP: None")
	l.wantServiceEvent("typo", "ServiceWithoutAddresses", "picot.dev/network")
	l.wantServiceEvent("converted", "ServiceHasOldAddresses", "delete the Service")
	for _, service := range []string{"selecting", "balanced", "typo"} {
		if _, versions := l.published(service); len(versions) > 0 {
			l.T.Errorf("the invalid Service %s has %d EndpointSlices, want none", service, len(versions))
		}
	}
}

// checkGuest checks that a guest resolves a Service with the setup of docs/guides/names.md. The guest uses a real DHCP client
// and the C library's resolver.
func (l *namesLab) checkGuest(g *dhcpGuest, db identity) {
	g.boot()
	r := l.Runtime(l.N2)
	router := r.NewSandbox("router", `picot.dev/router: "true", picot.dev/next-hop-for: "0.0.0.0/0"`)
	kubelab.ConnectCluster(l.T, router, l.outside, 1)
	_, err := r.Add(r.Config("1.1.0", `"network": "red"`), router)
	testkit.Must(l.T, err)
	kubelab.StartRouter(l.T, router)
	l.Eventually("the guest to reach db by its name", func() error {
		out, err := g.Run(testkit.Context(l.T), "unshare", "--mount", "sh", "-ec",
			`mount -n --bind "$0" /etc/resolv.conf; RES_OPTIONS="timeout:1 attempts:1" ping -4 -n -c 1 -W 1 db.default`, filepath.Join(g.dir, g.client.resolver))
		if err == nil && !strings.Contains(out, "from "+db.v4+":") {
			err = fmt.Errorf("want an answer from %s:\n%s", db.v4, out)
		}
		return err
	})
}

// checkVM checks that a VM keeps its DNS name after a migration and a restart, although each new pod of the VM has a
// different name.
func (l *namesLab) checkVM() {
	l.addService("vms", "red", "vm", "clusterIP: None")
	l.Server.CreateVM(l.T, "oracle")
	instance := l.Server.StartVM(l.T, "oracle")
	launch := func(m *kubelab.Member) identity {
		id := identityOf(l.Cluster, m)
		l.setApp(m.PodName, "vm")
		l.setReady(m.PodName, corev1.ConditionTrue)
		return id
	}
	source := ownedPod(l.Cluster, l.N1, "source", instance)
	vm := launch(source)
	l.wantRecords("oracle.vms", vm)

	target := ownedPod(l.Cluster, l.N2, "target", instance)
	launch(target)
	l.wantPublished("vms", "source", "source")
	l.setReady("source", corev1.ConditionFalse)
	l.wantPublished("vms", "target", "target")
	l.wantRecords("oracle.vms", vm)
	l.StopPod(source)

	l.StopPod(target)
	l.wantRecords("vms")
	launch(ownedPod(l.Cluster, l.N1, "again", restartVM(l.Cluster, "oracle")))
	l.wantPublished("vms", "again", "again")
	l.wantRecords("oracle.vms", vm)
	l.wantRecords("vms", vm)
}

// checkRights checks that picot-names is the only picot account that may write EndpointSlices. Even picot-names may not
// write the EndpointSlices that kube-proxy uses.
func (l *namesLab) checkRights() {
	const managed, headless = `"endpointslice.kubernetes.io/managed-by": "picot.dev"`, `"service.kubernetes.io/headless": ""`
	const ours = managed + ", " + headless
	for _, x := range []struct{ account, method, path, body, refusal string }{
		{"picot-agent", http.MethodPost, slicesPath, foreignSlice("new", ours, ""), "cannot create"},
		{"picot-controller", http.MethodPost, slicesPath, foreignSlice("new", ours, ""), "cannot create"},
		{"picot-names", http.MethodPost, slicesPath, foreignSlice("new", managed, ""), "with the label"},
		{"picot-names", http.MethodPost, slicesPath, foreignSlice("new", headless, ""), "that picot.dev manages"},
		{"picot-names", http.MethodPut, slicesPath + "left", foreignSlice("left", ours, ""), "that picot.dev manages"},
		{"picot-names", http.MethodDelete, slicesPath + "left", "", "that picot.dev manages"},
		{"picot-names", http.MethodPost, "/apis/coordination.k8s.io/v1/namespaces/picot-system/leases", `{"metadata": {"name": "foreign"}}`, "only its own Lease"},
	} {
		if code, text := l.Request(l.Server.TokenConfig(l.T, x.account, ""), x.method, x.path, x.body); !strings.Contains(text, x.refusal) {
			l.T.Errorf("%s %s as %s: %d %s, want %q", x.method, x.path, x.account, code, text, x.refusal)
		}
	}
}
