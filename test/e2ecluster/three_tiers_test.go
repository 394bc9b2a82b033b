// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// In examples/three-tiers.yaml, DNS names and policies work before, during and after a rollout of db. The tenant's
// commands run as a user who has the role admin in only one namespace.
func TestThreeTiers(t *testing.T) {
	c := startSideBySide(t)
	t.Cleanup(func() {
		c.try("kubectl delete --wait=false -f examples/three-tiers.yaml -l owner=administrator; kubectl delete -f deploy/options/names.yaml")
	})
	// The guide's first block needs Helm, and this cluster has the manifests.
	c.run(t, `kubectl apply -f deploy/options/multi-networkpolicy.yaml -f deploy/options/names.yaml
		kubectl wait --for=condition=Established crd/multi-networkpolicies.k8s.cni.cncf.io
		kubectl -n picot-system rollout status deployment/picot-names --timeout=5m`)
	c.run(t, blocksOf(t, "policies.md#filter-traffic-with-policies", "What you need")[1]+sectionsOf(t, "policies.md#filter-traffic-with-policies", "Apply the policies"))
	const asAlice = `kubectl() { command kubectl --as=alice "$@"; }
		`
	tenant := func(script string) string {
		t.Helper()
		return c.run(t, asAlice+script)
	}
	tenant(`test "$(kubectl auth can-i create networks.picot.dev 2>/dev/null)" = no`)
	c.await(t, "kubectl -n tiers get endpointslices | grep ^db-")

	// Each server answers with the name of its pod. The connections that must be denied use an open port and an
	// existing DNS name, so only the policy can make such a connection fail.
	connect := func(from, to string) string {
		return fmt.Sprintf(`kubectl -n tiers exec deployment/%s -- sh -c 'nc -w 3 %s </dev/null 2>&1 || true'`, from, to)
	}
	check := func() {
		t.Helper()
		addresses := func(app string) []string {
			all := strings.Fields(tenant(`kubectl -n tiers get nep $(kubectl -n tiers get pods -l app=` + app +
				` -o jsonpath='{..metadata.name}' | cut -d' ' -f1).net1 -o jsonpath='{.spec.addresses[*]}'`))
			if len(all) != 2 {
				t.Fatalf("%s has the addresses %q, want one of each family", app, all)
			}
			return all
		}
		for _, flow := range []struct{ from, to, port, want string }{
			{"web", "db", "5432", "db-"},
			{"web", "app", "8080", "app-"},
			{"web", "db", "22", "timed out"},
			{"app", "db", "5432", "timed out"},
			{"db", "web", "8080", "timed out"},
		} {
			for _, host := range append(addresses(flow.to), flow.to) {
				if out := tenant(connect(flow.from, host+" "+flow.port)); !strings.Contains(out, flow.want) {
					t.Errorf("%s connects to %s, port %s: %q, want %q", flow.from, host, flow.port, out, flow.want)
				}
			}
		}
	}
	check()
	if out := tenant(connect("db", "127.0.0.1 22")); !strings.HasPrefix(out, "db-") {
		t.Errorf("db does not listen on port 22: %q", out)
	}
	c.await(t, `kubectl --as=alice -n tiers events | grep 'IngressDenied.*Pod/db-' >/dev/null`)
	t.Log(tenant("kubectl -n tiers events --types=Warning"))

	// The pods web and app keep connecting to db by its DNS name until the old pod of db is gone.
	log := tenant(`loop() { kubectl -n tiers exec deployment/$1 -- sh -c "until [ -e /done ]; do echo $1 $2 \$(nc -w 3 db $2 </dev/null 2>&1); sleep 0.2; done"; }
		old=$(kubectl -n tiers get pods -l app=db -o name)
		end() { for app in web app; do kubectl -n tiers exec deployment/$app -- touch /done; done; wait; }
		trap end EXIT
		loop web 5432 & loop web 22 & loop app 5432 &
		kubectl -n tiers rollout restart deployment/db >/dev/null
		kubectl -n tiers rollout status deployment/db --timeout=3m >/dev/null
		kubectl -n tiers wait --for=delete $old --timeout=3m >/dev/null`)
	results := slices.Compact(slices.Sorted(strings.Lines(log)))
	// The pod web must have received answers from both the old and the new pod of db.
	want := []string{"app 5432 nc: timed out", "web 22 nc: timed out", "web 5432 db-", "web 5432 db-"}
	if !slices.EqualFunc(results, want, strings.HasPrefix) {
		t.Errorf("during the rollout: %q, want %q", results, want)
	}
	t.Logf("%d connections were tried during the rollout", strings.Count(log, "\n"))
	observeNamesDrops := c.causeDrops(t) // the drops grow old during the next checks
	check()

	t.Run("observe names earlier drops", observeNamesDrops)
}
