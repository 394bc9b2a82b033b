// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"picot.dev/picot/agent/lifecycle/restarts"
	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/manifests"
)

// An agent without stored manifests waits for a file that it cannot parse. Otherwise it might forward without a policy.
func TestAgentDoesNotStartWithoutABrokenPolicy(t *testing.T) {
	const valid = "{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy, metadata: {name: db, annotations: {k8s.v1.cni.cncf.io/policy-for: red}}}"
	a := &Agent{desired: make(chan update)}
	a.config.Manifests = t.TempDir()
	write := func(text string) {
		testkit.Must(t, atomicfile.Write(filepath.Join(a.config.Manifests, "db.yaml"), []byte(text), atomicfile.Options{}))
	}
	write(valid[:len(valid)-1])
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	group.Go(func() { _ = a.follow(ctx) })
	if u := <-a.desired; u.synced || u.findings.Ready() {
		t.Errorf("with an invalid policy: synced %t, findings %v; want neither synced nor ready", u.synced, u.findings)
	}
	write(valid)
	if u := <-a.desired; !u.synced || len(u.delta.Policies) != 1 {
		t.Errorf("after the correction, want a synced update with one policy, got %+v", u)
	}
}

// It also waits while any manifest file is unreadable, because any file could contain a policy.
func TestAgentDoesNotStartWhileAFileIsUnreadable(t *testing.T) {
	a := &Agent{desired: make(chan update)}
	a.config.Manifests = t.TempDir()
	path := filepath.Join(a.config.Manifests, "db.yaml")
	testkit.Must(t, os.Symlink("missing", path))
	var group sync.WaitGroup
	defer group.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	group.Go(func() { _ = a.follow(ctx) })
	if u := <-a.desired; u.synced || u.findings.Ready() {
		t.Fatalf("with an unreadable file: synced %t, findings %v; want neither synced nor ready", u.synced, u.findings)
	}
	testkit.Must(t, os.Remove(path))
	if u := <-a.desired; !u.synced {
		t.Errorf("after the file was removed, want a synced update, got %+v", u)
	}
}

// storing returns the settings of an agent with an empty directory of manifests, and a function that returns what the
// directory would hold with the given policies.
func storing(t *testing.T) (c *Config, withPolicies func(names ...string) *manifests.Accepted) {
	c = &Config{NodeName: "node1", Manifests: t.TempDir(), StateDir: t.TempDir(), RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	return c, func(names ...string) *manifests.Accepted {
		const policy = "{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy, metadata: {name: %s, annotations: {k8s.v1.cni.cncf.io/policy-for: red}}}\n---\n"
		var text []byte
		for _, name := range names {
			text = fmt.Appendf(text, policy, name)
		}
		path := filepath.Join(c.Manifests, "policies.yaml")
		testkit.Must(t, os.WriteFile(path, text, 0o600))
		s, _ := manifests.Load(c.Manifests)
		testkit.Must(t, os.WriteFile(path, []byte("kind: ["), 0o600))
		return s.Accepted
	}
}

// policiesAtStart returns the number of policies with which a new agent would start, or -1 if it would wait.
func policiesAtStart(t *testing.T, c *Config) int {
	t.Helper()
	stored, err := c.StoredManifests()
	testkit.Must(t, err)
	s, _ := manifests.LoadAfter(c.Manifests, stored)
	if s.Accepted == nil {
		return -1
	}
	return len(s.Policies)
}

// owning returns the state of an agent that has started cold.
func owning(t *testing.T, c *Config) *acceptedManifests {
	t.Helper()
	m := &acceptedManifests{}
	m.load(c)
	m.own()
	_, err := restarts.Started(c.RunDir, false, time.Now())
	testkit.Must(t, err)
	return m
}

func TestANewAgentStoresManifestsOnlyAfterItsTakeover(t *testing.T) {
	c, withPolicies := storing(t)
	old := owning(t, c)
	old.latest = withPolicies("a")
	old.accept()
	var next acceptedManifests
	next.load(c)
	next.latest = withPolicies("a", "b")
	next.accept()
	if n := policiesAtStart(t, c); n != 1 {
		t.Errorf("before the takeover, %d policies are stored, want the old agent's one", n)
	}
	next.own()
	if n := policiesAtStart(t, c); n != 2 {
		t.Errorf("after the takeover, %d policies are stored, want 2", n)
	}
}

// The agent in between may have enforced policies that the stored manifests lack.
func TestStoredManifestsEndWithAnAgentThatDoesNotUpdateThem(t *testing.T) {
	for name, between := range map[string]func(*Config){
		"a rollback": func(c *Config) {
			testkit.Must(t, os.WriteFile(restarts.Path(c.RunDir), []byte(`{"afterStop":1,"stopped":false}`), 0o600))
		},
		"an API server": func(c *Config) {
			other := *c
			other.Manifests = ""
			owning(t, &other)
		},
	} {
		c, withPolicies := storing(t)
		first := owning(t, c)
		first.latest = withPolicies("a")
		first.accept()
		testkit.Must(t, os.Remove(restarts.Path(c.RunDir))) // as a reboot does
		if n := policiesAtStart(t, c); n != 1 {
			t.Fatalf("after a reboot, the agent starts with %d policies, want 1", n)
		}
		between(c)
		for start := range 2 {
			if n := policiesAtStart(t, c); n != -1 {
				t.Errorf("after %s, start %d uses the outdated copy with %d policies", name, start+1, n)
			}
			owning(t, c)
		}
	}
}

func TestAFailureToStoreManifestsIsReportedAndRetried(t *testing.T) {
	c, withPolicies := storing(t)
	m := owning(t, c)
	testkit.Must(t, os.Remove(c.StateDir))
	m.latest = withPolicies("a")
	if !m.accept() || len(m.findings().WithCode(finding.ManifestsNotStored)) != 1 {
		t.Errorf("got the findings %v, want ManifestsNotStored", m.findings())
	}
	testkit.Must(t, os.Mkdir(c.StateDir, 0o700))
	if !m.retry() || len(m.findings()) > 0 || policiesAtStart(t, c) != 1 {
		t.Errorf("the retry has stored nothing; findings: %v", m.findings())
	}
}

func TestManifestsAreAcceptedOnlyAfterTheDeletionHold(t *testing.T) {
	inWorld(t, func(w *world) {
		c, withPolicies := storing(w.t)
		w.config.DeletionHold = hold
		w.started()
		w.ask(func() {
			w.agent.manifests.load(c)
			w.agent.manifests.own()
		})
		w.lose(good(), update{accepted: withPolicies("a")})
		w.lose(without(1), update{accepted: withPolicies(), truncated: []string{"policies.yaml"}})
		w.pass(hold - time.Second)
		if n := policiesAtStart(w.t, c); n != 1 {
			w.t.Errorf("during the hold, %d policies are stored, want 1", n)
		}
		w.pass(2 * time.Second)
		if n := policiesAtStart(w.t, c); n != 0 {
			w.t.Errorf("after the hold, %d policies are stored, want none", n)
		}
	})
}
