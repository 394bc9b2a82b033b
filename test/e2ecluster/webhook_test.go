// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// While a webhook that fails closed is down, no Lease and no Event can be written. The status names the logs, which
// have the API server's answer.
func TestStatusNamesTheLogsWhileAWebhookIsDown(t *testing.T) {
	c := start(t)
	c.install(t)
	const remove = "kubectl delete --ignore-not-found validatingwebhookconfiguration gate\n"
	defer c.try(remove)
	// The webhook leaves out access reviews. Kubernetes 1.34 would send it those too, and kubectl logs would then fail.
	c.run(t, `kubectl apply -f - <<<'{"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
		"metadata": {"name": "gate"}, "webhooks": [{"name": "gate.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
			"clientConfig": {"url": "https://127.0.0.1:1/"},
			"namespaceSelector": {"matchExpressions": [{"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["kube-system", "kube-node-lease"]}]},
			"matchConditions": [{"name": "reviews", "expression": "!request.resource.resource.endsWith(\"reviews\")"}],
			"rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "resources": ["*"]}]}]}'`)
	c.await(t, "kubectl -n picot-system logs daemonset/picot-agent -c agent | grep 'refuses the Lease'")
	// The status shows each program's last report until that program's Lease is too old.
	c.await(t, "(kubectl picot status || true) | grep 'node1 *unknown'")
	c.awaitInNamedLog(t, "picot-agent", "gate.example.com")
	c.awaitInNamedLog(t, "picot-controller", "gate.example.com")
	c.run(t, remove+"kubectl picot status --wait=3m")
}

// awaitInNamedLog waits until the status names the log of a program's pod, and that log contains the text.
func (c *cluster) awaitInNamedLog(t *testing.T, program, text string) {
	t.Helper()
	command := regexp.MustCompile(`kubectl -n picot-system logs ` + program + `[-\w]+( -c [-\w]+)?`)
	testkit.Eventually(t, "the status to name a log with "+text, func() error {
		out := c.try("kubectl picot status")
		logs := c.try(strings.Join(command.FindAllString(out, -1), "\n"))
		if !strings.Contains(logs, text) {
			return fmt.Errorf("the status is:\n%s", out)
		}
		return nil
	})
}
