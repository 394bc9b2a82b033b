// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/guides"
)

var onlyPages = flag.String("pages", "", "TestGuides follows only these pages or tasks, such as 'names networks#set-the-mtu', and their prerequisites")

// The commands of the README and the guides work as a reader pastes them, with and without Multus. Package guides has
// the plan for each guide. "make test-guides" runs this test.
func TestGuides(t *testing.T) {
	requireClusterTests(t)
	for name := range strings.FieldsSeq(*onlyPages) {
		if !slices.ContainsFunc(guides.Plans, func(p guides.Plan) bool { return isNamed(p, name) }) {
			t.Fatalf("no plan for %s: choose one of those in test/guides/plans.go", name)
		}
	}
	c := prepare(t)
	if c.running {
		t.Fatal("this test starts its own clusters: unset PICOT_CLUSTER")
	}
	c.run(t, fmt.Sprintf("scripts/pack-image %[1]s/guides.tar %[2]s:dev %[1]s/picot --file Dockerfile", c.files, guides.Image))
	t.Run("plain", func(t *testing.T) { c.followGuidesAfter(t, "", false) })
	t.Run("multus", func(t *testing.T) { c.followGuidesAfter(t, "", true) })
}

// isNamed reports whether a word of the flag -pages names the plan's guide or its page, with or without ".md".
func isNamed(p guides.Plan, name string) bool {
	name = strings.Replace(name, ".md", "", 1)
	guide := strings.Replace(p.Guide, ".md", "", 1)
	return name == guide || strings.HasPrefix(guide, name+"#")
}

func isSelected(p guides.Plan) bool {
	names := strings.Fields(*onlyPages)
	return len(names) == 0 || slices.ContainsFunc(names, func(name string) bool { return isNamed(p, name) })
}

// isNeeded reports whether a guide is selected, or is a prerequisite of a selected one.
func isNeeded(t *testing.T, p guides.Plan) bool {
	return isSelected(p) || slices.ContainsFunc(guides.Following(t, p.Guide), func(next guides.Plan) bool { return isNeeded(t, next) })
}

// followGuidesAfter follows the guides that build on one. If multus is true, their clusters have Multus from the start.
func (c *cluster) followGuidesAfter(t *testing.T, guide string, multus bool) {
	for _, p := range guides.Following(t, guide) {
		if isNeeded(t, p) {
			t.Run(p.Guide, func(t *testing.T) { c.followGuide(t, p, multus) })
		}
	}
}

// showState is a script whose output helps to explain a failed block.
const showState = "kubectl get pods -A -o wide; kubectl events -A --types=Warning | tail; kubectl picot status"

// followGuide pastes the steps of a guide and its check, follows the guides that build on it, and pastes its removal.
func (c *cluster) followGuide(t *testing.T, p guides.Plan, multus bool) {
	r := &reader{cluster: c, plan: p, Scripts: p.Scripts(t), variables: filepath.Join(t.TempDir(), "variables")}
	extra := extras[p.Guide]
	switch {
	case multus && extra.like != "":
		t.Skipf("the manifest of Multus does not fit the directories of %s", extra.like)
	case p.After == "":
		c.startForReader(t, extra.like)
		if multus {
			c.addMultus(t)
		}
	case !p.Keeps:
		c.mustBeRestored(t)
	}
	if extra.prepare != nil {
		extra.prepare(c, t)
	}

	// If a step has failed, some objects may be missing. The removal then runs all its commands, even if some fail.
	closingOptions := "set +e\n"
	defer func() {
		defer c.watchAttachments(t)()
		for _, script := range r.Closing {
			if _, err := r.paste(t, closingOptions+script); err != nil {
				t.Errorf("the block failed: %v", err)
			}
		}
	}()
	wantNoWarning := c.watchAttachments(t)
	for i, script := range r.Steps {
		if i == p.DecisiveStep(r.Scripts) && isSelected(p) {
			r.checkFailsBefore(t, r.Steps[i:], extra.fault)
		}
		if _, err := r.paste(t, script); err != nil {
			t.Log(c.try(showState))
			t.Fatalf("the block failed: %v", err)
		}
	}
	closingOptions = ""

	if r.Check != "" && isSelected(p) {
		if _, err := r.check(t); err != nil {
			t.Log(c.try(showState))
			t.Errorf("the check failed: %v", err)
		}
	}
	wantNoWarning()
	if extra.then != nil && isSelected(p) { // it builds on the check
		t.Run("further checks", func(t *testing.T) { extra.then(c, t) })
	}
	if out := c.try(`kubectl get pnet -o jsonpath='{..conditions[?(@.type=="Overlap")]}'`); strings.Contains(out, `"status":"True"`) {
		t.Errorf("a Network overlaps the cluster's addresses: %s", out)
	}
	c.followGuidesAfter(t, p.Guide, multus)
}

// startForReader starts a cluster with kubeadm's range of Services, in which picot's image has only the README's name.
func (c *cluster) startForReader(t *testing.T, like string) {
	t.Helper()
	testkit.Must(t, c.down())
	t.Cleanup(func() { testkit.Must(t, c.down()) })
	c.run(t, "PICOT_CLUSTER_SERVICES=10.96.0.0/12 PICOT_CLUSTER_LIKE="+like+" test/lab/cluster/cluster up")
	c.run(t, "test/lab/cluster/cluster load "+c.files+"/guides.tar")
	for _, node := range nodes {
		c.on(t, node, fmt.Sprintf("ctr -n k8s.io images tag --force %[1]s:dev %[1]s:%[2]s", guides.Image, nextTag))
	}
}

// mustBeRestored fails the test unless the cluster's objects and settings end as they are now. It then restores them
// as far as it can, so that the next pages can pass.
func (c *cluster) mustBeRestored(t *testing.T) {
	t.Helper()
	// The garbage collector deletes the generated definitions a moment after their Network.
	const objects = `kubectl get pods,deployments,statefulsets,services,pnet,namespaces,clusterrolebindings \
			-o go-template='{{range .items}}{{if not .metadata.deletionTimestamp}}{{.kind}}/{{.metadata.name}}{{"\n"}}{{end}}{{end}}'
		kubectl get network-attachment-definitions -l 'app.kubernetes.io/managed-by!=picot' -o name 2>/dev/null || true
		`
	const release = "helm get manifest picot -n picot-system | sha256sum\n"
	const others = `kubectl get pnet -o custom-columns=:metadata.name,:spec | tr -s ' '
		kubectl get nodes -o custom-columns=:metadata.labels,:metadata.annotations | tr -s ' '
		ls -I bin`
	before := c.run(t, objects+release+others)
	revision := strings.TrimSpace(c.run(t, "helm get metadata picot -n picot-system | sed -n 's/^REVISION: //p'"))
	t.Cleanup(func() {
		after := c.try(objects + release + others)
		if after == before {
			return
		}
		t.Errorf("the page does not remove all that it has added: %v", difference(before, after))
		isOld := func(text string) bool { return slices.Contains(strings.Split(before, "\n"), strings.TrimSpace(text)) }
		if added := slices.DeleteFunc(strings.Fields(c.try(objects)), isOld); len(added) > 0 {
			t.Log(c.try("kubectl delete --now --timeout=2m " + strings.Join(added, " ")))
		}
		if !isOld(c.try(release)) {
			t.Log(c.try("helm rollback picot " + revision + " -n picot-system --wait"))
		}
	})
}

// reader pastes the blocks of one guide.
type reader struct {
	*cluster
	guides.Scripts
	plan guides.Plan
	// variables is the file that carries the shell's variables from one block to the next.
	variables string
}

// untilCtrlC is the time for which an endless block must keep running.
const untilCtrlC = 5 * time.Second

// paste runs a block once, in the repository's root. It stops at the first command that fails.
func (r *reader) paste(t *testing.T, script string) (string, error) {
	t.Helper()
	script = r.asReader(script)
	cmd := r.command(fmt.Sprintf(`set -a +o pipefail
		PATH=$PWD/test/e2ecluster/testdata/reader:$PATH GOBIN=%[1]s PICOT_PROGRAMS=%[1]s/picot
		[ ! -e %[2]s ] || . %[2]s
		cd "$PWD"
		trap 'export -p >%[2]s' EXIT
		`, r.files, r.variables) + script)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	endless := r.plan.Endless != "" && strings.Contains(script, r.plan.Endless)
	limit := testkit.Patience
	if endless {
		limit = untilCtrlC
	}

	began := time.Now()
	testkit.Must(t, cmd.Start())
	timer := time.AfterFunc(limit, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }) // it may have just ended
	err := cmd.Wait()
	switch killed := !timer.Stop(); {
	case killed && endless:
		err = nil
	case killed:
		err = fmt.Errorf("it did not end within %v", limit)
	case endless:
		err = errors.Join(errors.New("it ended before Ctrl-C"), err)
	}
	printed := latePing.ReplaceAllString(out.String(), "")
	t.Logf("%s, %.0f s:\n%s--- output:\n%s", r.plan.Guide, time.Since(began).Seconds(), script, printed)
	return printed, err
}

// check pastes the page's check. It returns an error unless that succeeds and prints what the page promises.
func (r *reader) check(t *testing.T) (string, error) {
	t.Helper()
	out, err := r.paste(t, r.Check)
	if err == nil && !regexp.MustCompile(r.plan.Shows).MatchString(out) {
		err = fmt.Errorf("its output does not match %q", r.plan.Shows)
	}
	return out, err
}

// fault is a state in which a page's check must fail. It has the scripts that cause and repair that state, and a
// pattern for the check's output.
type fault struct{ cause, repair, prints string }

var missingPod = regexp.MustCompile(`(pods|deployments.apps) "\S+" not found|container not found|does not have a host assigned`)

// checkFailsBefore checks that the page's check fails without the remaining steps, and also with a further fault.
func (r *reader) checkFailsBefore(t *testing.T, remaining []string, further *fault) {
	t.Helper()
	_, err := r.paste(t, guides.Assignments(strings.Join(remaining, "")))
	testkit.Must(t, err)

	faults := []fault{{prints: r.plan.Fails}}
	for _, pod := range r.plan.Plain {
		faults[0].cause += fmt.Sprintf(`kubectl run %[1]s --image=busybox:1.35 -- sleep 3600
			kubectl wait --for=condition=Ready --timeout=3m pod %[1]s
			`, pod)
		faults[0].repair += "kubectl delete --now pod " + pod + "\n"
	}
	if further != nil {
		faults = append(faults, *further)
	}
	for _, f := range faults {
		r.run(t, f.cause)
		t.Log("the check must fail now")
		switch out, err := r.check(t); {
		case err == nil:
			t.Errorf("the check passes before the decisive step\n%s", f.cause)
		case missingPod.MatchString(out):
			t.Error("the check fails only because a pod is missing")
		case !regexp.MustCompile(f.prints).MatchString(out):
			t.Errorf("the check fails for another reason than %q", f.prints)
		}
		r.run(t, r.asReader(f.repair))
	}
}

// sectionsOf returns a script with the commands in these sections of a guide.
func sectionsOf(t *testing.T, guide string, sections ...string) (script string) {
	t.Helper()
	for _, section := range sections {
		script += strings.Join(blocksOf(t, guide, section), "")
	}
	return script
}

// blocksOf returns the commands of each block in a section of a guide.
func blocksOf(t *testing.T, guide, section string) (scripts []string) {
	t.Helper()
	for _, b := range guides.Read(t, guide) {
		if b.Section(guide) == section {
			scripts = append(scripts, b.Script)
		}
	}
	if scripts == nil {
		t.Fatalf("%s has no commands in a section %q", guide, section)
	}
	return scripts
}

// withoutHelm runs sections of the guide for the manifests, in the directory that has these files.
func (c *cluster) withoutHelm(t *testing.T, sections ...string) {
	t.Helper()
	script := sectionsOf(t, "install-without-helm.md", sections...)
	t.Logf("%s\n%s", script, c.run(t, "cd "+c.files+"\n"+script))
}
