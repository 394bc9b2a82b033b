// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

const teamA = "{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {team: a}}}\n"

// besideARefusedFile returns a reader that has read the text as lab.yaml, and the state that it has read. The
// directory then also contains the refused file stray.json.
func besideARefusedFile(t *testing.T, text string) (*reader, State) {
	t.Helper()
	r := running(t.TempDir())
	write(t, r.dir, "lab.yaml", text)
	s, errs := readBoth(t, r)
	wantErrors(t, r.dir, errs)
	write(t, r.dir, "stray.json", strings.Repeat("[", 200)+strings.Repeat("]", 200))
	return r, s
}

func TestARewrittenFileKeepsItsEndpointsBesideARefusedFile(t *testing.T) {
	r, _ := besideARefusedFile(t, lab)
	for _, text := range []string{"", lab, "", "", lab} {
		write(t, r.dir, "lab.yaml", text)
		s, errs := readBoth(t, r)
		wantErrors(t, r.dir, errs, "stray.json:1 limit")
		if want := strings.Count(text, "NetworkEndpoint"); len(s.Endpoints) != want {
			t.Fatalf("got %d endpoints, want %d", len(s.Endpoints), want)
		}
	}
}

func TestLabelsStayWhileAFileIsRefused(t *testing.T) {
	const text = teamA + "---\n" + lab + "---\n{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: blue}, spec: {id: 7, prefixes: [10.0.0.0/24, 'fd00:10::/64']}}"
	for from, to := range map[string]string{"app: web": "app: db", "team: a": "team: b", "network: red": "network: blue"} {
		t.Run(to, func(t *testing.T) {
			r, before := besideARefusedFile(t, text)
			edited := strings.Replace(text, from, to, 1)
			for _, text := range []string{edited, "", edited} {
				write(t, r.dir, "lab.yaml", text)
				s, errs := readBoth(t, r)
				if text != "" && (!reflect.DeepEqual(s.Endpoints, before.Endpoints) || !reflect.DeepEqual(s.Namespaces, before.Namespaces) || len(errs) != 2) {
					t.Fatalf("got %+v and %v with the errors %v; want no change, and an error that says so", s.Endpoints, s.Namespaces, errs)
				}
			}
			testkit.Must(t, os.Remove(filepath.Join(r.dir, "stray.json")))
			if s, errs := readBoth(t, r); len(errs) > 0 || reflect.DeepEqual(s.State, before.State) {
				t.Errorf("the change does not apply after the file was removed; errors: %v", errs)
			}
		})
	}
}

func TestAPolicyReleasesNoPodWhileAFileIsRefused(t *testing.T) {
	const text = lab + "---\n" + dbPolicy
	r, _ := besideARefusedFile(t, text)
	read := func(text string, wantPolicies, wantRules int) {
		t.Helper()
		write(t, r.dir, "lab.yaml", text)
		s, _ := readBoth(t, r)
		rules := 0
		for _, p := range s.Policies {
			rules += len(p.Ingress.Rules)
		}
		if len(s.Policies) != wantPolicies || rules != wantRules {
			t.Errorf("got %+v, want %d policies with %d rules in all", s.Policies, wantPolicies, wantRules)
		}
	}
	read(strings.Replace(text, "5432", "80", 1), 1, 1)
	narrower := text + "  podSelector: {matchLabels: {app: db}}\n"
	read(narrower, 2, 1)
	other := strings.Replace(narrower, "app: db", "app: cache", 1)
	for _, text := range []string{other, narrower, other, narrower} {
		write(t, r.dir, "lab.yaml", text)
		readBoth(t, r)
	}
	read(narrower, 4, 1) // one for each of the three selectors that it had
	testkit.Must(t, os.Remove(filepath.Join(r.dir, "stray.json")))
	read(narrower, 1, 1)
}

func TestARepeatedObjectHidesOnlyADifferentPolicy(t *testing.T) {
	for _, c := range []struct {
		first, second string
		hidden        int
	}{
		{teamA, teamA, 0},
		{teamA, strings.Replace(teamA, "team: a", "team: b", 1), 0},
		{dbPolicy, dbPolicy, 0},
		{dbPolicy, strings.Replace(dbPolicy, "red", "blue", 1), 1},
	} {
		dir := t.TempDir()
		write(t, dir, "all.yaml", lab+"---\n"+c.first+"---\n"+c.second)
		s, errs := Load(dir)
		if len(s.Refused) != c.hidden || len(errs) != 1 || !strings.Contains(errs[0].Cause, "already defined") {
			t.Errorf("%s: got %d files that hide a policy, want %d; errors: %v", c.second, len(s.Refused), c.hidden, errs)
		}
	}
}
