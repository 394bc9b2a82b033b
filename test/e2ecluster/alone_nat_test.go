// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
)

const (
	inNAT = "kubectl -n picot-nat "
	// natRouters selects the routers of the Network acme-3, and natRouterStates prints what a restart of one would change.
	natRouters      = " -l nat.picot.dev/network=acme-3 "
	natRouterStates = inNAT + "get pods" + natRouters + "-o jsonpath='{.items[*].metadata.uid} {..restartCount}'"
	// lanHost and publicHost are addresses of the machine control, on the nodes' link and on that of the machine outside.
	lanHost, publicHost = "172.30.0.1", "198.51.100.1"
)

// kubelets are the addresses at which the nodes' kubelets listen.
var kubelets = []string{"172.30.0.11:10250", "172.30.0.12:10250"}

// natSite is a cluster with nat.enabled, in which a tenant has created examples/tenant-cloud.yaml.
type natSite struct {
	*tenantCluster
	site *site
	// member is in the Network acme-3. Like a VM, it has no other interface.
	member member
}

// A tenant's Network with spec.nat reaches the internet and nothing else, through upgrades and failures.
func TestNAT(t *testing.T) {
	c := startOn(t, "dual-stack")
	c.addNextTag(t)
	const install = helmInstall + " --wait --set nat.enabled=true,names.enabled=true"
	c.run(t, "kubectl create namespace picot-nat; (! "+install+" 2>&1) | grep 'it already exists'")
	c.run(t, "kubectl delete namespace picot-nat\n"+install)
	x := &natSite{tenantCluster: c.admitTenant(t), site: c.startSite(t)}
	c.explainNATFailure(t)
	serveEcho(t, c.namespaceOf(t, "control"))
	c.serveFileOutside(t)
	if !t.Run("a tenant builds its cloud", x.buildsItsCloud) {
		return
	}
	x.member = x.startNATMember(t, "member", "acme", "acme-3")
	t.Run("the cluster is closed", x.clusterIsClosed)
	t.Run("picot-nat runs no other code", x.runsNoOtherCode)
	t.Run("equal prefixes", x.equalPrefixes)
	t.Run("allow and deny", x.allowsAndDenies)
	t.Run("an upgrade breaks no connection", x.survivesAnUpgrade)
	t.Run("mistakes stay with the tenant", x.mistakesStayWithTheTenant)
	t.Run("drains", x.drains)
	t.Run("off and on", x.offAndOn)
	t.Run("twenty Networks", x.twentyNetworks)
	t.Run("a deleted Network", x.deletion)
	t.Run("a power failure", x.powerFailure)
}

// explainNATFailure logs the Events of the routers, and their logs and those of picot-nat, if the test fails.
func (c *cluster) explainNATFailure(t *testing.T) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.try(inNAT + "logs --prefix -l nat.picot.dev/network; " + inSystem + "logs -l app.kubernetes.io/name=picot-nat; " + inNAT + "events"))
		}
	})
}

// serveFileOutside answers each HTTP request to the machine outside with one line, until the test ends.
func (c *cluster) serveFileOutside(t *testing.T) {
	t.Helper()
	var l net.Listener
	testkit.Must(t, netns.DoAt(c.namespaceOf(t, "outside"), func() (err error) {
		l, err = net.Listen("tcp", ":80")
		return err
	}))
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "a file") })}
	go server.Serve(l) //nolint:errcheck // the client reports a missing answer
	t.Cleanup(func() { server.Close() })
}

// natNetwork returns a script that creates a Network with the prefix and the routers' addresses of the example's first
// subnet. more holds further fields of its spec.
func natNetwork(name, namespace, more string) string {
	return fmt.Sprintf(`kubectl apply --server-side -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": %q},
		"spec": {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": %q}}, "bandwidth": {"ingress": "1G", "egress": "1G"},
		"prefixes": ["10.200.4.0/24"], "gateway": {"addresses": ["10.200.4.1"]} %s}}'
		`, name, namespace, more)
}

const withNAT = `, "nat": {"addresses": ["10.200.4.2", "10.200.4.3", "10.200.4.4"]}`

func natIsReady(network string) string {
	return "kubectl wait --for=condition=NATReady --timeout=4m pnet/" + network + "\n"
}

func natMessage(network string) string {
	return "kubectl get pnet " + network + ` -o jsonpath='{.status.conditions[?(@.type=="NATReady")].message}'`
}

// startNATMember starts a pod with the default route of a Network, and takes its eth0 down.
func (c *cluster) startNATMember(t *testing.T, name, namespace, network string, overrides ...string) member {
	t.Helper()
	in := "kubectl -n " + namespace + " "
	c.run(t, fmt.Sprintf(`%srun %s --image=busybox:1.35 --annotations='picot.dev/networks=[{"name": %q, "default-route": []}]' \
		--overrides='{"spec": {"terminationGracePeriodSeconds": 0 %s}}' -- sleep 3600
		%[1]swait --for=condition=Ready pod/%[2]s --timeout=4m`, in, name, network, strings.Join(overrides, "")))
	m := member{name: name, network: network, namespace: c.podNamespace(t, "-n "+namespace+" "+name)}
	c.run(t, "nsenter --net="+m.namespace+" ip link set eth0 down")
	m.dial = func(address string) (net.Conn, error) {
		return dialFrom(m.namespace, "tcp", net.JoinHostPort(address, echoPort))
	}
	return m
}

// reaches waits until a member exchanges data with serveEcho at an address.
func reaches(t *testing.T, m member, address string) {
	t.Helper()
	testkit.Eventually(t, m.name+" to reach "+address, func() error {
		conn, err := m.dial(address)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = echo(conn)
		return err
	})
}

// rejection returns nil if a new connection to a listening socket fails with an error, and not with a timeout.
func rejection(m member, target string) error {
	conn, err := dialFrom(m.namespace, "tcp", target)
	if err == nil {
		conn.Close()
		return fmt.Errorf("%s has connected to %s", m.name, target)
	}
	if errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	return err
}

func (x *natSite) buildsItsCloud(t *testing.T) {
	x.run(t, inSystem+"rollout status deployment --timeout=4m")
	began := time.Now()
	x.run(t, x.asTenant+"kubectl apply --server-side -f examples/tenant-cloud.yaml\n"+natIsReady("acme-3"))
	t.Logf("NATReady was true after %v, including kubectl's time", time.Since(began))
	x.run(t, x.asTenant+`kubectl rollout status deployment --timeout=4m
		kubectl run other --image=busybox:1.35 --annotations=picot.dev/networks=acme-3 -- sleep 3600
		until kubectl exec deployment/app -- wget -qO- http://store:8080 | grep ^store-; do [ $SECONDS -lt 240 ]; sleep 1; done
		kubectl exec deployment/app -- wget -qO- http://`+outsideAddresses[0]+` | grep 'a file'
		kubectl wait --for=condition=Ready pod/other --timeout=4m
		kubectl exec other -- ping -c 1 -I net1 $(address app)
		kubectl exec other -- sh -c "! nc -w 2 $(address store) 8080"
		kubectl delete pod other --now
		[ $(kubectl get pnet acme-3 -o jsonpath={.metadata.generation}) = 1 ]
		kubectl patch pnet acme-3 --type=merge -p '{"spec": {"bandwidth": {"egress": "900M"}}}'`)
	x.run(t, inNAT+"wait --for=jsonpath={.status.readyReplicas}=2 replicaset/acme-3 --timeout=4m"+awaitHealth)
	if warnings := x.attachmentWarnings(t); len(warnings) > 0 {
		t.Errorf("there are Warning Events: %q", warnings)
	}
	x.awaitOutput(t, "trace -n acme deployment/app "+outsideAddresses[0]+" --exit-code", "masqueraded.*succeeded")
	x.awaitOutput(t, "trace -n acme deployment/app "+lanHost, "drops it.*nat.allow")
	t.Log(x.try("for pid in $(pgrep -f '^/picot router --config'); do grep -E 'RssAnon|RssFile' /proc/$pid/status; done"))
}

// clusterIsClosed also runs the routers of the other examples, whose members show that each target accepts connections.
func (x *natSite) clusterIsClosed(t *testing.T) {
	const files = " -f examples/masquerade.yaml -f examples/two-networks.yaml"
	x.run(t, "kubectl apply"+files+"\n"+inRouters+"rollout status deployment --timeout=4m")
	control := x.startNATMember(t, "control", "default", "office")
	x.run(t, `for side in east west; do
			kubectl -n picot-transit run $side --image=busybox:1.35 --annotations=picot.dev/networks=$side \
				--overrides='{"spec": {"terminationGracePeriodSeconds": 0}}' -- sleep 3600
		done
		kubectl -n picot-transit wait --for=condition=Ready pods --all --timeout=4m`)
	x.await(t, "kubectl -n picot-transit exec east -- ping -c 1 -W 1 $(kubectl -n picot-transit get nep west.net1 -o jsonpath='{.spec.addresses[0]}')")
	reaches(t, x.member, outsideAddresses[0])
	reaches(t, control, outsideAddresses[0])
	targets := []string{
		kubelets[0], kubelets[1], "10.96.0.1:443", "10.96.0.10:53", lanHost + ":" + echoPort,
		x.site.clusterIPs[0] + ":" + echoPort,
		x.run(t, "kubectl get pod server -o jsonpath={.status.podIP}") + ":" + echoPort,
		x.run(t, "kubectl -n picot-transit get pods -l router -o jsonpath='{.items[0].status.podIP}'") + ":9417",
	}
	for _, target := range targets {
		conn, err := dialFrom(control.namespace, "tcp", target)
		if err != nil {
			t.Fatalf("the routers of masquerade.yaml do not reach %s either: %v", target, err)
		}
		conn.Close()
		isDNS := strings.HasSuffix(target, ":53")
		if err := rejection(x.member, target); (err == nil) == isDNS {
			t.Errorf("connect to %s: got %v, want a rejection: %t", target, err, !isDNS)
		}
	}
	x.run(t, "kubectl delete pod control --now; kubectl delete"+files)

	// A kubelet would overwrite the addresses of its own Node.
	reaches(t, x.member, publicHost)
	x.run(t, `kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "public"},
		"status": {"addresses": [{"type": "ExternalIP", "address": "`+publicHost+`"}]}}'`)
	defer x.run(t, "kubectl delete node public")
	testkit.Eventually(t, "the routers to close a node's public address", func() error { return rejection(x.member, publicHost+":"+echoPort) })
	reaches(t, x.member, outsideAddresses[0])
}

// test/integration tries many more requests with this account.
func (x *natSite) runsNoOtherCode(t *testing.T) {
	const asNAT = "kubectl --as=system:serviceaccount:picot-system:picot-nat -n picot-nat replace --dry-run=server -f -"
	replace := func(object, patch string) string {
		return x.try(inNAT + "get " + object + " -o json | kubectl patch --local -f - -o json --type=json -p '[" + patch + "]' | " + asNAT)
	}
	const template = `{"op": "add", "path": "/spec/template/`
	if out := replace("replicaset/acme-3", `{"op": "add", "path": "/spec/replicas", "value": 1}`); !strings.Contains(out, "replaced") {
		t.Fatalf("an honest request fails: %s", out)
	}
	for _, request := range [][2]string{
		{"replicaset/acme-3", template + `spec/containers/0/image", "value": "busybox:1.35"}`},
		{"replicaset/acme-3", template + `spec/volumes/-", "value": {"name": "root", "hostPath": {"path": "/"}}}`},
		{"replicaset/acme-3", template + `metadata/annotations/k8s.v1.cni.cncf.io~1networks", "value": "other"}`},
		{"pnet/acme-3", `{"op": "add", "path": "/spec/mtu", "value": 1400}`},
	} {
		if out := replace(request[0], request[1]); !strings.Contains(out, "ValidatingAdmissionPolicy 'picot-nat") {
			t.Errorf("%s: got %q, want a refusal", request, out)
		}
	}
	x.run(t, "! kubectl get validatingadmissionpolicies -o jsonpath='{..typeChecking}' | grep warning")
}

func (x *natSite) equalPrefixes(t *testing.T) {
	x.run(t, natNetwork("twin", "default", withNAT)+natIsReady("twin"))
	twin := x.startNATMember(t, "twin", "default", "twin")
	reaches(t, twin, outsideAddresses[0])
	reaches(t, x.member, outsideAddresses[0])
	x.run(t, x.asTenant+`command kubectl exec twin -- sh -c "! ping -c 2 -W 1 $(address app) && ! nc -w 2 $(address store) 8080"`)
	for address := range strings.FieldsSeq(x.run(t, inNAT+"get pods -l nat.picot.dev/network=twin -o jsonpath='{..podIP}'")) {
		if err := rejection(x.member, address+":9417"); err != nil {
			t.Errorf("another Network's router: %v", err)
		}
	}
	x.run(t, "kubectl delete pod twin --now; kubectl delete pnet twin --timeout=1m")
	x.await(t, "! "+inNAT+"get pods,replicasets,pdb,nep | grep twin")
}

func (x *natSite) allowsAndDenies(t *testing.T) {
	before := x.run(t, natRouterStates)
	x.run(t, helmUpgrade+"--wait --set 'nat.allow={"+lanHost+"/32},nat.deny={"+outsideAddresses[0]+"/32}'")
	reaches(t, x.member, lanHost)
	testkit.Must(t, rejection(x.member, outsideAddresses[0]+":"+echoPort), rejection(x.member, kubelets[0]))
	x.run(t, helmUpgrade+"--wait --set-json 'nat.allow=[],nat.deny=[]'")
	reaches(t, x.member, outsideAddresses[0])
	if after := x.run(t, natRouterStates); after != before {
		t.Errorf("a router has restarted: got %s, want %s", after, before)
	}
}

func (x *natSite) survivesAnUpgrade(t *testing.T) {
	before := x.run(t, natRouterStates)
	ctx, stop := context.WithCancel(t.Context())
	var tr routedTraffic
	defer tr.workers.Wait()
	defer stop()
	download, err := x.member.dial(outsideAddresses[0])
	testkit.Must(t, err)
	defer download.Close()
	tr.workers.Go(func() {
		for ticks := time.Tick(attemptInterval); ctx.Err() == nil; <-ticks {
			_ = download.SetDeadline(time.Now().Add(time.Minute))
			_, err := download.Write([]byte{0})
			if err == nil {
				_, err = download.Read(make([]byte, 64))
			}
			if err != nil {
				t.Errorf("the connection broke: %v", err)
				return
			}
		}
	})

	x.run(t, helmUpgrade+"--wait --timeout 8m --set image.tag="+nextTag+"\n"+agentsRolled+awaitHealth)
	x.await(t, inNAT+"get replicaset acme-3 -o jsonpath='{..image}' | grep :"+nextTag)
	if after := x.run(t, natRouterStates); after != before {
		t.Errorf("the upgrade has restarted a router: got %s, want %s", after, before)
	}
	t.Log(x.run(t, "kubectl picot status"))
	x.run(t, inSystem+"scale deployment/picot-nat --replicas=0")
	for _, node := range nodes {
		x.on(t, node, `ctr -n k8s.io containers ls -q 'labels."io.kubernetes.container.name"==router' | xargs -rn 1 ctr -n k8s.io tasks kill -s KILL`)
	}
	x.await(t, `[ "$(`+inNAT+"get pods"+natRouters+`-o jsonpath='{..restartCount} {..ready}')" = "1 1 true true" ]`)
	stop()
	tr.workers.Wait()

	x.run(t, inNAT+"delete pods"+natRouters)
	x.await(t, `[ "$(`+inNAT+"get pods"+natRouters+`-o jsonpath='{..spec..image} {..ready}')" = "picot.dev/picot:next picot.dev/picot:next true true" ]`)
	reaches(t, x.member, outsideAddresses[0])
	x.run(t, inSystem+"scale deployment/picot-nat --replicas=2; "+inSystem+"rollout status deployment --timeout=4m")
}

func (x *natSite) mistakesStayWithTheTenant(t *testing.T) {
	const oneRouter = `, "nat": {"addresses": ["10.200.4.2"]}`
	x.run(t, x.asTenant+natNetwork("acme-1", "acme", "")+`kubectl run squatter --image=busybox:1.35 \
			--annotations='picot.dev/networks=[{"name": "acme-1", "ips": ["10.200.4.2"]}]' -- sleep 3600
		kubectl wait --for=condition=Ready pod/squatter --timeout=4m
		`+natNetwork("acme-1", "acme", oneRouter))
	x.await(t, natMessage("acme-1")+" | grep -F 10.200.4.2")
	x.run(t, helmUpgrade+"--wait --set nat.maxNetworks=2")
	x.run(t, x.asTenant+natNetwork("acme-2", "acme", withNAT))
	x.await(t, natMessage("acme-2")+" | grep maxNetworks")
	// Findings about a missing next hop or a pod that cannot start appear only after some time.
	x.await(t, inNAT+"events | grep 'FailedCreatePodSandBox.*acme-1'")
	t.Log(x.run(t, natMessage("acme-1")+"; echo; "+natMessage("acme-2")+"; echo; sleep 40; kubectl picot status"))

	x.run(t, x.asTenant+"kubectl delete pod squatter --now\n"+natIsReady("acme-1")+"kubectl delete pnet acme-1 --timeout=1m\n"+natIsReady("acme-2")+
		"kubectl delete pnet acme-2 --timeout=1m")
	x.await(t, "! "+inNAT+"get pods | grep 'acme-[12]'")
}

func (x *natSite) drains(t *testing.T) {
	// This selects the routers and picot's own Deployments.
	const drain = "kubectl drain --pod-selector app.kubernetes.io/name --ignore-daemonsets --delete-emptydir-data "
	defer x.run(t, "kubectl uncordon node1 node2")
	x.run(t, inNAT+"wait --for=jsonpath={.status.currentHealthy}=2 pdb/acme-3 --timeout=4m")
	x.await(t, inNAT+"get pdb/acme-3 -o jsonpath={.status.disruptionsAllowed} | grep -x 1")
	x.run(t, drain+"--timeout=4m node1")
	reaches(t, x.member, outsideAddresses[0])
	x.run(t, "kubectl uncordon node1; "+drain+"--timeout=4m node2")
	reaches(t, x.member, outsideAddresses[0])
}

func (x *natSite) offAndOn(t *testing.T) {
	x.run(t, helmUpgrade+"--wait --timeout 8m --set nat.enabled=false\nkubectl wait --for=delete namespace/picot-nat --timeout=4m\n"+
		"kubectl wait --for=condition=NATReady=False pnet/acme-3 --timeout=4m\n"+agentsRolled+awaitHealth)
	x.run(t, helmUpgrade+"--wait --timeout 8m --set nat.enabled=true,nat.maxNetworks=100,image.tag=dev\n"+
		natNetwork("later", "default", withNAT)+natIsReady("later")+natIsReady("acme-3")+"kubectl delete pnet later --timeout=1m")
	reaches(t, x.member, outsideAddresses[0])
}

func (x *natSite) twentyNetworks(t *testing.T) {
	began := time.Now()
	x.run(t, "for i in $(seq 20); do "+strings.Replace(natNetwork("NAME", "default", withNAT), "NAME", "many-'$i'", 1)+
		"done; kubectl wait --for=condition=NATReady --timeout=8m pnet/many-{1..20}")
	t.Logf("NATReady of 20 Networks was true after %v, including kubectl's time", time.Since(began))
	x.run(t, "kubectl delete pnet many-{1..20} --timeout=2m")
	x.await(t, "! "+inNAT+"get pods | grep many-")
}

func (x *natSite) deletion(t *testing.T) {
	x.run(t, x.asTenant+"kubectl delete -f examples/tenant-cloud.yaml --wait=false; kubectl wait --for=delete pods -l app --timeout=4m")
	reaches(t, x.member, outsideAddresses[0])
	x.run(t, x.asTenant+"kubectl get pnet acme-3; kubectl delete pod member --now; kubectl wait --for=delete pnet/acme-3 --timeout=4m")
	x.await(t, `[ -z "$(`+inNAT+`get pods,replicasets,pdb,nep -o name)" ]`)
}

func (x *natSite) powerFailure(t *testing.T) {
	x.run(t, natNetwork("last", "default", withNAT)+natIsReady("last")+inNAT+"wait --for=jsonpath={.status.readyReplicas}=2 replicaset/last --timeout=4m")
	members := map[string]member{}
	for _, node := range nodes {
		members[node] = x.startNATMember(t, "on-"+node, "default", "last", `, "nodeName": "`+node+`"`)
	}
	// The server outside the cluster sees the address of the router's node as the source.
	dead, alive := "node1", "node2"
	var before string
	openFlow(t, members[alive], outsideAddresses[0], func(source string) bool {
		before = source
		return true
	}).Close()
	if strings.HasSuffix(before, "2") {
		dead, alive = alive, dead
	}
	x.run(t, "test/lab/cluster/cluster off "+dead)
	off := time.Now()
	openFlow(t, members[alive], outsideAddresses[0], func(source string) bool { return source != before }).Close()
	t.Logf("the standby carried flows after %v", time.Since(off).Round(time.Millisecond))
	x.run(t, "test/lab/cluster/cluster on "+dead)
}
