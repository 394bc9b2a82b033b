// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

// restarted returns the content that a new agent would find after the reader's agent has ended.
func restarted(t *testing.T, r *reader) *Accepted {
	t.Helper()
	if r.last == nil {
		return nil
	}
	store := Store{Dir: r.dir}
	data, err := store.encode(r.last)
	testkit.Must(t, err)
	a, err := store.decode(data)
	testkit.Must(t, err)
	return a
}

// readBoth returns the result of the running reader. It fails the test unless an agent would get the same state if it
// had been down during the last change, or restarted after it.
func readBoth(t *testing.T, r *reader) (State, []Error) {
	t.Helper()
	down := restarted(t, r)
	want, errs := r.read()
	for when, before := range map[string]*Accepted{"was down": down, "restarts": restarted(t, r)} {
		got, gotErrs := LoadAfter(r.dir, before)
		if !reflect.DeepEqual(got.State, want.State) || (got.Accepted == nil) != (want.Accepted == nil) || len(gotErrs) != len(errs) {
			t.Fatalf("an agent that %s differs by %+v\nerrors: %v\nwant:   %v", when, model.Diff(want.State, got.State), gotErrs, errs)
		}
	}
	return want, errs
}

func TestATypoChangesNothingAcrossARestart(t *testing.T) {
	const blue = "{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: blue}, spec: {id: %d}}\n"
	const node2 = "---\n{apiVersion: picot.dev/v1alpha1, kind: SRv6Node, metadata: {name: node2}, spec: {locator: '2001:db8:0:2::/64'}}\n"
	for _, c := range []struct{ name, file, text, want string }{
		{"an indented first line", "new.yaml", " " + webEndpoint, "new.yaml:1 remove the indentation of this line; until then the whole file is left out"},
		{"a policy with one space too few", "p.yaml", strings.Replace(dbPolicy, "  annotations", " annotations", 1), "p.yaml:5 last accepted content stays"},
		{"a rule with one space too few", "p.yaml", strings.Replace(dbPolicy, "  - ports", " - ports", 1), "p.yaml:8 fix the YAML"},
		{"a valid document beside a broken one", "new.yaml", fmt.Sprintf(blue, 7) + "---\nkind: [", "new.yaml:3 left out"},
		{"an edit beside a broken document", "lab.yaml", strings.Replace(lab, "1446", "1400", 1) + "---\nkind: [", "lab.yaml:17 stays in effect"},
		{"a misspelt field", "lab.yaml", strings.Replace(lab, "mtu", "mut", 1), "lab.yaml:5 unknown field"},
		{"an ID that is in use", "a.yaml", fmt.Sprintf(blue, 100), "a.yaml:1 is used by Network red"},
		{"a MAC that is in use", "a.yaml", strings.Replace(webEndpoint, ":0b", ":0a", 1), "a.yaml:8 is used by"},
		{"a locator that is in use", "b.yaml", strings.Replace(node2, "0:2:", "0:1:", 1), "b.yaml:2 overlaps"},
		{"a policy's name that is in use", "a.yaml", strings.Replace(dbPolicy, "red", "blue", 1), "a.yaml:4 already defined"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := running(t.TempDir())
			write(t, r.dir, "lab.yaml", lab, "p.yaml", dbPolicy, "b.yaml", node2)
			good, errs := r.read()
			wantErrors(t, r.dir, errs)
			write(t, r.dir, c.file, c.text)
			s, errs := readBoth(t, r)
			wantErrors(t, r.dir, errs, c.want)
			if !reflect.DeepEqual(s.State, good.State) || s.Accepted == nil {
				t.Errorf("the agent waits, or its state changed: %+v", model.Diff(good.State, s.State))
			}
		})
	}
}

func TestAnEndpointThatLostAnAddressKeepsItsMACAcrossARestart(t *testing.T) {
	r := running(t.TempDir())
	again(t, r, lab)
	write(t, r.dir, "b.yaml", webEndpoint+"  addresses: [10.0.0.10]")
	readBoth(t, r)
	write(t, r.dir, "a.yaml", strings.Replace(webEndpoint, "name: web", "name: copy", 1))
	_, errs := readBoth(t, r)
	wantErrors(t, r.dir, errs, "a.yaml:8 is used by NetworkEndpoint default/web", "b.yaml:9 is used by NetworkEndpoint default/pod-a")
}

func TestARefusedFileKeepsItsContentUntilItIsDeleted(t *testing.T) {
	r := running(t.TempDir())
	good, _ := again(t, r, lab+"---\n"+dbPolicy)
	again(t, r, lab+"---\nkind: [")
	renamed := filepath.Join(r.dir, "renamed.yaml")
	testkit.Must(t, os.Rename(filepath.Join(r.dir, "lab.yaml"), renamed))
	if s, _ := readBoth(t, r); !reflect.DeepEqual(s.State, good.State) || s.Positions[model.Ref{Kind: "Network", Name: "red"}].File != renamed {
		t.Errorf("the rename changed %+v; positions: %v", model.Diff(good.State, s.State), s.Positions)
	}
	testkit.Must(t, os.Remove(renamed))
	readBoth(t, r)
	if s, _ := again(t, r, lab+"---\nkind: ["); len(s.Networks)+len(s.Policies) > 0 {
		t.Errorf("the content of a deleted file has returned: %+v", s.State)
	}
}

func TestAnInvalidNamespaceStaysUnknownInARefusedFile(t *testing.T) {
	r := running(t.TempDir())
	text := lab + "---\n" + strings.Replace(teamA, "team: a", "team: [a]", 1)
	again(t, r, text)
	if s, _ := again(t, r, text+"---\nkind: ["); len(s.Endpoints) != 1 || len(s.Namespaces) > 0 {
		t.Errorf("got the endpoints %v and the namespaces %v, want one endpoint without labels of its namespace", s.Endpoints, s.Namespaces)
	}
}

// Random edits of a few files. readBoth compares a running and a starting agent after each.
func TestNoSequenceOfEditsLiftsAPolicyWhileAFileIsRefused(t *testing.T) {
	texts := []string{
		"", lab, lab, dbPolicy, teamA, webEndpoint, lab + "---\n" + dbPolicy, "kind: [", dbPolicy + " [", lab + "---\n[",
		strings.Replace(lab, "app: web", "app: db", 1), strings.Replace(lab, "mtu", "mut", 1),
		strings.Replace(dbPolicy, "5432", "0", 1), dbPolicy + "  podSelector: {matchLabels: {app: db}}",
		strings.Replace(teamA, "team: a", "team: [a]", 1),
	}
	random := rand.New(rand.NewPCG(1, 2))
	r := running(t.TempDir())
	anyFile := func() string { return filepath.Join(r.dir, fmt.Sprint(random.IntN(3), ".yaml")) }
	last, _ := r.read()
	for range testkit.CoreSize(150, 400) {
		switch random.IntN(8) {
		case 0:
			_ = os.Remove(anyFile()) // the file may be missing
		case 1:
			_ = os.Rename(anyFile(), anyFile())
		default:
			testkit.Must(t, os.WriteFile(anyFile(), []byte(texts[random.IntN(len(texts))]), 0o600))
		}
		s, _ := readBoth(t, r)
		for key := range last.Policies {
			if _, stays := s.Policies[key]; !stays && len(s.Refused) > 0 {
				t.Fatalf("the policy %s is gone, although %v is refused", key, s.Refused)
			}
		}
		last = s
	}
}
