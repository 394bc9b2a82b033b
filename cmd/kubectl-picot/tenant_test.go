// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/diag/kubectlplugin"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// binding is a format with the kind of a binding, a user and a ClusterRole.
const binding = `{apiVersion: rbac.authorization.k8s.io/v1, kind: %s, metadata: {name: "%[2]s-%[3]s", namespace: acme},
  subjects: [{kind: User, name: %[2]s}], roleRef: {kind: ClusterRole, name: %[3]q}}`

// The tenant alice has the rights of examples/tenant-networks.yaml. The user watcher has the role picot-status, so she
// finds the agents, but may not run commands in their pods.
func (c *cluster) testTenant(t *testing.T) {
	example, err := os.ReadFile(filepath.Join(testkit.Root(), "examples/tenant-networks.yaml"))
	testkit.Must(t, err)
	c.Apply(t, string(example))
	c.Apply(t, apitest.Rendered(t, "users.yaml"))
	// No controller-manager runs, so the role admin is empty. These roles are its parts.
	for _, role := range []string{"system:aggregate-to-admin", "system:aggregate-to-edit", "system:aggregate-to-view", "picot-edit", "picot-view"} {
		c.Apply(t, fmt.Sprintf(binding, "RoleBinding", "alice", role))
	}
	c.Apply(t, fmt.Sprintf(binding, "ClusterRoleBinding", "alice", "acme-networks"))
	c.Apply(t, fmt.Sprintf(binding, "ClusterRoleBinding", "watcher", "picot-status"))
	testkit.Eventually(t, "the roles to be in force", func() error {
		_, tenant := c.run(t, "-n acme get events --as alice")
		_, watcher := c.run(t, "-n picot-system get pods --as watcher")
		return errors.Join(tenant, watcher)
	})

	asks := regexp.MustCompile(`(?i)ask (for|an? |your )`)
	check := func(line, namespace string) {
		out, err := c.command(t, "picot "+line).CombinedOutput()
		text := testkit.Unwrap(string(out))
		explains := strings.Contains(text, "is for cluster administrators") && strings.Contains(text, "kubectl -n "+namespace+" get events")
		if err == nil || !explains || asks.MatchString(text) {
			t.Errorf("%s (error: %v):\n%s", line, err, out)
		}
	}
	lines := []string{
		"status", "version", "doctor", "sysdump", "show drops", "observe", "observe --follow", "page node1 --open=false",
		"pcap web", "trace web db", "connectivity test", "connectivity perf",
	}
	for _, cmd := range kubectlplugin.Command().Commands() {
		if !slices.ContainsFunc(lines, func(line string) bool { return strings.HasPrefix(line, cmd.Name()) }) {
			t.Errorf("add the command %s to this test", cmd.Name())
		}
	}
	for _, line := range lines {
		check(line+" --as alice", "default")
	}
	check("observe -n acme --as alice", "acme")
	for _, line := range []string{"version", "observe", "show drops"} {
		check(line+" --as watcher", "default")
	}
}
