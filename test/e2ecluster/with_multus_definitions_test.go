// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// tenantCluster is a cluster with Multus and examples/tenant-networks.yaml.
type tenantCluster struct {
	*cluster
	// asTenant begins a script whose kubectl has only the tenant's token, and works in the namespace acme.
	asTenant string
}

// A tenant builds its networks with its own token, on a cluster whose Multus isolates namespaces. test/integration has
// the rules by which the controller generates definitions.
func TestGeneratedDefinitions(t *testing.T) {
	c := start(t)
	k := c.installKubeVirt(t)
	c.isolateNamespaces(t)
	x := c.admitTenant(t)
	if !t.Run("a tenant creates two subnets and a policy", x.createsSubnets) {
		return
	}
	t.Run("a deleted definition returns", x.definitionReturns)
	t.Run("the controller writes no other definition", x.controllerIsLimited)
	t.Run("definitions follow the selector", x.followsTheSelector)
	t.Run("definitions end with their Network", x.endsWithTheNetwork)
	t.Run("a tenant starts a VM", func(t *testing.T) { x.startsVM(t, k) })
}

// isolateNamespaces turns on Multus' namespaceIsolation until the test ends.
func (c *cluster) isolateNamespaces(t *testing.T) {
	t.Helper()
	const rollout = "kubectl -n kube-system rollout status daemonset/kube-multus-ds --timeout=3m"
	awaitConfiguration := func(isolated int) {
		for _, node := range nodes {
			c.await(t, fmt.Sprintf(`test/lab/cluster/cluster exec %s sh -c \
				'ls /etc/cni/net.d/00-multus.* && [ $(cat /etc/cni/net.d/00-multus.* | grep -c namespaceIsolation.:.true) = %d ]'`, node, isolated))
		}
	}
	c.run(t, `kubectl -n kube-system patch daemonset kube-multus-ds --type=json \
		-p '[{"op": "add", "path": "/spec/template/spec/containers/0/args/-", "value": "--namespace-isolation=true"}]'
		`+rollout)
	t.Cleanup(func() {
		c.run(t, "kubectl -n kube-system rollout undo daemonset/kube-multus-ds; "+rollout)
		awaitConfiguration(0)
	})
	awaitConfiguration(1)
}

// admitTenant does all the work of the administrator.
func (c *cluster) admitTenant(t *testing.T) *tenantCluster {
	t.Helper()
	t.Cleanup(func() {
		c.try(`kubectl delete --ignore-not-found --wait=false clusterrolebinding/acme-networks pnet/{acme-2,by-hand,labelled} namespace/{early,late}
			kubectl delete -f examples/tenant-networks.yaml`)
	})
	c.explainFailure(t)
	kubeconfig := t.TempDir() + "/kubeconfig"
	c.run(t, fmt.Sprintf(`kubectl apply -f deploy/options/multi-networkpolicy.yaml -f examples/tenant-networks.yaml
		kubectl wait --for=condition=Established crd/multi-networkpolicies.k8s.cni.cncf.io
		kubectl -n acme create serviceaccount alice
		kubectl -n acme create rolebinding alice --clusterrole=admin --serviceaccount=acme:alice
		kubectl create clusterrolebinding acme-networks --clusterrole=acme-networks --serviceaccount=acme:alice
		cp %[2]s/kubeconfig %[1]s
		kubectl --kubeconfig %[1]s config set-credentials alice --token=$(kubectl -n acme create token alice)
		kubectl --kubeconfig %[1]s config set-context --current --user=alice --namespace=acme`, kubeconfig, c.dir()))
	return &tenantCluster{c, `kubectl() { command kubectl --kubeconfig ` + kubeconfig + ` "$@"; }
		address() { kubectl get nep -o jsonpath="{.items[?(@.spec.podLabels.app=='$1')].spec.addresses[0]}"; }
		`}
}

func (x *tenantCluster) createsSubnets(t *testing.T) {
	x.run(t, x.asTenant+`[ "$(kubectl auth can-i create network-attachment-definitions)" = no ]
		kubectl apply --server-side -f examples/tenant-subnets.yaml
		kubectl run other --image=busybox:1.35 --annotations=k8s.v1.cni.cncf.io/networks=acme-2 -- sleep 3600
		kubectl rollout status deployment --timeout=3m
		kubectl wait --for=condition=Ready pod/other --timeout=3m
		kubectl exec other -- ping -c 3 -I net1 $(address web)
		kubectl exec deployment/web -- ping -c 3 -I net1 $(address db)
		kubectl exec other -- sh -c "! ping -c 2 -W 1 -I net1 $(address db)"`)
	for app, subnet := range map[string]string{"web": "10.200.2.", "db": "10.200.3."} {
		if got := x.run(t, x.asTenant+"address "+app); !strings.HasPrefix(got, subnet) {
			t.Errorf("%s has the address %q, want one in %s0/24", app, got, subnet)
		}
	}
	t.Logf("the warnings are: %s", x.run(t, x.asTenant+"kubectl events --types=Warning"))
}

// awaitDefinition runs a script, and waits until a definition exists.
func (x *tenantCluster) awaitDefinition(t *testing.T, script, namespace, name string) {
	t.Helper()
	began := time.Now()
	x.run(t, fmt.Sprintf("%s\nkubectl -n %s wait --for=create net-attach-def/%s --timeout=4m", script, namespace, name))
	t.Logf("the definition %s/%s existed after %v, including kubectl's time", namespace, name, time.Since(began))
}

func (x *tenantCluster) definitionReturns(t *testing.T) {
	// The pings run until the test ends them, so that they cover the whole absence of the definition.
	const ping = `kubectl exec %s -- sh -c "ping -i 0.1 -I net1 $(address db) >/tmp/ping 2>&1 </dev/null & sleep 1"`
	const result = `kubectl exec %s -- sh -c 'sleep 1; killall -INT ping; until grep transmitted /tmp/ping; do sleep 0.1; done'`
	for _, pod := range []string{"deployment/web", "other"} {
		x.run(t, x.asTenant+fmt.Sprintf(ping, pod))
	}
	// With --wait, kubectl could wait for the deletion of the new definition.
	x.awaitDefinition(t, "kubectl -n acme delete net-attach-def acme-2 --wait=false", "acme", "acme-2")

	counts := func(pod string) (sent, received int) {
		out := x.run(t, x.asTenant+fmt.Sprintf(result, pod))
		if _, err := fmt.Sscanf(out, "%d packets transmitted, %d packets received", &sent, &received); err != nil {
			t.Fatalf("read %q: %v", out, err)
		}
		return sent, received
	}
	// The last request may be on its way when ping ends.
	if sent, received := counts("deployment/web"); received == 0 || received < sent-1 {
		t.Errorf("web got %d answers to %d pings", received, sent)
	}
	if sent, received := counts("other"); received > 0 || sent == 0 {
		t.Errorf("the policy let %d of %d pings pass", received, sent)
	}
}

const bridgeDefinition = `{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": {"name": "labelled"},
	"spec": {"config": "{\"cniVersion\": \"1.0.0\", \"type\": \"bridge\"}"}}`

func (x *tenantCluster) controllerIsLimited(t *testing.T) {
	const kubectl = "kubectl --as=system:serviceaccount:picot-system:picot-controller -n acme --dry-run=server "
	for command, want := range map[string]string{
		"create -f - <<<'" + bridgeDefinition + "'":                  "only the plain definition",
		`patch net-attach-def acme-2 --type=merge -p '{"spec": {}}'`: "cannot patch",
		"delete net-attach-def acme-2":                               "cannot delete",
	} {
		if out := x.try(kubectl + command); !strings.Contains(out, want) {
			t.Errorf("%s: %s, want a refusal with %q", command, out, want)
		}
	}
}

func (x *tenantCluster) followsTheSelector(t *testing.T) {
	x.run(t, `kubectl create namespace late
		kubectl create namespace early
		kubectl label namespace early team=a
		version=$(kubectl -n early create -o jsonpath={.metadata.resourceVersion} -f - <<<'`+bridgeDefinition+`')
		kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "by-hand"},
			"spec": {"namespaceSelector": {}, "prefixes": ["10.31.0.0/24"]}}'
		kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "labelled"},
			"spec": {"namespaceSelector": {"matchLabels": {"team": "a"}}, "prefixes": ["10.30.0.0/24"], "attachmentDefinitions": "Generate"}}'
		until (kubectl picot status || true) | tr -s ' \n' ' ' | grep 'labelled in namespace "early" does not attach'; do [ $SECONDS -lt 240 ]; sleep 1; done
		[ $(kubectl -n early get net-attach-def labelled -o jsonpath={.metadata.resourceVersion}) = $version ]
		[ -z "$(kubectl get net-attach-def -A --field-selector metadata.name=by-hand -o name)" ]`)
	x.awaitDefinition(t, "kubectl label namespace late team=a", "late", "labelled")

	const run = `kubectl -n late run %s --image=busybox:1.35 --annotations=k8s.v1.cni.cncf.io/networks=labelled \
		--overrides='{"spec": {"nodeName": "node1", "terminationGracePeriodSeconds": 1}}' -- sleep 3600
		`
	x.run(t, fmt.Sprintf(run+run, "a", "b")+`kubectl -n late wait --for=condition=Ready pod/a pod/b --timeout=3m
		kubectl label namespace late team-
		kubectl -n late wait --for=condition=Accepted=False nep/a.net1 --timeout=3m
		`+fmt.Sprintf(run, "refused"))
	x.await(t, "kubectl -n late events --for pod/refused | grep 'does not select Namespace late' >/dev/null")
	x.run(t, `kubectl -n late exec a -- ping -c 2 -I net1 $(kubectl -n late get nep b.net1 -o jsonpath='{.spec.addresses[0]}')`)
}

func (x *tenantCluster) endsWithTheNetwork(t *testing.T) {
	definitionUID := func() string {
		return x.run(t, "kubectl -n acme get net-attach-def acme-2 -o jsonpath={.metadata.uid}")
	}
	before := definitionUID()
	x.run(t, x.asTenant+`kubectl wait pnet/acme-2 --for=jsonpath='{.metadata.finalizers[0]}'=picot.dev/in-use --timeout=2m
		kubectl delete pnet acme-2 --wait=false
		kubectl delete deployment web db`)
	// The deletion of this Network's definition shows that the garbage collector knows the kind.
	x.run(t, `kubectl -n late delete pods --all --now
		kubectl delete pnet labelled
		kubectl -n late wait --for=delete net-attach-def/labelled --timeout=3m
		kubectl -n early get net-attach-def labelled`)
	if definitionUID() != before {
		t.Error("the definition was deleted while a pod runs in its Network")
	}
	x.run(t, x.asTenant+"kubectl delete pod other --now")
	x.run(t, "kubectl -n acme wait --for=delete pnet/acme-2 net-attach-def/acme-2 --timeout=3m")
}

// startsVM makes the tenant the owner of the namespace default too, because the recorded objects of KubeVirt are there.
func (x *tenantCluster) startsVM(t *testing.T, k *kubeVirt) {
	t.Cleanup(func() {
		x.try(`kubectl delete virtualmachines,virtualmachineinstances,pods --all --now
			kubectl delete --ignore-not-found pnet/default-1 {clusterrole,clusterrolebinding}/default-networks role/vms rolebinding/{alice,vms}`)
	})
	x.explainFailure(t)
	// A real KubeVirt adds the rights of the role vms to the role admin.
	x.run(t, `kubectl create clusterrole default-networks --verb=get,create,patch --resource=networks.picot.dev --resource-name=default-1
		kubectl create clusterrolebinding default-networks --clusterrole=default-networks --serviceaccount=acme:alice
		kubectl create role vms --verb=create --resource=virtualmachines.kubevirt.io
		kubectl create rolebinding vms --role=vms --serviceaccount=acme:alice
		kubectl create rolebinding alice --clusterrole=admin --serviceaccount=acme:alice`)
	k.network = "default-1"
	x.run(t, x.asTenant+`sed '/^---$/,$d; s/acme-2/default-1/; s/acme/default/' examples/tenant-subnets.yaml | kubectl apply --server-side -f -
		sed -n '/^apiVersion: kubevirt.io/,$ {s/machines/default-1/; p}' examples/virtual-machine.yaml | kubectl -n default create -f -
		kubectl -n default run client --image=busybox:1.35 --annotations=k8s.v1.cni.cncf.io/networks=default-1 -- sleep 3600`)
	k.start(t, "node1")
	address := x.run(t, "kubectl get nep "+k.running.Name+"."+podInterface+" -o jsonpath='{.spec.addresses[0]}'")
	x.await(t, "kubectl exec client -- ping -c 1 -W 1 -I net1 "+address)
}
