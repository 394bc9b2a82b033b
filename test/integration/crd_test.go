// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
)

// TestAPI runs, one after the other, the subtests that can share one API server.
func TestAPI(t *testing.T) {
	t.Parallel()
	s := server(t)
	t.Run("creation", func(t *testing.T) { testCreation(t, s) })
	t.Run("changes", func(t *testing.T) { testChanges(t, s) })
	t.Run("network ID", func(t *testing.T) { testNetworkID(t, s) })
	t.Run("agreement", func(t *testing.T) { testAgreement(t, s) })
	t.Run("defaults", func(t *testing.T) { testDefaults(t, s) })
	t.Run("routes", func(t *testing.T) { testRoutes(t, s) })
	t.Run("nat", func(t *testing.T) { testNATValidation(t, s) })
	t.Run("status", func(t *testing.T) { testStatus(t, s) })
	t.Run("selectors", func(t *testing.T) { testSelectors(t, s) })
	t.Run("reservation's row", func(t *testing.T) { testReservationRow(t, s) })
	t.Run("access", func(t *testing.T) { testAccess(t, s) })
	t.Run("tenant", func(t *testing.T) { testTenant(t, s) })
	t.Run("reservations", func(t *testing.T) { testReservationAccess(t, s) })
	t.Run("priority", func(t *testing.T) { testPriority(t, s) })
}

// testCreation checks which new objects the validation rules of the CRDs accept and refuse.
func testCreation(t *testing.T, s *apitest.Server) {
	const (
		net   = "apiVersion: picot.dev/v1alpha1\nkind: Network\nmetadata: {name: NAME}\nspec: "
		ep    = "apiVersion: picot.dev/v1alpha1\nkind: NetworkEndpoint\nmetadata: {name: NAME}\nspec: "
		srn   = "apiVersion: picot.dev/v1alpha1\nkind: SRv6Node\nmetadata: {name: NAME}\nspec: "
		fdb   = "apiVersion: picot.dev/v1alpha1\nkind: FDBEntry\nmetadata: {name: NAME, labels: {picot.dev/network: red}}\nspec: "
		neigh = "apiVersion: picot.dev/v1alpha1\nkind: Neighbor\nmetadata: {name: NAME, labels: {picot.dev/network: red}}\nspec: "
	)
	for _, c := range []struct{ name, object, text, refusal string }{
		{"network", "", net + `{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24, "fd00::/64"], mtu: 1446, gateway: {addresses: [10.0.0.1], mac: "02:00:00:00:00:fe"}, portSecurity: MACAndIP, learning: {enabled: false, limits: {macs: 5}}, isolation: {allow: [{from: [{outside: true}], to: [{namespaceSelector: {}}]}]}}`, ""},
		{"id 0", "", net + "{namespaceSelector: {}, id: 0}", "spec.id"},
		{"id 2^24", "", net + "{namespaceSelector: {}, id: 16777216}", "spec.id"},
		{"no id", "", net + "{namespaceSelector: {}, mtu: 1500}", ""},
		{"no selector", "", net + "{id: 1}", "spec.namespaceSelector: Required"},
		{"selector", "", net + "{namespaceSelector: {matchLabels: {a: b}, matchExpressions: [{key: c, operator: Exists}, {key: d, operator: In, values: [e]}]}}", ""},
		{"selector's operator", "", net + "{namespaceSelector: {matchExpressions: [{key: c, operator: in, values: [e]}]}}", "want the operator"},
		{"selector without values", "", net + "{namespaceSelector: {matchExpressions: [{key: c, operator: NotIn}]}}", "want the operator"},
		{"selector's value", "", net + `{namespaceSelector: {matchLabels: {team: "team-*"}}}`, "spec.namespaceSelector.matchLabels.team"},
		{"selector's key", "", net + `{namespaceSelector: {matchLabels: {"a b": c}}}`, "must be the key of a label"},
		{"selector's null", "", net + "{namespaceSelector: {matchLabels: {team: null}}}", "a label has no value"},
		{"peer's null", "", net + "{namespaceSelector: {}, isolation: {allow: [{from: [{outside: true}], to: [{namespaceSelector: {matchLabels: {team: null}}}]}]}}", "a label has no value"},
		{"grant's null", "", net + "{namespaceSelector: {}, grants: [{namespaces: [a], podLabels: {app: null}}]}", "a label has no value"},
		{"host bits", "", net + "{namespaceSelector: {}, id: 1, prefixes: [10.0.0.5/24]}", "host bits zero"},
		{"host bits 6", "", net + `{namespaceSelector: {}, id: 1, prefixes: ["fd00::5/64"]}`, "host bits zero"},
		{"no prefix", "", net + "{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0]}", "want a prefix"},
		{"mapped prefix", "", net + `{namespaceSelector: {}, id: 1, prefixes: ["::ffff:10.0.0.0/120"]}`, "want a prefix"},
		{"prefix twice", "", net + "{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24, 10.0.0.0/24]}", "Duplicate"},
		{"small mtu", "", net + `{namespaceSelector: {}, id: 1, prefixes: ["fd00::/64"], mtu: 1279}`, "at least 1280"},
		{"small mtu 4", "", net + `{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24], mtu: 1279}`, ""},
		{"dotted name", "a.b", net + "{namespaceSelector: {}, id: 1}", "DNS label"},
		{"long name", strings.Repeat("a", 64), net + "{namespaceSelector: {}, id: 1}", "DNS label"},
		{"unknown port security", "", net + "{namespaceSelector: {}, portSecurity: Strict}", `supported values: "None", "MAC", "MACAndIP"`},
		{"no port security", "", net + "{namespaceSelector: {}, portSecurity: None}", ""},
		{"allocation", "", net + `{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24, "fd00::/64"], allocation: {ranges: [10.0.0.128/25, "fd00::/80"], exclude: [10.0.0.200/32]}}`, ""},
		{"allocation with exclusions only", "", net + "{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24], allocation: {exclude: [10.0.0.0/28]}}", ""},
		{"allocation with a dash", "", net + "{namespaceSelector: {}, prefixes: [10.0.0.0/24], allocation: {ranges: [10.0.0.10-10.0.0.20]}}", "want a prefix such as"},
		{"allocation outside", "", net + "{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24], allocation: {ranges: [10.0.1.0/25]}}", "inside one of the network's prefixes"},
		{"allocation wider", "", net + "{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24], allocation: {ranges: [10.0.0.0/16]}}", "inside one of the network's prefixes"},
		{"allocation without prefixes", "", net + "{namespaceSelector: {}, id: 1, allocation: {ranges: [10.0.1.0/25]}}", "inside one of the network's prefixes"},
		{"allocation of an address", "", net + "{namespaceSelector: {}, id: 1, prefixes: [10.0.0.0/24], allocation: {exclude: [10.0.0.5]}}", "want a prefix"},
		{"external without ranges", "", net + "{namespaceSelector: {}, prefixes: [10.0.0.0/24], external: {device: eth1}}", "spec.allocation.ranges"},
		{"external with exclusions only", "", net + "{namespaceSelector: {}, prefixes: [10.0.0.0/24], allocation: {exclude: [10.0.0.1/32]}, external: {device: eth1}}", "physical hosts"},
		{"external with ranges", "", net + "{namespaceSelector: {}, prefixes: [10.0.0.0/24], allocation: {ranges: [10.0.0.128/25]}, external: {device: eth1}}", ""},
		{"external with the physical router as gateway", "", net + "{namespaceSelector: {}, prefixes: [10.0.0.0/24], allocation: {ranges: [10.0.0.128/25]}, gateway: {addresses: [10.0.0.1]}, external: {device: eth1}}", "routes[].via"},
		{"external with all prefixes excluded", "", net + "{namespaceSelector: {}, prefixes: [10.0.0.0/24], allocation: {exclude: [10.0.0.0/24]}, external: {device: eth1}}", ""},
		{"external with DHCP outside", "", net + "{namespaceSelector: {}, prefixes: [10.0.0.0/24], portSecurity: MAC, dhcp: {server: Network}, external: {device: eth1}}", ""},
		{"external without prefixes", "", net + "{namespaceSelector: {}, external: {device: eth1}}", ""},
		{"isolation", "", net + "{namespaceSelector: {}, id: 1, isolation: {}}", "either allow or deny"},
		{"empty rule", "", net + "{namespaceSelector: {}, id: 1, isolation: {allow: [{from: [], to: [{outside: true}]}]}}", "from"},

		{"endpoint", "", ep + `{network: red, nodeName: n1, mac: "02:00:00:00:00:0a", addresses: [10.0.0.10, "fd00::a"], ports: [{name: sql, port: 5432}], interface: veth-a}`, ""},
		{"endpoint's labels", "", ep + `{network: red, nodeName: n1, podLabels: {example.com/app: db, empty: ""}}`, ""},
		{"endpoint's label without a space", "", ep + "{network: red, nodeName: n1, podLabels: {app:db}}", "must be the key of a label"},
		{"endpoint's label with a space", "", ep + `{network: red, nodeName: n1, podLabels: {app: "db "}}`, "spec.podLabels.app"},
		{"endpoint's label without a value", "", ep + "{network: red, nodeName: n1, podLabels: {app: null}}", "a label has no value"},
		{"endpoint without MAC", "", ep + "{network: red, nodeName: n1}", ""},
		{"endpoint without node", "", ep + "{network: red}", "nodeName is required"},
		{"reservation", "", ep + `{network: red, reservedFor: VirtualMachine/a, mac: "02:00:00:00:00:0a"}`, ""},
		{"reservation with a node", "", ep + `{network: red, nodeName: n1, reservedFor: VirtualMachine/a, mac: "02:00:00:00:00:0a"}`, "reservedFor instead"},
		{"reservation without MAC", "", ep + "{network: red, reservedFor: VirtualMachine/a}", "needs a mac"},
		{"addresses without MAC", "", ep + "{network: red, nodeName: n1, addresses: [10.0.0.10]}", "need a mac"},
		{"instance ID with a space", "", ep + `{network: red, nodeName: n1, instanceID: "a b"}`, "spec.instanceID"},
		{"upper-case MAC", "", ep + `{network: red, nodeName: n1, mac: "02:00:00:00:00:0A"}`, "spec.mac"},
		{"group MAC", "", ep + `{network: red, nodeName: n1, mac: "03:00:00:00:00:0a"}`, "spec.mac"},
		{"zero MAC", "", ep + `{network: red, nodeName: n1, mac: "00:00:00:00:00:00"}`, "not a workload address"},
		{"mapped address", "", ep + `{network: red, nodeName: n1, mac: "02:00:00:00:00:0a", addresses: ["::ffff:10.0.0.1"]}`, "IPv4-mapped"},
		{"zone", "", ep + `{network: red, nodeName: n1, mac: "02:00:00:00:00:0a", addresses: ["fe80::1%eth0"]}`, "zone"},
		{"long interface", "", ep + "{network: red, nodeName: n1, interface: abcdefghijklmnop}", "interface"},
		{"named port", "", ep + "{network: red, nodeName: n1, ports: [{name: sql, port: 65536}]}", "port"},

		{"node", "", srn + `{locator: "2001:db8:0:1::/64", nextHop: "fe80::1", via: ["2001:db8:ff::1"]}`, ""},
		{"locator of 65 bits", "", srn + `{locator: "2001:db8::/65"}`, "32 to 64 bits"},
		{"locator host bits", "", srn + `{locator: "2001:db8::1/64"}`, "host bits"},
		{"locator IPv4", "", srn + "{locator: 10.0.0.0/32}", "IPv6 prefix"},
		{"via IPv4", "", srn + `{locator: "2001:db8:0:2::/64", via: [10.0.0.1]}`, "IPv6 address"},

		{"fdb", "red.02-00-00-00-00-01", fdb + `{network: red, mac: "02:00:00:00:00:01", source: learned}` + "\nstatus: {managingNode: n1}", ""},
		{"fdb name", "red.02-00-00-00-00-02", fdb + `{network: red, mac: "02:00:00:00:00:03", source: learned}`, "the name must be"},
		{"fdb source", "red.02-00-00-00-00-03", fdb + `{network: red, mac: "02:00:00:00:00:03", source: guessed}`, "source"},
		{"fdb label", "blue.02-00-00-00-00-03", fdb + `{network: blue, mac: "02:00:00:00:00:03", source: learned}`, "must equal spec.network"},
		{"neighbor 4", "red.10.0.0.5", neigh + "{network: red, ip: 10.0.0.5, source: static}", ""},
		{"neighbor 6", "red.fd00-0000-0000-0000-0000-0000-0000-0005", neigh + `{network: red, ip: "fd00::5", source: static}`, ""},
		{"neighbor 6 other", "red.fd00-0000-0000-0000-0000-0000-0000-0006", neigh + `{network: red, ip: "fd00::7", source: static}`, "the name must be"},
		{"neighbor 6 short", "red.fd00--5", neigh + `{network: red, ip: "fd00::5", source: static}`, "the name must be"},
		{"neighbor 4 other", "red.10.0.0.6", neigh + "{network: red, ip: 10.0.0.7, source: static}", "the name must be"},
		{"neighbor text", "red.fd00-0000-0000-0000-0000-0000-0000-0008", neigh + `{network: red, ip: "fd00:0::8", source: static}`, "canonical"},
		{"neighbor mapped", "red.0000-0000-0000-0000-0000-ffff-0a00-0001", neigh + `{network: red, ip: "::ffff:10.0.0.1", source: static}`, "IPv4-mapped"},
	} {
		t.Run(c.name, func(t *testing.T) {
			name := c.object
			if name == "" {
				name = unique("x")
			}
			err := s.TryApply(t, strings.Replace(c.text, "NAME", name, 1))
			wantErr(t, err, c.refusal)
			if err != nil && strings.Contains(err.Error(), "parse error") {
				t.Errorf("a rule fails on the input, and so hides the remedy: %v", err)
			}
		})
	}
}

// testChanges checks which updates the validation rules of the CRDs accept and refuse.
func testChanges(t *testing.T, s *apitest.Server) {
	c := s.Client(t)
	net := network(unique("net"), 7)
	ep := endpoint(unique("ep"), "red", "n1", "02:00:00:00:00:0b")
	noMAC := endpoint(unique("ep"), "red", "n1", "")
	entry := func(mac, source, node, uid string) *v1alpha1.FDBEntry {
		o := &v1alpha1.FDBEntry{TypeMeta: typeMeta("FDBEntry"), Spec: v1alpha1.FDBEntrySpec{Network: "red", MAC: v1alpha1.MACAddress(mac), Source: v1alpha1.BindingSource(source)}}
		o.Name = "red." + strings.ReplaceAll(mac, ":", "-")
		o.Labels = map[string]string{wellknown.NetworkLabel: "red"}
		o.Status = &v1alpha1.FDBEntryStatus{ManagingNode: node}
		if uid != "" {
			o.Status.Endpoint = &v1alpha1.EndpointReference{Namespace: "default", Name: "e", UID: uid}
		}
		return o
	}
	learned := entry("02:00:00:00:01:01", "learned", "n1", "")
	static := entry("02:00:00:00:01:02", "static", "n1", "u1")
	testkit.Must(t, create(c, net))
	testkit.Must(t, create(c, ep))
	testkit.Must(t, create(c, noMAC))
	testkit.Must(t, create(c, learned))
	testkit.Must(t, create(c, static))
	for _, x := range []struct {
		name     string
		resource client.Resource
		object   string
		patch    string
		refusal  string
	}{
		{"id", resource(net), net.Name, `{"spec":{"id":8}}`, "id is immutable"},
		{"id removed", resource(net), net.Name, `{"spec":{"id":null}}`, "id is immutable"},
		{"mtu", resource(net), net.Name, `{"spec":{"mtu":1400}}`, ""},
		{"endpoint's network", resource(ep), ep.Name, `{"spec":{"network":"blue"}}`, "network is immutable"},
		{"endpoint's node", resource(ep), ep.Name, `{"spec":{"nodeName":"n2"}}`, "nodeName is immutable"},
		{"endpoint's MAC", resource(ep), ep.Name, `{"spec":{"mac":"02:00:00:00:00:0c"}}`, "mac is immutable"},
		{"endpoint's MAC removed", resource(ep), ep.Name, `{"spec":{"mac":null}}`, "mac is immutable"},
		{"endpoint's MAC given late", resource(noMAC), noMAC.Name, `{"spec":{"mac":"02:00:00:00:00:0c"}}`, "mac is immutable"},
		{"endpoint's labels", resource(ep), ep.Name, `{"spec":{"podLabels":{"a":"b"}}}`, ""},
		{"entry's MAC", resource(learned), learned.Name, `{"spec":{"mac":"02:00:00:00:01:09"}}`, "immutable"},
		{"learned moves", resource(learned), learned.Name, `{"status":{"managingNode":"n2"}}`, ""},
		{"learned to static, claimed", resource(learned), learned.Name, `{"spec":{"source":"static"},"status":{"managingNode":"n3","endpoint":{"namespace":"default","name":"x","uid":"u9"}}}`, ""},
		{"static to learned", resource(learned), learned.Name, `{"spec":{"source":"learned"}}`, "only from learned to static"},
		{"static keeps its node", resource(static), static.Name, `{"status":{"managingNode":"n2"}}`, "keeps its managingNode"},
		{"static loses its node", resource(static), static.Name, `{"status":{"managingNode":null}}`, "keeps its managingNode"},
		{"static's status dropped", resource(static), static.Name, `{"status":null}`, "keeps its managingNode"},
		{"static's segment", resource(static), static.Name, `{"status":{"segment":4}}`, ""},
		{"static claimed by another endpoint", resource(static), static.Name, `{"status":{"managingNode":"n2","endpoint":{"namespace":"default","name":"e","uid":"u2"}}}`, ""},
		{"label", resource(static), static.Name, `{"metadata":{"labels":{"picot.dev/network":"blue"}}}`, "must equal spec.network"},
	} {
		t.Run(x.name, func(t *testing.T) {
			wantErr(t, c.Patch(ctx(), x.resource, x.object, "", []byte(x.patch), out(x.resource)), x.refusal)
		})
	}
}

// testNetworkID checks that a Network keeps its ID, whether the user or the controller has chosen it.
func testNetworkID(t *testing.T, s *apitest.Server) {
	const immutable = "id is immutable"
	c := s.Client(t)
	for _, x := range []struct {
		name               string
		spec, status       int32 // the IDs before the patch; 0 is none
		subresource, patch string
		refusal            string
	}{
		{"none stays none", 0, 0, "", `{"spec":{"mtu":1400}}`, ""},
		{"chosen late", 0, 0, "", `{"spec":{"id":7}}`, immutable},
		{"chosen, then changed", 7, 0, "", `{"spec":{"id":8}}`, immutable},
		{"chosen, then removed", 7, 0, "", `{"spec":{"id":null}}`, immutable},
		{"assigned, then copied to the spec", 0, 7, "", `{"spec":{"id":7}}`, ""},
		{"assigned, then another one chosen", 0, 7, "", `{"spec":{"id":8}}`, immutable},
		{"in effect, then removed from the spec", 7, 7, "", `{"spec":{"id":null}}`, ""},
		{"assigned again", 0, 7, "status", `{"status":{"id":8}}`, immutable},
		{"assigned, then removed", 0, 7, "status", `{"status":{"id":null}}`, immutable},
		{"assigned, then the status removed", 0, 7, "status", `{"status":null}`, immutable},
	} {
		t.Run(x.name, func(t *testing.T) {
			n := network(unique("net"), x.spec)
			testkit.Must(t, create(c, n))
			if x.status != 0 {
				testkit.Must(t, c.Patch(ctx(), resource(n), n.Name, "status", fmt.Appendf(nil, `{"status":{"id":%d}}`, x.status), n))
			}
			wantErr(t, c.Patch(ctx(), resource(n), n.Name, x.subresource, []byte(x.patch), n), x.refusal)
		})
	}
}

// testStatus checks that status is a subresource of a Network, but an ordinary field of a binding (an FDBEntry or a
// Neighbor).
func testStatus(t *testing.T, s *apitest.Server) {
	c := s.Client(t)
	n := network(unique("net"), 9)
	n.Status.Conditions = []metav1.Condition{{Type: "Ready", Status: "True", Reason: "R", LastTransitionTime: metav1.Now()}}
	testkit.Must(t, create(c, n))
	if len(n.Status.Conditions) != 0 {
		t.Error("a Network was created with its status")
	}
	e := &v1alpha1.FDBEntry{TypeMeta: typeMeta("FDBEntry"), Spec: v1alpha1.FDBEntrySpec{Network: "red", MAC: "02:00:00:00:02:01", Source: "static"},
		Status: &v1alpha1.FDBEntryStatus{ManagingNode: "n1", Segment: 3}}
	e.Name = "red.02-00-00-00-02-01"
	e.Labels = map[string]string{wellknown.NetworkLabel: "red"}
	testkit.Must(t, create(c, e))
	if e.Status == nil || e.Status.Segment != 3 {
		t.Error("an FDBEntry was created without its status")
	}
}

// testSelectors checks the field and label selectors with which the agents list their objects.
func testSelectors(t *testing.T, s *apitest.Server) {
	c := s.Client(t)
	node := unique("node")
	testkit.Must(t, create(c, endpoint(unique("ep"), "red", node, "")))
	testkit.Must(t, create(c, endpoint(unique("ep"), "red", unique("node"), "")))
	var eps v1alpha1.NetworkEndpointList
	testkit.Must(t, c.List(ctx(), client.Resource{Name: v1alpha1.ResourceNetworkEndpoints}, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node}, &eps))
	if len(eps.Items) != 1 {
		t.Errorf("the selector found %d endpoints on %s, want 1", len(eps.Items), node)
	}
	e := &v1alpha1.FDBEntry{TypeMeta: typeMeta("FDBEntry"), Spec: v1alpha1.FDBEntrySpec{Network: "sel", MAC: "02:00:00:00:03:01", Source: "static"},
		Status: &v1alpha1.FDBEntryStatus{ManagingNode: node}}
	e.Name = "sel.02-00-00-00-03-01"
	e.Labels = map[string]string{wellknown.NetworkLabel: "sel"}
	testkit.Must(t, create(c, e))
	for _, o := range []metav1.ListOptions{{FieldSelector: "status.managingNode=" + node}, {LabelSelector: wellknown.NetworkLabel + " in (sel)"}} {
		var list v1alpha1.FDBEntryList
		testkit.Must(t, c.List(ctx(), client.Resource{Name: v1alpha1.ResourceFDBEntries}, o, &list))
		if len(list.Items) != 1 {
			t.Errorf("found %d FDBEntries with the selector %+v, want 1", len(list.Items), o)
		}
	}
}

// testReservationRow checks that kubectl get -o wide shows the owner of a reservation in place of a node.
func testReservationRow(t *testing.T, s *apitest.Server) {
	e := endpoint(unique("vm"), "red", "", "02:00:00:00:04:01")
	e.Spec.ReservedFor = "VirtualMachine/fedora"
	testkit.Must(t, create(s.Client(t), e))
	rows := s.Table(t, v1alpha1.ResourceNetworkEndpoints)
	if !slices.ContainsFunc(rows, func(r map[string]any) bool { return r["Name"] == e.Name && r["Node/Owner"] == e.Spec.ReservedFor }) {
		t.Errorf("no row shows %s: %v", e.Spec.ReservedFor, rows)
	}
}
