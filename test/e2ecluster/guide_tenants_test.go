// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

const onOutside = "test/lab/cluster/cluster exec outside "

// checkLoadBalancer runs after docs/guides/load-balancer.md. Requests of a member and of a host outside the cluster must
// reach all servers through the Network, also after the number of servers has changed.
func (c *cluster) checkLoadBalancer(t *testing.T) {
	const address = "172.30.0.200"
	t.Cleanup(func() { c.try(onControl + "ip route del " + address) })

	// The lab has no provider of LoadBalancer addresses, so the test does its work.
	c.run(t, `kubectl -n site patch service balancer --subresource=status -p '{"status": {"loadBalancer": {"ingress": [{"ip": "`+address+`"}]}}}'`)
	c.on(t, "control", "ip route add "+address+" via 172.30.0.11")

	const requests = `sh -ec 'for i in $(seq 20); do timeout 10 busybox wget -qO- http://%s; done'`
	clients := map[string]string{
		"a member":        "kubectl -n site exec deployment/web -- " + fmt.Sprintf(requests, "balancer"),
		"an outside host": onOutside + fmt.Sprintf(requests, address),
	}
	for _, replicas := range []int{2, 3, 1} {
		c.run(t, fmt.Sprintf("kubectl -n site scale deployment/web --replicas=%d", replicas))
		c.await(t, fmt.Sprintf("[ $(kubectl -n site get pods -l app=web -o name | wc -l) = %d ]", replicas))
		c.run(t, "kubectl -n site rollout status deployment/web --timeout=3m")
		servers := strings.Fields(c.run(t, "kubectl -n site get pods -l app=web -o jsonpath='{.items[*].metadata.name}'"))
		for client, script := range clients {
			testkit.Eventually(t, "all servers to answer "+client, func() error {
				answers := strings.Fields(c.try(script))
				names := slices.Compact(slices.Sorted(slices.Values(answers)))
				if len(answers) != 20 || !slices.Equal(names, servers) {
					return fmt.Errorf("got %q, want 20 answers from %q", answers, servers)
				}
				return nil
			})
		}
	}

	// The servers have eth0 too. Their log shows by which interface the requests came.
	for line := range strings.Lines(c.run(t, "kubectl -n site logs deployment/web | grep response:200")) {
		if !strings.Contains(line, "10.23.0.") {
			t.Errorf("a request came from outside the Network: %s", line)
		}
	}
}

// loadHAProxy gives the nodes this machine's HAProxy, under the name of the example's image.
func (c *cluster) loadHAProxy(t *testing.T) {
	t.Helper()
	c.run(t, `image=$(awk '$1 == "image:" && $2 ~ /^haproxy:/ {print $2}' examples/load-balancer.yaml)
		program=$(PATH=$PATH:/usr/sbin command -v haproxy)
		root=`+c.files+`/haproxy
		install -D "$program" $root/bin/haproxy
		for library in $(ldd "$program" | grep -o '/[^ ]*'); do install -D $library $root$library; done
		scripts/pack-image $root.tar docker.io/library/$image $root --env PATH=/bin
		test/lab/cluster/cluster load $root.tar`)
}

// checkTenantNetwork runs after docs/guides/tenants.md#let-tenants-create-networks. The tenant cannot exceed its limits, and a pod of another
// namespace cannot join its Network. test/integration has the attacks on the policy.
func (c *cluster) checkTenantNetwork(t *testing.T) {
	if out := c.try("kubectl --as=alice patch pnet acme-1 --type=merge -p '{\"spec\": {\"mtu\": 9000}}'"); !strings.Contains(out, "spec.mtu: choose") {
		t.Errorf("the policy does not refuse a large MTU: %s", out)
	}
	if out := c.try(`kubectl --as=alice patch pnet acme-1 --type=merge -p '{"spec": {"bandwidth": null}}'`); !strings.Contains(out, "spec.bandwidth: set both") {
		t.Errorf("the policy lets a tenant remove the rate limit: %s", out)
	}
	if out := c.run(t, "kubectl get validatingadmissionpolicy tenant-networks -o jsonpath='{.status.typeChecking}'"); out != "{}" {
		t.Errorf("Kubernetes' check of the policy's types gives %q, want no warning", out)
	}

	c.run(t, `kubectl run intruder --image=busybox:1.35 --annotations=picot.dev/networks=acme-1 \
		--annotations=k8s.v1.cni.cncf.io/networks=acme/acme-1 -- sleep 3600`)
	c.await(t, "kubectl events --for pod/intruder | grep 'acme-1.*does not select' >/dev/null")
	c.run(t, "kubectl delete --now pod/intruder")

	// The policy lets the controller add and remove its finalizer.
	c.run(t, `kubectl wait pnet/acme-1 --for=jsonpath='{.metadata.finalizers[0]}'=picot.dev/in-use --timeout=2m
		kubectl --as=alice delete pnet acme-1 --wait=false
		kubectl --as=alice get pnet acme-1
		kubectl --as=alice -n acme delete pods --all --now
		kubectl --as=alice wait --for=delete pnet/acme-1 --timeout=2m`)
	c.await(t, `[ -z "$(kubectl get fdb,neigh -l picot.dev/network=acme-1 -o name)" ]`)
}
