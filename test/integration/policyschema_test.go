// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/version"
	apiversion "k8s.io/apimachinery/pkg/version"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/policy"
)

// policyVerdicts says who accepts a spec.
type policyVerdicts struct {
	kubernetes bool // as a NetworkPolicy, from 1.36
	before136  bool // as a NetworkPolicy, before the feature StrictIPCIDRValidation
	crd        bool // as a MultiNetworkPolicy
	agent      bool
}

var (
	validPolicy   = policyVerdicts{kubernetes: true, before136: true, crd: true, agent: true}
	invalidPolicy = policyVerdicts{}
	// The two kinds differ in the following verdicts.
	tooLargeForPicot = policyVerdicts{kubernetes: true, before136: true}
	hostBits         = policyVerdicts{before136: true, crd: true, agent: true}
	ambiguousPrefix  = policyVerdicts{before136: true}
)

type policyRow struct {
	want  policyVerdicts
	specs []string
}

// inEach puts each part into each format.
func inEach(formats []string, parts ...string) (specs []string) {
	for _, format := range formats {
		for _, part := range parts {
			specs = append(specs, fmt.Sprintf(format, part))
		}
	}
	return specs
}

// sizedSpecs returns a spec for each limit of a policy's size, which exceeds that limit by the given number.
func sizedSpecs(excess int) []string {
	many := func(n int, text string) string { return "[" + strings.Repeat(text+",", n+excess) + "]" }
	const mixed = "podSelector: {matchLabels: {a: b}, matchExpressions: [{key: a, operator: In, values: [b, c]}]}"
	specs := []string{
		"{ingress: [{}], egress: [{ports: " + many(9998, "{port: 80}") + "}]}",
		"{" + mixed + ", ingress: [{from: [{" + mixed + "}, {ipBlock: {cidr: 10.0.0.0/8, except: " + many(9990, "10.0.0.0/9") + "}}]}]}",
		"{ingress: [{from: " + many(1000, "{podSelector: {}, namespaceSelector: {}}") + "}]}",
		"{podSelector: {matchLabels: {a: b}, matchExpressions: " + many(63, "{key: a, operator: Exists}") + "}}",
		"{egress: [{to: [{namespaceSelector: {matchExpressions: [{key: a, operator: In, values: " + many(1000, "b") + "}]}}]}]}",
	}
	if testkit.Long() { // each takes the API server seconds
		specs = append(specs, "{ingress: "+many(10000, "{}")+"}", "{egress: [{to: "+many(9999, "{ipBlock: {cidr: 10.0.0.0/8}}")+"}]}")
	}
	return specs
}

func policyRows() []policyRow {
	port := []string{"{ingress: [{ports: [%s]}]}", "{egress: [{}, {ports: [{port: 1}, %s]}]}"}
	peer := []string{"{ingress: [{from: [%s]}]}", "{egress: [{}, {to: [{podSelector: {}}, %s]}]}"}
	block := inEach(peer, "{ipBlock: {%s}}")
	prefix := inEach(peer, `{ipBlock: {cidr: "%s"}}`)
	except4 := inEach(block, `cidr: 10.0.0.0/8, except: ["%s"]`)
	except6 := inEach(block, `cidr: "::/0", except: ["%s"]`)
	ownSelector := []string{"{podSelector: %s}"}
	peerSelector := inEach(peer, "{podSelector: %s}", "{namespaceSelector: %s}")
	selector := slices.Concat(ownSelector, peerSelector)
	expression := inEach(selector, "{matchExpressions: [%s]}")
	const label = `{matchLabels: {"%s": a}}`
	expressionKey := inEach(expression, `{key: "%s", operator: Exists}`)
	value := inEach(selector, `{matchLabels: {a: "%s"}}`, `{matchExpressions: [{key: a, operator: In, values: [b, "%s"]}]}`)
	letters := func(n int) string { return strings.Repeat("a", n) }
	badKeys := []string{"", "a b", "-a", "a.", "a*", "/a", "a/", "a/b/c", "A.b/c", "a_b/c", "a..b/c", `a\n`, letters(64), "a/" + letters(64), letters(254) + "/a"}

	return []policyRow{
		{validPolicy, []string{
			"null", "{}", "{podSelector: null, policyTypes: null, ingress: null, egress: null}", "{policyTypes: [], ingress: [], egress: []}",
			"{ingress: [{}, null], egress: [null]}", "{ingress: [{from: [], ports: []}], egress: [{to: null, ports: null}]}",
			"{policyTypes: [Egress, Ingress]}", "{policyTypes: [Ingress, Ingress]}", "{policyTypes: [Egress], ingress: [{}]}",
			"{ingress: [" + strings.Repeat("{from: [{podSelector: {}}], ports: [{port: 1, endPort: 2}]}, ", 1000) + "]}",
		}},
		{invalidPolicy, []string{
			"{policyTypes: [ingress]}", `{policyTypes: [""]}`, "{policyTypes: [null]}", "{policyTypes: Ingress}", "{policyTypes: [Ingress, Egress, Egress]}",
			"{ingres: []}", "{ingress: [{to: []}]}", "{ingress: {}}", "{podSelector: {app: db}}",
		}},

		{validPolicy, inEach(port,
			"{}", "null", "{protocol: null, port: null, endPort: null}", "{protocol: TCP}", "{protocol: UDP, port: 1}", "{protocol: SCTP, port: 65535}",
			"{port: a}", "{port: 8a}", "{port: 1-2-a-3}", "{port: a1-b2}", "{port: "+letters(15)+"}", "{port: 80, endPort: 80}", "{port: 1, endPort: 65535}")},
		{invalidPolicy, inEach(port,
			"{protocol: tcp}", "{protocol: ICMP}", `{protocol: ""}`, "{protocol: 6}", "80",
			"{port: 0}", "{port: -1}", "{port: 65536}", "{port: 4294967376}", "{port: 1.5}", "{port: true}",
			`{port: "80"}`, "{port: 80-90}", `{port: ""}`, "{port: HTTP}", "{port: a_b}", "{port: -a}", "{port: a-}", "{port: a--b}", "{port: "+letters(16)+"}",
			"{endPort: 80}", "{port: http, endPort: 80}", "{port: 80, endPort: 79}", "{port: 80, endPort: 0}", "{port: 80, endPort: 65536}", `{port: 80, endPort: "90"}`)},

		{validPolicy, inEach(peer, "{podSelector: {}, namespaceSelector: {}}", "{podSelector: {}, ipBlock: null}", "{ipBlock: {cidr: 10.0.0.0/8}, podSelector: null}")},
		{invalidPolicy, inEach(peer, "{}", "null", "{podSelector: null}",
			"{ipBlock: {cidr: 10.0.0.0/8}, podSelector: {}}", "{ipBlock: {cidr: 10.0.0.0/8}, namespaceSelector: {}}")},

		{validPolicy, inEach(prefix, "0.0.0.0/0", "255.255.255.255/32", "::/0", "::1/128", "FD00:0000::/64", "1:2:3:4:5:6:7:8/128",
			"64:ff9b::10.0.0.0/104", "::ffff:0:10.0.0.0/104", "::ffff:1/128", "::ffff:0:0:0/96", "0:0:0:0:ffff::/80", "1::ffff:0:0/96")},
		{validPolicy, inEach(block, "cidr: 10.0.0.0/8, except: []", "cidr: 10.0.0.0/8, except: null",
			"cidr: 10.0.0.0/8, except: [10.0.0.0/9, 10.0.0.0/9, 10.9.9.9/32]", `cidr: "fd00::/8", except: ["fd00::/64"]`)},
		{invalidPolicy, inEach(slices.Concat(prefix, except4, except6),
			"", "10.9.9.9", "fd00::1", "10.0.0.0/33", "fd00::/129", "10.0.0/24", "10.0.0.256/32", "10.0.0.0/255.255.0.0", " 10.0.0.0/9", "fe80::%eth0/64", "any")},
		{invalidPolicy, inEach(block, "", "except: [10.0.0.0/9]", "cidr: 10.0.0.0/8, except: [null]",
			`cidr: 0.0.0.0/0, except: ["fd00::/64"]`, `cidr: "::/0", except: [10.0.0.0/8]`)},
		{invalidPolicy, inEach(except4, "11.0.0.0/24", "10.0.0.0/8", "0.0.0.0/0", "10.0.0.1/8")},
		{invalidPolicy, inEach(block, `cidr: "fd00::/8", except: ["fd00::/64", "fe00::/64"]`, "cidr: 10.0.0.0/8, excpet: []")},
		{hostBits, slices.Concat(inEach(prefix, "10.0.0.1/24", "fd00::1/64"), inEach(except4, "10.0.0.1/24"))},
		{ambiguousPrefix, slices.Concat(inEach(except4, "010.0.0.0/24"),
			inEach(prefix, "010.0.0.0/8", "10.0.0.0/08", "0fd00::/64", "::ffff:10.0.0.0/104", "::FFFF:a00:0/104", "0:0:0:0:0:ffff::/96"))},

		{validPolicy, inEach(selector, "{}", "{matchLabels: {}, matchExpressions: []}", "{matchLabels: null, matchExpressions: null}", "{matchLabels: {a: null}}")},
		{validPolicy, inEach(expression, "{key: a, operator: NotIn, values: [b, b, null]}", "{key: a, operator: Exists, values: []}", "{key: a, operator: DoesNotExist}")},
		{invalidPolicy, inEach(expression, "{}", "null", "{key: a}", "{operator: Exists}", "{key: a, operator: in, values: [b]}", "{key: a, operator: exists}",
			"{key: a, operator: In}", "{key: a, operator: NotIn, values: []}", "{key: a, operator: Exists, values: [b]}", `{key: a, operator: DoesNotExist, values: [""]}`)},
		{validPolicy, inEach(slices.Concat(expressionKey, inEach(selector, label)), "a", "A_b.c-9", "a-b.9/C", letters(253)+"/"+letters(63))},
		{invalidPolicy, inEach(slices.Concat(expressionKey, inEach(selector, label)), badKeys...)},
		{validPolicy, sizedSpecs(0)},
		{tooLargeForPicot, sizedSpecs(1)},
		{tooLargeForPicot, []string{"{ingress: [" + strings.Repeat("{},", 100000) + "]}"}}, // a loop over it would time out
		{validPolicy, inEach(value, "", "0", "A_b.c-9", letters(63))},
		{invalidPolicy, inEach(value, "team-*", "a b", "a/b", "-a", "a_", letters(64))},
	}
}

// cyclonusSpecs returns the different specs among the recorded cases of Cyclonus, a test suite for network policies.
func cyclonusSpecs(t *testing.T) (specs []string) {
	file, err := os.Open("../policies/testdata/cyclonus.json.gz")
	testkit.Must(t, err)
	defer file.Close()
	text, err := gzip.NewReader(file)
	testkit.Must(t, err)
	for decoder := json.NewDecoder(text); decoder.More(); {
		var recorded struct {
			Steps []struct {
				Policies []struct{ Spec json.RawMessage }
			}
		}
		testkit.Must(t, decoder.Decode(&recorded))
		for _, step := range recorded.Steps {
			for _, p := range step.Policies {
				specs = append(specs, string(p.Spec))
			}
		}
	}
	slices.Sort(specs)
	return slices.Compact(specs)
}

// policyJudge asks an API server and the agent's parser for their verdicts. It stores nothing.
type policyJudge struct {
	api       rest.Interface
	before136 bool
}

// lenientClient returns a client for requests to any path, which ignores the server's warnings.
func lenientClient(t *testing.T, config *rest.Config) rest.Interface {
	config.QPS = -1
	config.WarningHandler = rest.NoWarnings{}
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.Unversioned)
	config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
	api, err := rest.UnversionedRESTClientFor(config)
	testkit.Must(t, err)
	return api
}

func newPolicyJudge(t *testing.T, s *apitest.Server) policyJudge {
	api := lenientClient(t, s.Config())
	text, err := api.Get().AbsPath("/version").DoRaw(ctx())
	testkit.Must(t, err)
	var info apiversion.Info
	testkit.Must(t, json.Unmarshal(text, &info))
	return policyJudge{api, version.MustParse(info.GitVersion).LessThan(version.MajorMinor(1, 36))}
}

// create returns the object as the server would store it, or the refusal.
func (j policyJudge) create(path string, object []byte) ([]byte, error) {
	result := j.api.Post().AbsPath(path).Param("dryRun", "All").Param("fieldValidation", "Strict").
		SetHeader("Content-Type", "application/json").SetHeader("Accept", "application/json").Body(object).Do(ctx())
	stored, _ := result.Raw()
	return stored, result.Error()
}

func policyJSON(t *testing.T, apiVersion, kind, spec string) []byte {
	const format = "{apiVersion: %s, kind: %s, metadata: {name: p, namespace: default, annotations: {%s: red}}, spec: %s}"
	text, err := yaml.YAMLToJSON(fmt.Appendf(nil, format, apiVersion, kind, policy.ForAnnotation, spec))
	testkit.Must(t, err)
	return text
}

// parsePolicy returns the meaning of a policy for an agent, and whether the agent accepts it.
func parsePolicy(t *testing.T, text []byte) (meaning string, accepted bool) {
	var o policy.Object
	testkit.Must(t, json.Unmarshal(text, &o))
	p, problems := policy.Parse(&o)
	return fmt.Sprint(p.Pods, p.Ingress, p.Egress), len(problems) == 0
}

func (j policyJudge) check(t *testing.T, spec string, want policyVerdicts) {
	t.Helper()
	wantNative := want.kubernetes
	if j.before136 {
		wantNative = want.before136
	}
	native, nativeErr := j.create("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", policyJSON(t, "networking.k8s.io/v1", "NetworkPolicy", spec))
	if (nativeErr == nil) != wantNative {
		t.Errorf("NetworkPolicy %.200s: got the error %v, want accepted: %t", spec, nativeErr, wantNative)
	}
	stored, err := j.create(apitest.Policies, policyJSON(t, policy.APIVersion, "MultiNetworkPolicy", spec))
	if (err == nil) != want.crd {
		t.Errorf("MultiNetworkPolicy %.200s: got the error %v, want accepted: %t", spec, err, want.crd)
	}
	if err != nil {
		stored = policyJSON(t, policy.APIVersion, "MultiNetworkPolicy", spec)
		if _, accepted := parsePolicy(t, stored); accepted && want == tooLargeForPicot {
			t.Errorf("%.200s: the agent has a higher limit than the API server", spec)
		}
		return
	}
	meaning, accepted := parsePolicy(t, stored)
	if accepted != want.agent {
		t.Errorf("%.200s: the agent accepts it: %t, want %t", spec, accepted, want.agent)
	}
	if nativeErr != nil {
		return
	}
	if nativeMeaning, _ := parsePolicy(t, native); meaning != nativeMeaning {
		t.Errorf("%.200s: the stored policy means %s, but the NetworkPolicy %s", spec, meaning, nativeMeaning)
	}
}

func TestPolicyCRDRefusesWhatKubernetesRefuses(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.InstallPolicies(t)
	judge := newPolicyJudge(t, s)
	for _, row := range append(policyRows(), policyRow{validPolicy, cyclonusSpecs(t)}) {
		if len(row.specs) == 0 {
			t.Fatal("a row has no specs")
		}
		for _, spec := range row.specs {
			judge.check(t, spec, row.want)
		}
	}
	judge.checkMisspeltFields(t)
	judge.checkPolicyFor(t)
}

func TestInvalidPolicyFromAnEarlierCRDCanBeChangedAndDeleted(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.InstallForeignPolicies(t)
	const spec = `{podSelector: {matchLabels: {"a b": "*"}}, policyTypes: [ingress, Egress, Egress],
  ingress: [{from: [{}, {ipBlock: {cidr: "::ffff:10.0.0.0/104", except: [10.9.9.9]}}],
    ports: [{protocol: tcp, port: "80"}, {port: 2, endPort: 1}, {endPort: 1}]}]}`
	invalid := policyJSON(t, policy.APIVersion, "MultiNetworkPolicy", spec)
	s.Apply(t, string(invalid))
	// The rule for endPort cannot compare a name, and the server never waives a rule that ends in an error. So an edit
	// of such a policy must correct that port.
	for _, name := range []string{"corrected", "deleted"} {
		s.Apply(t, fmt.Sprintf("{apiVersion: %s, kind: MultiNetworkPolicy, metadata: {name: %s}, spec: {ingress: [{ports: [{port: a, endPort: 1}]}]}}", policy.APIVersion, name))
	}
	// Only the admission policy refuses these.
	stored := map[string]string{
		"except": "{ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8, except: [11.0.0.0/24]}}, {podSelector: {matchLabels: {a b: c}}}]}]}",
		"large":  sizedSpecs(1)[0],
	}
	for name, spec := range stored {
		s.Apply(t, fmt.Sprintf("{apiVersion: %s, kind: MultiNetworkPolicy, metadata: {name: %s}, spec: %s}", policy.APIVersion, name, spec))
	}
	_, crd, _ := strings.Cut(apitest.Manifest(t, "options/multi-networkpolicy.yaml"), "---\n")
	s.Overwrite(t, crd)
	judge := newPolicyJudge(t, s)
	testkit.Until(t, "picot's CRD to be in force", func() bool {
		_, err := judge.create(apitest.Policies, invalid)
		return err != nil && strings.Contains(err.Error(), "Unsupported value")
	})

	s.WaitForPolicies(t)
	for name := range stored {
		path := apitest.Policies + name
		s.Patch(t, path, `{"metadata": {"finalizers": ["example.com/hold"]}, "spec": {"podSelector": {"matchLabels": {"a": "b"}}}}`)
		s.Delete(t, path)
		s.Patch(t, path, `{"metadata": {"finalizers": null}}`)
	}

	const path = apitest.Policies + "p"
	s.Patch(t, path, `{"metadata": {"finalizers": ["example.com/hold"], "labels": {"a": "b"}}}`)
	s.Patch(t, path, `{"spec": {"egress": [{}]}}`)
	s.Patch(t, path, `{"spec": {"ingress": [{"ports": [{"port": 80}]}]}}`)
	s.Delete(t, path)
	s.Patch(t, path, `{"metadata": {"finalizers": null}}`)
	s.Patch(t, apitest.Policies+"corrected", `{"spec": {"ingress": [{"ports": [{"port": "a"}]}]}}`)
	s.Delete(t, apitest.Policies+"deleted")
}

// checkMisspeltFields checks a client that does not ask for strict validation, such as Helm.
func (j policyJudge) checkMisspeltFields(t *testing.T) {
	for spec, want := range map[string]string{
		"{policyType: [Egress]}":                                                `"policyType" is not a field of spec`,
		"{ingress: [{}, {form: [{podSelector: {}}]}]}":                          `"form" is not a field of an ingress rule`,
		"{egress: [{from: [{podSelector: {}}]}]}":                               `"from" is not a field of an egress rule`,
		"{ingress: [{ports: [{prot: 80}]}]}":                                    `"prot" is not a field of a port`,
		"{ingress: [{from: [{namespaceSelector: {}, podSelecter: {}}]}]}":       `"podSelecter" is not a field of a peer`,
		"{egress: [{to: [{ipBlock: {cidr: 10.0.0.0/8, exclude: []}}]}]}":        `"exclude" is not a field of ipBlock`,
		"{ingress: [{from: [{podSelector: {app: web}}]}]}":                      `"app" is not a field of a selector`,
		"{podSelector: {matchExpressions: [{key: a, operator: Exists, v: 1}]}}": `"v" is not a field of matchExpressions`,
	} {
		err := j.api.Post().AbsPath(apitest.Policies).Param("dryRun", "All").SetHeader("Content-Type", "application/json").
			Body(policyJSON(t, policy.APIVersion, "MultiNetworkPolicy", spec)).Do(ctx()).Error()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %s", spec, err, want)
		}
	}
}

// checkPolicyFor checks that the server refuses exactly the annotations that an agent refuses.
func (j policyJudge) checkPolicyFor(t *testing.T) {
	var full string
	for i := range 64 {
		full += fmt.Sprintf("n%d,", i)
	}
	letters := func(n int) string { return strings.Repeat("a", n) }
	for want, texts := range map[bool][]string{
		true: {"red", " infra/a.b , red,", full, full + "n1, default/n2", letters(63) + "/" + letters(253)},
		false: {"", " , ", "Red", "red blue", "red@net1", "red,a/b/c", "/red", "infra/", "a.b/red", "infra/ red", "a..b", "-a",
			full + "red", strings.Repeat(full, 100) + "red", letters(64) + "/a", letters(254)},
	} {
		for _, text := range texts {
			o := policy.Object{APIVersion: policy.APIVersion, Kind: "MultiNetworkPolicy"}
			o.ObjectMeta = metav1.ObjectMeta{Namespace: "default", Name: "p", Annotations: map[string]string{policy.ForAnnotation: text}}
			object, err := json.Marshal(&o)
			testkit.Must(t, err)
			_, err = j.create(apitest.Policies, object)
			if _, accepted := parsePolicy(t, object); accepted != want || (err == nil) != want {
				t.Errorf("policy-for %.80q: the agent accepts it: %t, and the server answers %v; want accepted: %t", text, accepted, err, want)
			}
		}
	}
}

func TestValidPolicyCannotBecomeInvalid(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.InstallPolicies(t)
	s.Apply(t, string(policyJSON(t, policy.APIVersion, "MultiNetworkPolicy", "{ingress: [{}]}")))
	api := newPolicyJudge(t, s).api
	for patch, want := range map[string]string{
		`{"metadata": {"annotations": null}}`:                                                             "is missing or empty",
		`{"metadata": {"annotations": {"` + policy.ForAnnotation + `": "Red"}}}`:                          `"default/Red" is invalid`,
		`{"spec": {"egress": [{"to": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["11.0.0.0/9"]}}]}]}}`: `"11.0.0.0/9" in ipBlock.except`,
		`{"spec": {"ingress": [{"from": [{"podSelector": {"matchLabels": {"a b": "c"}}}]}]}}`:             `"a b" in matchLabels`,
	} {
		err := api.Patch(types.MergePatchType).AbsPath(apitest.Policies, "p").Body([]byte(patch)).Do(ctx()).Error()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %s", patch, err, want)
		}
	}
}

// The agent must still be able to write the status of such an endpoint, and to remove its finalizer.
func TestEndpointWithInvalidLabelsFromAnEarlierCRDCanBeChangedAndDeleted(t *testing.T) {
	t.Parallel()
	s := server(t)
	const (
		crd      = crdPath + "networkendpoints.picot.dev"
		labels   = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/podLabels"
		path     = "/apis/picot.dev/v1alpha1/namespaces/default/networkendpoints/old"
		endpoint = `{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint, metadata: {name: %s, namespace: default, finalizers: [picot.dev/bindings]},
  spec: {network: red, nodeName: n1, podLabels: {"a b": "db "}}}`
	)
	s.JSONPatch(t, crd, `[{"op": "replace", "path": "`+labels+`", "value": {"type": "object", "additionalProperties": {"type": "string"}}}]`)
	testkit.Eventually(t, "the earlier CRD to be in force", func() error { return s.TryApply(t, fmt.Sprintf(endpoint, "old")) })
	s.Overwrite(t, strings.SplitN(apitest.Manifest(t, "data.yaml"), "---\n", 2)[1])
	attempt := 0
	testkit.Until(t, "the current CRD to be in force", func() bool {
		attempt++
		return s.TryApply(t, fmt.Sprintf(endpoint, fmt.Sprint("new", attempt))) != nil
	})
	s.Patch(t, path+"/status", `{"status": {"port": "veth"}}`)
	s.Patch(t, path, `{"spec": {"hostname": "db"}}`)
	s.Delete(t, path)
	s.Patch(t, path, `{"metadata": {"finalizers": null}}`)
}
