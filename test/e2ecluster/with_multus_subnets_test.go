// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"cmp"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
)

const (
	inShop = "kubectl -n shop "
	// shopServer is the address of the pod server, in the first subnet.
	shopServer = "10.0.0.200"
)

// Pods, StatefulSets and a VM choose their addresses with picot.dev/allocate-from, first without Multus and then with it.
func TestAllocateFrom(t *testing.T) {
	c := start(t)
	c.install(t)
	t.Cleanup(func() { c.try("kubectl delete --ignore-not-found -f test/e2ecluster/testdata/subnets.yaml") })
	c.run(t, `kubectl apply -f deploy/options/multi-networkpolicy.yaml -f test/e2ecluster/testdata/subnets.yaml
		kubectl wait --for=condition=Established crd/multi-networkpolicies.k8s.cni.cncf.io
		for name in plain db; do `+inShop+`rollout status statefulset/$name --timeout=4m; done`)
	t.Run("StatefulSets", c.checkListedAddresses)
	t.Run("refusals", c.checkAllocationRefusals)
	t.Run("a full pool", c.checkFullPrefix)
	t.Run("without Multus", func(t *testing.T) {
		c.run(t, shopPod("server", "red="+shopServer+"/32", "")+inShop+"wait --for=condition=Ready pod/server --timeout=4m")
		c.await(t, reachesServer("db-0"))
		c.run(t, `kubectl apply -f - <<<'{"apiVersion": "k8s.cni.cncf.io/v1beta1", "kind": "MultiNetworkPolicy",
			"metadata": {"name": "server", "namespace": "shop", "annotations": {"k8s.v1.cni.cncf.io/policy-for": "red"}},
			"spec": {"podSelector": {"matchLabels": {"app": "server"}}, "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "web"}}}]}]}}'`)
		c.checkReplicasInSubnet(t)
	})
	k := c.installKubeVirt(t)
	t.Run("with Multus", func(t *testing.T) {
		for name, ipam := range map[string]string{"red": "", "local": `, \"ipam\": {\"type\": \"host-local\", \"subnet\": \"10.0.1.0/24\"}`} {
			c.run(t, fmt.Sprintf(`kubectl apply -f - <<<'{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
				"metadata": {"name": %q, "namespace": "shop"},
				"spec": {"config": "{\"cniVersion\": \"1.0.0\", \"name\": \"red\", \"type\": \"picot\", \"network\": \"red\"%s}"}}'`, name, ipam))
		}
		c.run(t, strings.Replace(shopPod("local", "red=10.0.1.0/24", ""), "cncf.io/networks=red", "cncf.io/networks=local", 1))
		c.checkReplicasInSubnet(t)
		c.awaitRefusal(t, "local", "an IPAM plugin assigns the addresses")
		c.run(t, inShop+"delete pod local --wait=false")
	})
	t.Run("VM", k.movesToAnotherSubnet)
}

// shopPod returns a script that starts a server with the given entries in its annotation. The pod has the index of a
// StatefulSet's first replica. choice selects a grant of the Network.
func shopPod(name, entries, choice string) string {
	return fmt.Sprintf(inShop+`run %[1]s --image=busybox:1.35 --labels=app=%[1]s,choice=%[3]s,apps.kubernetes.io/pod-index=0 \
		--annotations=picot.dev/networks=red --annotations=k8s.v1.cni.cncf.io/networks=red --annotations=picot.dev/allocate-from=%[2]s \
		--overrides='{"spec": {"terminationGracePeriodSeconds": 1}}' -- nc -ll -p 8080 -e echo answered
		`, name, entries, cmp.Or(choice, "pool"))
}

// reachesServer returns a command that succeeds if a pod of the second subnet connects to the server through net1.
func reachesServer(pod string) string {
	return fmt.Sprintf(inShop+`exec %s -- sh -c 'ip route get %[2]s | grep "via 10.0.1.1 dev net1" && nc -w 3 %[2]s 8080 </dev/null | grep answered'`, pod, shopServer)
}

// shopAddresses returns the IPv4 and the IPv6 address of a pod.
func (c *cluster) shopAddresses(t *testing.T, pod string) []string {
	t.Helper()
	return strings.Fields(c.run(t, inShop+"get nep "+pod+".net1 -o jsonpath='{.spec.addresses[*]}'"))
}

// awaitRefusal waits until a pod has an Event with the given text, and logs that Event.
func (c *cluster) awaitRefusal(t *testing.T, pod, text string) {
	t.Helper()
	find := inShop + "get events --field-selector involvedObject.name=" + pod + ` -o jsonpath='{range .items[*]}{.message}{"\n"}{end}' | grep -F '` + text + "'"
	c.await(t, find)
	event, _, _ := strings.Cut(c.run(t, find), "\n")
	t.Log(event)
}

func wantInPrefix[S ~string](t *testing.T, address S, prefix string) {
	t.Helper()
	if !netip.MustParsePrefix(prefix).Contains(netip.MustParseAddr(string(address))) {
		t.Fatalf("got %s, want an address in %s", address, prefix)
	}
}

func (c *cluster) checkListedAddresses(t *testing.T) {
	// Version 0.2.0 chooses these addresses too.
	for i, want := range [][]string{{"10.0.1.4", "fd00::98ed:7b8c"}, {"10.0.1.50", "fd00::baba:7846"}} {
		if got := c.shopAddresses(t, fmt.Sprint("plain-", i)); !slices.Equal(got, want) {
			t.Errorf("plain-%d has %v, want %v", i, got, want)
		}
	}
	checkList := func() {
		for i, want := range []string{"10.0.1.13", "10.0.1.11", "10.0.1.12"} {
			c.await(t, fmt.Sprintf(inShop+"exec db-%d -- ip address show net1 | grep -F 'inet %s/24'", i, want))
		}
	}
	checkList()
	before := c.shopAddresses(t, "plain-0")
	c.run(t, inShop+`patch statefulset plain -p 'spec: {replicas: 1, template: {metadata: {annotations: {picot.dev/allocate-from: red=10.0.0.64/28}}}}'
		`+inShop+`delete pods -l app=db
		`+inShop+`scale statefulset/db --replicas=4
		`+inShop+"rollout status statefulset/plain --timeout=4m")
	checkList()
	after := c.shopAddresses(t, "plain-0")
	wantInPrefix(t, after[0], "10.0.0.64/28")
	if after[1] != before[1] {
		t.Errorf("an IPv4 entry has changed the IPv6 address from %s to %s", before[1], after[1])
	}
	c.awaitRefusal(t, "db-3", "has 3 IPv4 entries")
	c.run(t, inShop+"scale statefulset/db --replicas=3")
}

func (c *cluster) checkAllocationRefusals(t *testing.T) {
	refusals := []struct{ entries, choice, want string }{
		{"red=10.0.0.242", "", "chooseAddress: Any"},
		{"red=10.0.0.99", "none", "does not let this pod choose"},
		{"red=10.0.1.0/24", "none", "does not let this pod choose"},
		{"10.0.1.0/24", "", "write NETWORK=PREFIX"},
		{"rde=10.0.1.0/24", "", "does not exist"},
		{"red=10.0.1.9/24", "", "has host bits"},
		{"red=10.9.0.0/24", "", "is not inside a prefix"},
		{"red=10.0.0.240/28", "any", "has no address in"},
	}
	script := shopPod("granted", "red=10.0.0.241", "any")
	for i, x := range refusals {
		script += shopPod(fmt.Sprint("refused", i), x.entries, x.choice)
	}
	c.run(t, script+inShop+"wait --for=condition=Ready pod/granted --timeout=4m")
	wantInPrefix(t, c.shopAddresses(t, "granted")[0], "10.0.0.241/32")
	for i, x := range refusals {
		c.awaitRefusal(t, fmt.Sprint("refused", i), x.want)
	}
	c.run(t, inShop+"delete pods -l choice --wait=false")
}

func (c *cluster) checkFullPrefix(t *testing.T) {
	const pool = "10.0.0.8/30"
	script := ""
	for i := range 4 {
		script += shopPod(fmt.Sprint("pooled", i), "red="+pool, "")
	}
	c.run(t, script+inShop+"wait --for=condition=Ready pod/pooled{0,1,2,3} --timeout=4m\n"+shopPod("fifth", "red="+pool, ""))
	c.awaitRefusal(t, "fifth", "all 4 IPv4 addresses are taken in ["+pool+"]")
	freed := c.shopAddresses(t, "pooled0")[0]
	c.run(t, inShop+"delete pod pooled0; "+inShop+"wait --for=condition=Ready pod/fifth --timeout=4m")
	wantInPrefix(t, c.shopAddresses(t, "fifth")[0], freed+"/32")
	c.run(t, inShop+"delete pods -l choice --wait=false")
}

// checkReplicasInSubnet starts twenty replicas in the second subnet. The policy lets them reach the server, but not db.
func (c *cluster) checkReplicasInSubnet(t *testing.T) {
	c.run(t, inShop+"scale deployment/web --replicas=20; "+inShop+"rollout status deployment/web --timeout=5m")
	var endpoints v1alpha1.NetworkEndpointList
	c.get(t, "-n shop nep", &endpoints)
	web := slices.DeleteFunc(endpoints.Items, func(e v1alpha1.NetworkEndpoint) bool { return e.Spec.PodLabels["app"] != "web" })
	if len(web) != 20 {
		t.Fatalf("web has %d endpoints, want 20", len(web))
	}
	for _, e := range web {
		wantInPrefix(t, e.Spec.Addresses[0], "10.0.1.0/24")
		c.await(t, reachesServer(e.OwnerReferences[0].Name))
	}
	if out := c.try(reachesServer("db-0")); !strings.Contains(out, "timed out") {
		t.Errorf("db-0 connects to the server: %q, want a timeout", out)
	}
	c.run(t, inShop+"scale deployment/web --replicas=0")
	c.await(t, `[ -z "$(`+inShop+`get nep -o name | grep /web-)" ]`)
}

// movesToAnotherSubnet starts the VM in the subnet that its client is not in, and then edits its template.
func (k *kubeVirt) movesToAnotherSubnet(t *testing.T) {
	c := k.c
	client := k.createVM(t, "managedTap")
	choose := func(prefix string) {
		c.run(t, `kubectl patch virtualmachine fedora --type=merge -p 'spec: {template: {metadata: {annotations: {picot.dev/allocate-from: machines=`+prefix+`}}}}'`)
	}
	c.run(t, `kubectl patch network machines --type=json -p '[{"op": "add", "path": "/spec/allocation/ranges/-", "value": "10.21.0.0/24"}]'`)
	choose("10.21.0.0/24")
	k.start(t, "node1")
	before := k.endpoint(t)
	old := string(before.Addresses[0])
	wantInPrefix(t, old, "10.21.0.0/24")
	tr := startTraffic(t, client, old)
	conn, err := dialFrom(client, "tcp", old+":8")
	testkit.Must(t, err)
	defer conn.Close()
	testkit.Must(t, conn.SetDeadline(time.Now().Add(testkit.Patience)))
	settings, err := io.ReadAll(conn)
	for _, want := range []string{"inet " + old + "/24 ", "default via 10.21.0.1 ", "10.20.0.0/24 via 10.21.0.1 "} {
		if !strings.Contains(string(settings), want) {
			t.Errorf("no %q in the guest's settings (%v):\n%s", want, err, settings)
		}
	}

	choose("10.20.0.0/24")
	target := k.beginMigration(t, tr)
	k.running.finishMigration(t, target.qemu)
	k.endMigration(t, target)
	tr.settle(t)
	if after := k.endpoint(t); !slices.Equal(after.Addresses, before.Addresses) {
		t.Fatalf("the migration has changed the addresses from %s to %s", before.Addresses, after.Addresses)
	}

	k.stop(t)
	k.start(t, "node1")
	after := k.endpoint(t)
	wantInPrefix(t, after.Addresses[0], "10.20.0.0/24")
	k.checkGuest(t, client, after)
	c.await(t, `[ -z "$(kubectl get neigh -o wide | grep -wF `+old+`)" ]`)
}
