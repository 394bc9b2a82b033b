// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	sigsyaml "sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
)

// The admission policies in the directory deploy must not block other users of the cluster. The policies may match
// picot's kinds and CRDs, Leases in picot's namespaces, and the controller's own Evictions. A policy for other kinds
// must apply only to picot's accounts, or must accept the request when its evaluation fails. A missing policy
// parameter must not cause a refusal for others.
func TestPoliciesMatchOnlyOurs(t *testing.T) {
	policies, bindings := policiesOf(t)
	if len(policies) == 0 {
		t.Fatal("no policy in deploy")
	}
	for _, p := range policies {
		bound := 0
		for _, b := range bindings {
			if b.Spec.PolicyName != p.Name {
				continue
			}
			bound++
			if ownEvictionsOnly(&p) {
				continue
			}
			for _, m := range matched(p.Spec.MatchConstraints, b.Spec.MatchResources) {
				t.Logf("%s: %s", b.Name, m)
				ownResource := strings.HasPrefix(m, "picot.dev/") ||
					m == "coordination.k8s.io/leases in picot-nodes" ||
					m == "coordination.k8s.io/leases in picot-nodes,picot-system"
				if !ownAccountOnly(&p) && !failsOpen(&p) && !ownResource {
					t.Errorf("binding %s of policy %s matches %s: not picot's", b.Name, p.Name, m)
				}
			}
			if p.Spec.ParamKind == nil {
				continue
			}
			if a := b.Spec.ParamRef.ParameterNotFoundAction; a == nil || *a != admissionv1.AllowAction {
				t.Errorf("binding %s: a missing parameter refuses the writes of all users", b.Name)
			}
		}
		if bound == 0 {
			t.Errorf("policy %s has no binding", p.Name)
		}
	}
}

// ownAccountOnly reports whether a policy applies only to one of picot's accounts.
func ownAccountOnly(p *admissionv1.ValidatingAdmissionPolicy) bool {
	is := func(account string) bool {
		return p.Spec.MatchConditions[0].Expression == "request.userInfo.username == 'system:serviceaccount:"+account+"'"
	}
	accounts := []string{
		"picot-system:picot-agent", "picot-system:picot-controller", "picot-system:picot-names", "picot-system:picot-nat",
		"picot-cleanup:picot-cleanup",
	}
	return p.Spec.ParamKind == nil && len(p.Spec.MatchConditions) == 1 && slices.ContainsFunc(accounts, is)
}

// ownEvictionsOnly reports whether a policy matches only Evictions with the label that picot's controller gives its own.
// The API server checks that label before it looks for a parameter.
func ownEvictionsOnly(p *admissionv1.ValidatingAdmissionPolicy) bool {
	match := p.Spec.MatchConstraints
	return slices.Equal(matched(match, nil), []string{"/pods/eviction"}) && metav1.FormatLabelSelector(match.ObjectSelector) == "picot.dev/replace"
}

// failsOpen reports whether a policy accepts a write when the evaluation of its rules fails.
func failsOpen(p *admissionv1.ValidatingAdmissionPolicy) bool {
	return p.Spec.ParamKind == nil && p.Spec.FailurePolicy != nil && *p.Spec.FailurePolicy == admissionv1.Ignore
}

// policiesOf returns the admission policies in the directory deploy, and their bindings.
func policiesOf(t *testing.T) (policies []admissionv1.ValidatingAdmissionPolicy, bindings []admissionv1.ValidatingAdmissionPolicyBinding) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(filepath.Join(apitest.Root(), "deploy"), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "chart" {
			return fs.SkipDir // skip the chart's templates; other files contain the same policies in rendered form
		}
		if err != nil || d.IsDir() || filepath.Ext(path) != ".yaml" {
			return err
		}
		text, err := os.ReadFile(path)
		testkit.Must(t, err)
		for doc := range strings.SplitSeq("\n"+string(text), "\n---") {
			var m metav1.TypeMeta
			testkit.Must(t, sigsyaml.Unmarshal([]byte(doc), &m))
			switch m.Kind {
			case "ValidatingAdmissionPolicy":
				var p admissionv1.ValidatingAdmissionPolicy
				testkit.Must(t, sigsyaml.UnmarshalStrict([]byte(doc), &p))
				policies = append(policies, p)
			case "ValidatingAdmissionPolicyBinding":
				var b admissionv1.ValidatingAdmissionPolicyBinding
				testkit.Must(t, sigsyaml.UnmarshalStrict([]byte(doc), &b))
				bindings = append(bindings, b)
			case "MutatingAdmissionPolicy", "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration":
				t.Errorf("%s has a %s: this test does not know what it matches", path, m.Kind)
			}
		}
		return nil
	}))
	return policies, bindings
}

// matched returns the resources that both a policy and its binding match. Each entry has the form "group/resource",
// followed by the selected namespaces, if any.
func matched(p, b *admissionv1.MatchResources) (list []string) {
	where := namespacesOf(p)
	if b != nil {
		where = append(where, namespacesOf(b)...)
	}
	slices.Sort(where)
	suffix := ""
	if len(where) > 0 {
		suffix = " in " + strings.Join(where, ",")
	}
	for _, r := range p.ResourceRules {
		for _, group := range r.APIGroups {
			if b != nil && len(b.ResourceRules) > 0 && !slices.ContainsFunc(b.ResourceRules, func(r admissionv1.NamedRuleWithOperations) bool {
				return slices.Contains(r.APIGroups, group) || slices.Contains(r.APIGroups, "*")
			}) {
				continue
			}
			if len(r.ResourceNames) > 0 && !slices.ContainsFunc(r.ResourceNames, func(name string) bool { return !strings.HasSuffix(name, ".picot.dev") }) {
				continue // this rule matches only picot's CRDs
			}
			for _, resource := range r.Resources {
				list = append(list, group+"/"+resource+suffix)
			}
		}
	}
	return list
}

// namespacesOf returns the namespace names in a namespace selector.
func namespacesOf(m *admissionv1.MatchResources) (names []string) {
	if m.NamespaceSelector == nil {
		return nil
	}
	if name, ok := m.NamespaceSelector.MatchLabels[corev1.LabelMetadataName]; ok {
		names = append(names, name)
	}
	for _, e := range m.NamespaceSelector.MatchExpressions {
		if e.Key == corev1.LabelMetadataName && e.Operator == metav1.LabelSelectorOpIn {
			names = append(names, e.Values...)
		}
	}
	return names
}

// The test deletes the controller's Lease, and then the namespace of that Lease. Other users of the cluster must still
// be able to write, and an agent must remain limited to its own node's objects.
func TestOthersWriteWithoutTheLease(t *testing.T) {
	t.Parallel()
	// Do not use a shared server from the pool, because the deleted namespace would affect later tests.
	s := apitest.Start(t, apitest.Options{})
	s.Apply(t, controllerLease)
	a := agentClient(t, s, "node-a")
	net := network(unique("net"), 77)
	testkit.Must(t, create(s.Client(t), net))
	alice := s.Config()
	alice.Impersonate = rest.ImpersonationConfig{UserName: "alice", Groups: []string{"system:masters"}}
	for _, missing := range []struct {
		what   string
		remove func()
	}{
		{"the Lease", func() {
			s.Delete(t, "/apis/coordination.k8s.io/v1/namespaces/picot-system/leases/picot-controller")
		}},
		{"the namespace", func() { s.DeleteNamespace(t, "picot-system") }},
	} {
		missing.remove()
		for range 20 { // repeat, because the API server notices the deletion with a delay
			for user, rc := range map[string]*rest.Config{"an administrator": s.Config(), "a foreign user": alice} {
				if err := writeForeign(t, rc); err != nil {
					t.Fatalf("without %s, %s is refused: %v", missing.what, user, err)
				}
			}
		}
		if missing.what != "the Lease" {
			continue
		}
		other := endpoint(unique("ep"), net.Name, "node-b", "")
		testkit.Must(t, create(s.Client(t), other))
		wantErr(t, a.Patch(ctx(), resource(other), other.Name, "status", []byte(`{"status":{"port":"1"}}`), &v1alpha1.NetworkEndpoint{}),
			"writes only its own endpoints")
	}
}

func agentClient(t *testing.T, s *apitest.Server, node string) *client.Client {
	t.Helper()
	c, err := client.New(s.AgentConfig(t, node))
	testkit.Must(t, err)
	return c
}

// writeForeign creates, changes and deletes objects that no agent may write.
func writeForeign(t *testing.T, rc *rest.Config) error {
	t.Helper()
	c, err := client.New(rc)
	testkit.Must(t, err)
	l, name := leasesBy(t, rc), unique("foreign")
	if err := l.Post().Namespace("default").Resource("leases").Body(&coordinationv1.Lease{Name: name}).Do(ctx()).Error(); err != nil {
		return err
	}
	if err := l.Patch("application/merge-patch+json").Namespace("default").Resource("leases").Name(name).
		Body([]byte(`{"spec":{"holderIdentity":"x"}}`)).Do(ctx()).Error(); err != nil {
		return err
	}
	if err := l.Delete().Namespace("default").Resource("leases").Name(name).Do(ctx()).Error(); err != nil {
		return err
	}
	n := network(unique("net"), serial.Add(1)+1000)
	if err := create(c, n); err != nil {
		return err
	}
	if err := c.Patch(ctx(), resource(n), n.Name, "", []byte(`{"spec":{"mtu":1400}}`), n); err != nil {
		return err
	}
	if err := c.Patch(ctx(), resource(n), n.Name, "status", []byte(`{"status":{"conditions":[]}}`), n); err != nil {
		return err
	}
	if err := c.Delete(ctx(), resource(n), n.Name, "", ""); err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	e := endpoint(unique("ep"), "x", "node-a", "")
	if err := create(c, e); err != nil {
		return err
	}
	if err := c.Patch(ctx(), resource(e), e.Name, "", []byte(`{"spec":{"podLabels":{"a":"b"}}}`), e); err != nil {
		return err
	}
	return c.Delete(ctx(), resource(e), e.Name, "", "")
}
