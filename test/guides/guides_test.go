// SPDX-License-Identifier: Apache-2.0

package guides

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// filesIn returns the paths of the files below a directory that have this suffix.
func filesIn(t *testing.T, dir, suffix string) (paths []string) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, suffix) {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	testkit.Must(t, err)
	return string(text)
}

func TestEachBlockIsPastedOrListed(t *testing.T) {
	pages := []string{README}
	for _, path := range filesIn(t, Path(""), ".md") {
		pages = append(pages, strings.TrimPrefix(path, Path("")+"/"))
	}
	for _, page := range pages {
		for _, b := range slices.DeleteFunc(Read(t, page), isException) {
			plans := slices.DeleteFunc(slices.Clone(Plans), func(p Plan) bool { return !b.In(p.Guide) })
			if len(plans) != 1 {
				t.Errorf("%d plans have the block at %s:%d, want one: add its task to Plans, or the block to Exceptions if the labs lack what it needs\n%s",
					len(plans), page, b.Line, b.Script)
			}
		}
	}
	for _, p := range Plans {
		if len(slices.DeleteFunc(Read(t, p.Guide), isException)) == 0 {
			t.Errorf("%s has no block to paste: delete its plan", p.Guide)
		}
	}
}

func TestEachExceptionAppliesAndHasAReason(t *testing.T) {
	for _, e := range Exceptions {
		covered := slices.DeleteFunc(Read(t, e.Guide), func(b Block) bool { return !e.covers(b) })
		if len(covered) == 0 || (len(covered) > 1 && e.Block != "") {
			t.Errorf("%+v covers %d blocks: correct or delete it", e, len(covered))
		}
		for _, section := range e.Sections {
			if !slices.ContainsFunc(covered, func(b Block) bool { return b.Section(e.Guide) == section }) {
				t.Errorf("%s has no commands in a section %q", e.Guide, section)
			}
		}
		if (e.Needs == "") == (e.Test == "") {
			t.Errorf("%+v: set either Needs or Test", e)
		}
		if e.Test != "" && e.isWholeGuide() {
			t.Errorf("%+v: name the sections that the test runs, or it would miss a new one", e)
		}
	}
}

func TestOtherTestsNameTheirPagesAndSections(t *testing.T) {
	var sources []string
	for _, path := range filesIn(t, "..", "_test.go") {
		sources = append(sources, textOf(t, path))
	}
	for _, e := range Exceptions {
		if e.Test == "" {
			continue
		}
		i := slices.IndexFunc(sources, func(s string) bool { return strings.Contains(s, "\nfunc "+e.Test+"(") })
		var source string
		if i >= 0 {
			source = sources[i]
		} else {
			source = textOf(t, filepath.Join(root, e.Test))
		}
		if !strings.Contains(source, e.Guide) {
			t.Errorf("the file of %s does not name %s", e.Test, e.Guide)
		}
		for _, section := range e.Sections {
			if !strings.Contains(source, `"`+section+`"`) {
				t.Errorf("the file of %s does not name the section %q of %s", e.Test, section, e.Guide)
			}
		}
	}
}

func TestEachPlanFitsItsGuide(t *testing.T) {
	reached := 0
	var visit func(after string)
	visit = func(after string) {
		for _, p := range Following(t, after) {
			reached++
			checkPlan(t, p)
			visit(p.Guide)
		}
	}
	visit("")
	if reached != len(Plans) {
		t.Errorf("TestGuides would follow %d guides, want %d: check the fields After", reached, len(Plans))
	}
}

func checkPlan(t *testing.T, p Plan) {
	s := p.Scripts(t)
	all := strings.Join(slices.Concat(s.Steps, s.Closing), "") + s.Check
	for value := range strings.FieldsSeq(p.Set) {
		if !slices.Contains(strings.Fields(Assignments(all)), value) {
			t.Errorf("%s does not assign the variable of %s", p.Guide, value)
		}
	}
	if !strings.Contains(all, p.Endless) {
		t.Errorf("%s has no block with %q", p.Guide, p.Endless)
	}
	if p.After != "" && p.After != README && !linksTo(t, p.Guide, p.After) {
		t.Errorf("%s needs %s, but has no link to it", p.Guide, p.After)
	}
	if s.Check == "" && p.Decisive == "" {
		return
	}
	if s.Check == "" || p.DecisiveStep(s) < 0 || p.Fails == "" {
		t.Errorf("%s needs a check, a step with the text %q, and a pattern for the check's failure", p.Guide, p.Decisive)
	}
	for _, pattern := range []string{p.Fails, p.Shows} {
		_, err := regexp.Compile(pattern)
		testkit.Must(t, err)
	}
}

// linksTo reports whether the page of one guide has a link to another guide.
func linksTo(t *testing.T, from, to string) bool {
	target := strings.TrimPrefix(to, PageOf(from))
	return strings.Contains(textOf(t, Path(from)), "]("+target)
}

// A reader may skip a guide's removal, and kubectl run fails if its pod exists.
func TestNoTwoPagesCreateTheSamePod(t *testing.T) {
	run := regexp.MustCompile(`kubectl run ([\w-]+)`)
	creators := map[string]string{"first-a": README, "first-b": README}
	for _, path := range filesIn(t, Path(""), ".md") {
		text := textOf(t, path)
		for _, m := range run.FindAllStringSubmatch(text, -1) {
			before, _, _ := strings.Cut(text, m[0])
			if strings.Contains(before, "kubectl delete pod "+m[1]) {
				continue // the page replaces the pod
			}
			if other, ok := creators[m[1]]; ok && other != path {
				t.Errorf("%s and %s both create the pod %s", other, path, m[1])
			}
			creators[m[1]] = path
		}
	}
}

func TestEachKindOfShellBlockIsFound(t *testing.T) {
	const found = "run\n"
	for _, c := range []struct{ name, page, want string }{
		{"sh", "```sh\nrun\n```\n", found},
		{"bash", "```bash\nrun\n```\n", found},
		{"an unknown language", "``` zsh title=x\nrun\n```\n", found},
		{"unmarked", "```\nrun\n```\n", found},
		{"console", "```console\n$ run\noutput\n```\n", found},
		{"tildes", "~~~sh\nrun\n~~~\n", found},
		{"a longer fence", "````sh\n```\n````\n", "```\n"},
		{"not closed", "```sh\nrun", found},
		{"indented", "Text.\n\n    run\n\nText.\n", found},
		{"indented by a tab", "Text.\n\n\trun\n", found},
		{"in a list", "1. Text.\n\n   ```sh\n   run \\\n     on\n   ```\n", "run \\\n  on\n"},
		{"as an item", "- ```sh\n  run\n  ```\n", found},
		{"indented in a list", "1. Text.\n\n       run\n", found},
		{"indented after a list", "1. Text.\n\nText.\n\n    run\n", found},
		{"in a quotation", "> ```sh\n> run\n> ```\n", found},
		{"text in a list", "1. Text.\n\n    More text.\n", ""},
		{"a diff", "```diff\n- a\n+ b\n```\n", ""},
		{"YAML", "```yaml\n\n    a: b\n```\n", ""},
	} {
		got := ""
		for _, b := range parse("page.md", c.page) {
			got += b.Script
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestTasksOfOnePageHaveTheirOwnSections(t *testing.T) {
	const page = "## Set the MTU\n\n    set\n\n### See that it works\n\n    check\n\n## Enable IPv6\n\n    enable\n"
	for guide, want := range map[string]string{
		"page.md":             "Set the MTU: set\nSet the MTU: check\nEnable IPv6: enable\n",
		"page.md#set-the-mtu": ": set\nSee that it works: check\n",
		"page.md#enable-ipv6": ": enable\n",
		"other.md":            "",
	} {
		got := ""
		for _, b := range parse("page.md", page) {
			if b.In(guide) {
				got += b.Section(guide) + ": " + b.Script
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", guide, got, want)
		}
	}
}

func TestOnlyAssignedConstantsChange(t *testing.T) {
	for _, c := range []struct{ script, want string }{
		{"node=a card=b # a comment\n", "node=new card=b # a comment\n"},
		{"nodes=a node=\"b c\"\n", "nodes=a node=new\n"},
		{"node=$(hostname)\n", "node=$(hostname)\n"},
		{"kubectl get pods -l node=a\n", "kubectl get pods -l node=a\n"},
	} {
		if got := Assign(c.script, "node=new"); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
