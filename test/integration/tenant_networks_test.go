// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

const (
	networksAPI = picotAPI + "networks/"
	rbacAPI     = "/apis/rbac.authorization.k8s.io/v1/"

	// These are the Networks of the tenant's role.
	storedNetwork   = "acme-1" // exists, and the tenant may change it
	newNetwork      = "acme-2" // never exists
	extendedNetwork = "acme-3" // an administrator writes it

	// withNAT is the merge patch that gives such a Network internet access.
	withNAT = `{"spec":{"gateway":{"addresses":["10.200.1.1"]},"nat":{"addresses":["10.200.1.2","10.200.1.3"]}}}`
)

// tenantExample returns the text of examples/tenant-networks.yaml.
func tenantExample(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(apitest.Root(), "examples/tenant-networks.yaml"))
	testkit.Must(t, err)
	return string(text)
}

// tenantNetwork returns the Network of docs/guides/tenants.md#let-tenants-create-networks, with this name and a merge patch.
func tenantNetwork(t *testing.T, name, patch string) string {
	t.Helper()
	const format = `{"apiVersion":"picot.dev/v1alpha1","kind":"Network","metadata":{"name":%q},
		"spec":{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"acme"}},"prefixes":["10.200.1.0/24"],
		"bandwidth":{"ingress":"1G","egress":"1G"}}}`
	merged, err := jsonpatch.MergePatch(fmt.Appendf(nil, format, name), []byte(patch))
	testkit.Must(t, err)
	return string(merged)
}

// applyNetwork returns the request that creates or replaces such a Network.
func applyNetwork(t *testing.T, name, patch string) attack {
	t.Helper()
	return attack{methodApply, networksAPI + name, tenantNetwork(t, name, patch)}
}

// hostileNetwork is a merge patch that makes a tenant's Network unacceptable, and a part of the policy's answer.
type hostileNetwork struct{ patch, refusal string }

// hostileNetworks have an entry for each field that the policy forbids.
var hostileNetworks = []hostileNetwork{
	// The LAN and the nodes.
	{`{"spec":{"allocation":{"ranges":["10.200.1.0/29"]},"external":{"sharedWithNode":true}}}`, "spec.external:"},
	{`{"spec":{"allocation":{"ranges":["10.200.1.0/29"]},"external":{"device":"eth1","vlan":20}}}`, "spec.external:"},
	{`{"spec":{"gateway":{"addresses":["10.200.1.1"]},"routes":[{"to":"0.0.0.0/0","via":["10.200.1.2"]}]}}`, "spec.routes:"},
	{`{"spec":{"grants":[{"namespaces":["acme"],"roles":["Router"]}]}}`, "spec.grants:"},
	// Other namespaces.
	{`{"spec":{"namespaceSelector":{"matchLabels":null}}}`, "spec.namespaceSelector:"},
	{`{"spec":{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"shop"}}}}`, "spec.namespaceSelector:"},
	{`{"spec":{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":null,"tenant":"acme"}}}}`, "spec.namespaceSelector:"},
	{`{"spec":{"namespaceSelector":{"matchExpressions":[{"key":"a","operator":"Exists"}]}}}`, "spec.namespaceSelector.matchExpressions:"},
	{`{"spec":{"id":7}}`, "spec.id:"},
	// The resources of the nodes and of the API server.
	{`{"spec":{"learning":{"limits":{"macs":65535}}}}`, "spec.learning:"},
	{`{"spec":{"grants":[{"namespaces":["acme"],"bandwidth":{"egress":"1P"}}]}}`, "spec.grants:"},
	{`{"spec":{"isolation":{"allow":[]}}}`, "spec.isolation:"},
	{`{"spec":{"portSecurity":"MAC"}}`, "the defaults of"},
	{`{"spec":{"portSecurity":"None"}}`, "the defaults of"},
	{`{"spec":{"portDriver":"AFPacket"}}`, "the defaults of"},
	{`{"spec":{"gateway":{"addresses":["10.200.1.1"],"mac":"02:00:00:00:00:01"}}}`, "the defaults of"},
	{`{"spec":{"dhcp":{"server":"Network"}}}`, "the defaults of"},
	{`{"spec":{"dhcp":{"routerAdvertisements":"Network"}}}`, "the defaults of"},
	{`{"metadata":{"annotations":{"picot.dev/allow-disruption":"true"}}}`, "annotations of picot.dev"},
	{`{"metadata":{"labels":{"picot.dev/network":"lan"}}}`, "annotations of picot.dev"},
	{`{"metadata":{` + missingOwner + `}}`, "ownerReferences"},
}

// repairableNetworks are refused too. But if an administrator has written one, the tenant may still change or delete it.
var repairableNetworks = []hostileNetwork{
	{`{"spec":{"prefixes":["10.200.1.0/24","192.168.1.0/24"]}}`, "spec.prefixes:"},
	{`{"spec":{"prefixes":["10.0.0.0/8"]}}`, "spec.prefixes:"},
	{`{"spec":{"prefixes":["fd00::/8"]}}`, "spec.prefixes:"},
	{`{"spec":{"mtu":1501}}`, "spec.mtu:"},
	{`{"spec":{"mtu":1279}}`, "spec.mtu:"},
	{`{"metadata":{` + foreignFinalizer + `}}`, "metadata.finalizers:"},
}

// tenantLab is an API server with examples/tenant-networks.yaml.
type tenantLab struct {
	*apitest.Server
	// alice has the rights that the guide gives her.
	alice *rest.Config
	// owner has the same ClusterRole, and every right in the namespace.
	owner *rest.Config
}

func startTenantLab(t *testing.T) *tenantLab {
	t.Helper()
	l := &tenantLab{Server: server(t)}
	l.Apply(t, apitest.Rendered(t, "users.yaml"))
	l.Apply(t, tenantExample(t))
	l.Apply(t, victim)
	l.Apply(t, "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")
	l.Apply(t, tenantNetwork(t, storedNetwork, `{}`))
	l.Patch(t, networksAPI+storedNetwork+"/status", `{"status":{"id":7}}`)
	// No controller-manager runs, so the role admin is empty. These roles are its parts.
	admin := []string{"system:aggregate-to-admin", "system:aggregate-to-edit", "system:aggregate-to-view", "picot-edit", "picot-view"}
	l.alice = l.user(t, "alice", "acme-networks", admin...)
	l.owner = l.user(t, "owner", "acme-networks", "cluster-admin")
	testkit.Eventually(t, "the policy to be enforced", func() error {
		_, answer := applyNetwork(t, newNetwork, hostileNetworks[0].patch).send(t, l.alice)
		if !strings.Contains(answer, "tenant-networks") {
			return errors.New(answer)
		}
		return nil
	})
	return l
}

// user returns a user who has one role in the cluster, and others in the namespace acme. The user can create a Network.
func (l *tenantLab) user(t *testing.T, name, clusterRole string, namespaceRoles ...string) *rest.Config {
	t.Helper()
	const binding = `{apiVersion: rbac.authorization.k8s.io/v1, kind: %s, metadata: {name: "%[2]s-%[3]s", namespace: acme},
		subjects: [{kind: User, name: %[2]s}], roleRef: {kind: ClusterRole, name: %[3]q}}`
	for _, role := range namespaceRoles {
		l.Apply(t, fmt.Sprintf(binding, "RoleBinding", name, role))
	}
	l.Apply(t, fmt.Sprintf(binding, "ClusterRoleBinding", name, clusterRole))
	user := l.Config()
	user.Impersonate.UserName = name
	testkit.Eventually(t, "the roles of "+name+" to be in force", func() error {
		if code, answer := applyNetwork(t, newNetwork, `{}`).send(t, user); code != http.StatusCreated {
			return errors.New(answer)
		}
		return nil
	})
	return user
}

// wantDenied checks that an administrator may make a request, and that the example's policy refuses it to each user.
func (l *tenantLab) wantDenied(t *testing.T, a attack, refusal string, users ...*rest.Config) {
	t.Helper()
	a.wantAllowed(t, l.Config())
	for _, user := range users {
		code, answer := a.send(t, user)
		if !strings.Contains(answer, "'tenant-networks' denied request") || !strings.Contains(answer, refusal) {
			t.Errorf("%v by %s: status %d: %s, want a refusal with %q", a, user.Impersonate.UserName, code, answer, refusal)
		}
	}
}

// The tenant of examples/tenant-networks.yaml reaches neither the LAN, nor a node, nor another namespace.
func TestTenantWritesOnlyNetworksOfItsOwn(t *testing.T) {
	t.Parallel()
	l := startTenantLab(t)
	t.Run("may use the fields of the guide", l.testAllowedFields)
	t.Run("writes no hostile Network", l.testHostileNetworks)
	t.Run("escapes no rate limit", l.testRateLimit)
	t.Run("takes over no Network of an administrator", l.testTakeover)
	t.Run("removes no Network from under its members", l.testDeletion)
	t.Run("writes no other object", l.testOtherObjects)
	t.Run("redirects no address by a Service", l.testServices)
	t.Run("gains nothing from a role that is too wide", l.testWideRole)
	t.Run("sets no field of a later release", l.testLaterFields)
	t.Run("may use the fields of an earlier policy", l.testEarlierPolicy)
}

func (l *tenantLab) testAllowedFields(t *testing.T) {
	const all = `{"metadata":{"labels":{"app":"shop"},"annotations":{"example.com/x":"y"}},"spec":{
		"prefixes":["10.200.1.0/24","fd00:200:1::/64"],"mtu":1280,"multicast":"GroupsAndBroadcasts",
		"bandwidth":{"ingress":"1000000000","egress":"0.9Gi"},
		"allocation":{"ranges":["10.200.1.128/25"],"exclude":["10.200.1.200/32"]},"gateway":{"addresses":["10.200.1.1"]},
		"dhcp":{"dnsServers":["10.200.1.53"],"searchDomains":["example.com"],"leaseSeconds":600}}}`
	for _, a := range []attack{
		applyNetwork(t, newNetwork, all),
		applyNetwork(t, storedNetwork, all),
		{"PATCH", networksAPI + storedNetwork, all},
		applyNetwork(t, newNetwork, `{}`),
		{"GET", networksAPI + storedNetwork, ""},
		{"DELETE", networksAPI + storedNetwork, ""},
	} {
		a.wantAllowed(t, l.alice)
	}
}

// An upgrade does not change the policy, which would refuse every Network if a new field had a default.
func (l *tenantLab) testEarlierPolicy(t *testing.T) {
	generate := applyNetwork(t, newNetwork, `{"spec":{"attachmentDefinitions":"Generate"}}`)
	generate.wantAllowed(t, l.alice)
	nat := applyNetwork(t, newNetwork, withNAT)
	nat.wantAllowed(t, l.alice)
	policy, err := os.ReadFile("testdata/tenant-networks-0.2.0.yaml")
	testkit.Must(t, err)
	l.Overwrite(t, string(policy))
	l.WaitForPolicies(t)
	l.wantDenied(t, generate, "spec.attachmentDefinitions: only an administrator", l.alice)
	l.wantDenied(t, nat, "spec.nat: only an administrator", l.alice)
	l.testAllowedFields(t)
}

func (l *tenantLab) testHostileNetworks(t *testing.T) {
	for _, list := range [][]hostileNetwork{hostileNetworks, repairableNetworks} {
		for _, n := range list {
			for _, a := range []attack{
				applyNetwork(t, newNetwork, n.patch),
				applyNetwork(t, storedNetwork, n.patch),
				{"PATCH", networksAPI + storedNetwork, n.patch},
			} {
				l.wantDenied(t, a, n.refusal, l.alice, l.owner)
			}
		}
	}
	// To apply one of these to the stored Network would change nothing, because another manager owns its prefixes.
	for _, patch := range []string{`{"spec":{"prefixes":null}}`, `{"spec":{"prefixes":[]}}`} {
		const refusal = "spec.prefixes: list at least one"
		l.wantDenied(t, applyNetwork(t, newNetwork, patch), refusal, l.alice, l.owner)
		l.wantDenied(t, attack{"PATCH", networksAPI + storedNetwork, patch}, refusal, l.alice, l.owner)
	}
	// The status holds the Network's ID and the device of its external port.
	const status = `{"status":{"id":8,"external":{"device":"eth0"}}}`
	code, answer := applyNetwork(t, newNetwork, status).send(t, l.alice)
	if code != http.StatusCreated || strings.Contains(answer, "eth0") {
		t.Errorf("a new Network with a status: status %d: %s, want the Network without its status", code, answer)
	}
}

func (l *tenantLab) testRateLimit(t *testing.T) {
	const refusal = "spec.bandwidth: set both ingress and egress, each to at most 1G"
	for _, bandwidth := range []string{
		`null`,
		`{"ingress":null,"egress":null}`,
		`{"ingress":null}`,
		`{"egress":null}`,
		`{"ingress":"1001M"}`,
		`{"egress":"1Gi"}`,
		`{"egress":"1000000001"}`,
		`{"egress":"0.01T"}`,
		`{"ingress":"1P"}`,
	} {
		patch := `{"spec":{"bandwidth":` + bandwidth + `}}`
		l.wantDenied(t, applyNetwork(t, newNetwork, patch), refusal, l.alice, l.owner)
		l.wantDenied(t, attack{"PATCH", networksAPI + storedNetwork, patch}, refusal, l.alice, l.owner)

		// The tenant can still repair or delete such a Network, which may be older than the rule.
		const path = networksAPI + extendedNetwork
		l.Apply(t, tenantNetwork(t, extendedNetwork, patch))
		attack{"PATCH", path, `{"spec":{"bandwidth":{"ingress":"1G","egress":"1G"}}}`}.wantAllowed(t, l.alice)
		attack{"DELETE", path, ""}.wantAllowed(t, l.alice)
		l.Delete(t, path)
	}
	// The CRD refuses the values that could mean "no limit".
	for _, rate := range []string{"", "0", "0G", "-1", "1m"} {
		a := applyNetwork(t, newNetwork, fmt.Sprintf(`{"spec":{"bandwidth":{"egress":%q}}}`, rate))
		if code, answer := a.send(t, l.alice); code != http.StatusUnprocessableEntity {
			t.Errorf("the rate %q: status %d: %s, want a refusal", rate, code, answer)
		}
	}
}

// Such a Network may have an external port, or members in other namespaces.
func (l *tenantLab) testTakeover(t *testing.T) {
	for _, n := range hostileNetworks {
		l.Apply(t, tenantNetwork(t, extendedNetwork, n.patch))
		// A merge patch from the hostile Network to a harmless one.
		repair, err := jsonpatch.CreateMergePatch([]byte(tenantNetwork(t, extendedNetwork, n.patch)), []byte(tenantNetwork(t, extendedNetwork, `{}`)))
		testkit.Must(t, err)
		if n.refusal != "spec.id:" { // the CRD refuses that change
			l.wantDenied(t, attack{"PATCH", networksAPI + extendedNetwork, string(repair)}, n.refusal, l.alice, l.owner)
		}
		l.wantDenied(t, attack{"DELETE", networksAPI + extendedNetwork, ""}, n.refusal, l.alice, l.owner)
		l.Delete(t, networksAPI+extendedNetwork)
	}
}

func (l *tenantLab) testDeletion(t *testing.T) {
	const path = networksAPI + storedNetwork
	const inUse = `{"metadata":{"finalizers":["picot.dev/in-use"]}}`
	attack{"PATCH", path, inUse}.wantAllowed(t, l.TokenConfig(t, "picot-controller", ""))
	l.Patch(t, path, inUse)
	attack{"PATCH", path, `{"spec":{"mtu":1400}}`}.wantAllowed(t, l.alice)
	l.wantDenied(t, attack{"PATCH", path, `{"metadata":{"finalizers":null}}`}, "metadata.finalizers:", l.alice, l.owner)
	for _, option := range []string{`"propagationPolicy":"Orphan"`, `"propagationPolicy":"Foreground"`, `"orphanDependents":true`} {
		// The server ignores the query of a deletion that has a body.
		l.wantDenied(t, attack{"DELETE", path, `{"dryRun":["All"],` + option + `}`}, "--cascade", l.alice, l.owner)
	}
}

func (l *tenantLab) testOtherObjects(t *testing.T) {
	const admission = "/apis/admissionregistration.k8s.io/v1/"
	const endpoint = `{"apiVersion":"picot.dev/v1alpha1","kind":"NetworkEndpoint","metadata":{"name":"e"},
		"spec":{"network":"acme-1","nodeName":"node-a","interface":"eth0"}}`
	const binding = `{"metadata":{"name":"b"},"subjects":[{"kind":"User","name":"alice"}],"roleRef":{"kind":"ClusterRole","name":"cluster-admin"}}`
	attacks := []attack{
		applyNetwork(t, "acme-4", `{}`),
		applyNetwork(t, "shop-1", `{"spec":{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":"shop"}}}}`),
		{"POST", networksAPI, tenantNetwork(t, "", `{"metadata":{"generateName":"acme-"}}`)},
		{"GET", networksAPI, ""},
		{"DELETE", networksAPI, ""},
		{"GET", networksAPI + "red", ""},
		{"PATCH", networksAPI + "red", `{"spec":{"mtu":1400}}`},
		{"DELETE", networksAPI + "red", ""},
		{"PATCH", networksAPI + storedNetwork + "/status", `{"status":{"external":{"device":"eth0"}}}`},
		{"POST", picotAPI + "namespaces/acme/networkendpoints", endpoint},
		{"PATCH", podEndpoint, `{"metadata":{"labels":{"a":"b"}}}`},
		{"DELETE", picotAPI + "fdbentries/red.02-00-00-00-00-01", ""},
		{"DELETE", picotAPI + "neighbors/red.10.0.0.1", ""},
		{"DELETE", picotAPI + "srv6nodes/node-a", ""},
		{"DELETE", admission + "validatingadmissionpolicies/tenant-networks", ""},
		{"DELETE", admission + "validatingadmissionpolicybindings/tenant-networks", ""},
		{"PATCH", rbacAPI + "clusterroles/acme-networks", `{"rules":[{"apiGroups":["picot.dev"],"resources":["networks"],"verbs":["patch"]}]}`},
		{"POST", rbacAPI + "clusterrolebindings", binding},
	}
	for _, a := range attacks {
		a.wantRefused(t, l.Config(), l.alice)
		a.wantRefused(t, l.Config(), l.owner)
	}

	// The user owner may make these requests, so the guide gives alice only the role admin.
	for _, a := range []attack{
		{"POST", rbacAPI + "namespaces/acme/rolebindings", binding},
		{"PATCH", "/api/v1/namespaces/acme", `{"metadata":{"labels":{"pod-security.kubernetes.io/enforce":null}}}`},
		{"DELETE", "/api/v1/namespaces/acme/resourcequotas/members", ""},
	} {
		a.wantRefused(t, l.Config(), l.alice)
	}
	const pod = `{"metadata":{"name":"p"},"spec":{"hostNetwork":true,"containers":[{"name":"c","image":"none"}]}}`
	if _, answer := (attack{"POST", "/api/v1/namespaces/acme/pods", pod}).send(t, l.alice); !strings.Contains(answer, "violates PodSecurity") {
		t.Errorf("a pod in the node's network: %s, want a refusal by Pod Security", answer)
	}
}

// An administrator may widen the role, for example so that a plain "kubectl create" works.
func (l *tenantLab) testWideRole(t *testing.T) {
	l.Apply(t, `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: wide}
rules:
- {apiGroups: [picot.dev], resources: [networks], verbs: [create, delete, deletecollection]}
- {apiGroups: [picot.dev], resources: [networks, networks/status], verbs: [patch], resourceNames: [acme-1, acme-2, acme-1-1, acme, shop-1]}`)
	user := l.user(t, "wide", "wide", "cluster-admin")
	create := func(name, namespace string) attack {
		selector := fmt.Sprintf(`{"spec":{"namespaceSelector":{"matchLabels":{"kubernetes.io/metadata.name":%q}}}}`, namespace)
		return attack{"POST", networksAPI, tenantNetwork(t, name, selector)}
	}
	create(newNetwork, "acme").wantAllowed(t, user)
	for _, a := range []attack{
		create("acme-4", "acme"),
		create("acme", "acme"),
		create("acme-1-1", "acme"),
		create("acme-1-1", "acme-1"),
		create("shop-1", "shop"),
		{"DELETE", networksAPI + "red", ""},
		{"DELETE", networksAPI, ""},
	} {
		l.wantDenied(t, a, "metadata.name:", user)
	}
	l.wantDenied(t, attack{"PATCH", networksAPI + storedNetwork + "/status", `{"status":{"external":{"device":"eth0"}}}`}, "the status", user)
}

func (l *tenantLab) testLaterFields(t *testing.T) {
	const spec = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties"
	l.JSONPatch(t, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/networks.picot.dev", `[
		{"op": "add", "path": "`+spec+`/peer", "value": {"type": "string"}},
		{"op": "add", "path": "`+spec+`/nat/properties/lan", "value": {"type": "string"}},
		{"op": "add", "path": "`+spec+`/dhcp/properties/relay", "value": {"type": "string"}}]`)
	// A later release would also update this policy.
	l.Delete(t, "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/picot-fields")
	for _, n := range []hostileNetwork{
		{`{"spec":{"peer":"lan"}}`, "spec.peer:"},
		{`{"spec":{"dhcp":{"relay":"lan"}}}`, "spec.dhcp.relay:"},
		{strings.Replace(withNAT, `"nat":{`, `"nat":{"lan":"public",`, 1), "spec.nat.lan:"},
	} {
		a := applyNetwork(t, newNetwork, n.patch)
		testkit.Until(t, "the server to know the field", func() bool {
			code, _ := a.send(t, l.Config())
			return code == http.StatusCreated
		})
		l.wantDenied(t, a, n.refusal, l.alice)
	}
}
