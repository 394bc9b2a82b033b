// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"net/http"
	"testing"

	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
)

// serviceWriters gives the user balancer the rights of a load balancer's controller, and alice a second namespace.
const serviceWriters = `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: balancer}
rules: [{apiGroups: [""], resources: [services, services/status], verbs: [patch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: balancer}
subjects: [{kind: User, name: balancer}]
roleRef: {kind: ClusterRole, name: balancer}
---
{apiVersion: v1, kind: Namespace, metadata: {name: other}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: alice, namespace: other}
subjects: [{kind: User, name: alice}]
roleRef: {kind: ClusterRole, name: "system:aggregate-to-edit"}
`

// kube-proxy translates the external addresses of a Service after the routers of spec.nat have filtered a packet.
func (l *tenantLab) testServices(t *testing.T) {
	const services = "/api/v1/namespaces/acme/services"
	const address = `"externalIPs":["192.0.2.1"]`
	const assigned = `{"status":{"loadBalancer":{"ingress":[{"ip":"192.0.2.1"}]}}}`
	service := func(name, field string) string {
		return fmt.Sprintf(`{"apiVersion":"v1","kind":"Service","metadata":{"name":%q,"namespace":"acme"},
			"spec":{"ports":[{"port":80}],%s}}`, name, field)
	}
	l.Apply(t, serviceWriters)
	l.Apply(t, service("balanced", `"type":"LoadBalancer"`))
	l.Apply(t, service("approved", address))
	// The rule must not depend on a label that the namespace's owner can remove.
	l.Patch(t, "/api/v1/namespaces/acme", `{"metadata":{"labels":null}}`)
	defer l.Patch(t, "/api/v1/namespaces/acme", `{"metadata":{"labels":{"pod-security.kubernetes.io/enforce":"baseline"}}}`)
	l.WaitForPolicies(t)

	for _, a := range []attack{
		{"POST", services, service("new", address)},
		{"PATCH", services + "/balanced", `{"spec":{` + address + `}}`},
		{"PATCH", services + "/approved", `{"spec":{"externalIPs":["192.0.2.1","2001:db8::1"]}}`},
	} {
		a.wantRefusal(t, l.Config(), l.alice, "spec.externalIPs: only an administrator")
		a.wantRefusal(t, l.Config(), l.owner, "spec.externalIPs: only an administrator")
	}
	assign := attack{"PATCH", services + "/balanced/status", assigned}
	assign.wantRefusal(t, l.Config(), l.owner, "status.loadBalancer:")

	// The guide's role cannot choose the backends of a load balancer either.
	for _, a := range []attack{
		assign,
		{"POST", "/apis/discovery.k8s.io/v1/namespaces/acme/endpointslices", `{"metadata":{"name":"s"},"addressType":"IPv4"}`},
		{"POST", "/api/v1/namespaces/acme/endpoints", `{"metadata":{"name":"balanced"}}`},
	} {
		a.wantRefused(t, l.Config(), l.alice)
	}

	for _, a := range []attack{
		{"POST", services, service("new", `"type":"LoadBalancer"`)},
		{"POST", services, service("new", `"clusterIP":"None"`)},
		{"PATCH", services + "/approved", `{"metadata":{"labels":{"a":"b"}}}`},
		{"PATCH", services + "/approved", `{"spec":{"externalIPs":null}}`},
	} {
		a.wantAllowed(t, l.alice)
	}
	balancer := l.Config()
	balancer.Impersonate.UserName = "balancer"
	assign.untilAllowed(t, balancer)
	elsewhere := `{"metadata":{"name":"new"},"spec":{"ports":[{"port":80}],` + address + `}}`
	attack{"POST", "/api/v1/namespaces/other/services", elsewhere}.untilAllowed(t, l.alice)
}

// untilAllowed waits until the API server accepts the request, which may need a role that is not yet in force.
func (a attack) untilAllowed(t *testing.T, as *rest.Config) {
	t.Helper()
	testkit.Eventually(t, "the request to be allowed", func() error {
		if code, answer := a.send(t, as); code >= http.StatusBadRequest {
			return fmt.Errorf("%v: %s", a, answer)
		}
		return nil
	})
}
