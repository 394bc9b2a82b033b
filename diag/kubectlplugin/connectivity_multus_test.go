// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// definitionPolicy admits only the NetworkAttachmentDefinitions that meet an expression.
const definitionPolicy = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: %[1]s}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [k8s.cni.cncf.io], apiVersions: [v1], resources: [network-attachment-definitions], operations: [CREATE]}
  validations: [{expression: %[2]q, message: %[3]q}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: %[1]s}
spec: {policyName: %[1]s, validationActions: [Deny]}
`

func TestDefinitionOfTheTestIsAdmittedOrItsRefusalIsPrinted(t *testing.T) {
	s := apitest.Start(t, apitest.Options{})
	test := &connectivity{cluster: &cluster{core: s.Client(t).Core()}, name: "default"}
	attach := func() string { return fmt.Sprint(test.attachByMultus(t.Context(), new(corev1.Pod), "red")) }
	enforce := func(name, expression, message string) {
		s.Apply(t, fmt.Sprintf(definitionPolicy, name, expression, message))
		s.WaitForPolicies(t)
	}

	if got := attach(); !strings.Contains(got, "check that Multus is installed") {
		t.Errorf("without the CRD: %s, want advice on Multus", got)
	}

	// The rule of Harvester's webhook, on a cluster that has only its management network
	// (pkg/webhook/nad in harvester/network-controller-harvester).
	s.InstallDefinitions(t)
	enforce("harvester", `object.spec.config.matches('"bridge": *"mgmt-br"')`, "no such cluster network")
	if got := attach(); got != "<nil>" {
		t.Errorf("on Harvester: %s", got)
	}
	guide, err := os.ReadFile("../../docs/guides/platforms.md")
	testkit.Must(t, err)
	s.Apply(t, string(regexp.MustCompile(`(?s)\n## Harvester\n.*?<<EOF\n(.*?)EOF`).FindSubmatch(guide)[1]))

	enforce("none", "false", "ask the network team")
	if got := attach(); !strings.HasSuffix(got, "ask the network team") {
		t.Errorf("after a refusal: %s, want it to end with the server's message", got)
	}
}
