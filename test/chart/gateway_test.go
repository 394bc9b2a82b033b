// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"strings"
	"testing"
)

// A node without Open vSwitch must not delay its agent. So the gateway adds nothing to the agent's pod and rights.
func TestGatewayLeavesTheAgentsAsTheyAre(t *testing.T) {
	const render = "helm template deploy/chart -s templates/daemonset.yaml --set dedicated.enabled=true"
	if run(t, "", render) != run(t, "", render+",gateway.enabled=true") {
		t.Error("gateway.enabled changes the agents' DaemonSets")
	}
	gateway := run(t, "", "helm template deploy/chart -s templates/options/gateway.yaml --set gateway.enabled=true")
	if strings.Contains(gateway, "picot-agent") {
		t.Errorf("the gateway's objects name the agent:\n%s", gateway)
	}
}

func TestGatewayInstallsAloneWithOnlyItsRights(t *testing.T) {
	s := newShell(t, "scripts/helm", "network")
	s.run("helm install picot deploy/chart --create-namespace --set agent.enabled=false,gateway.enabled=true")
	s.want(`echo "<$(kubectl get daemonsets,deployments -o name)>"`, "<daemonset.apps/picot-gateway>")
	// The CRDs are installed, and they rely on picot-fields.
	for _, kind := range []string{"validatingadmissionpolicies", "validatingadmissionpolicybindings"} {
		s.want("kubectl get "+kind+" -o jsonpath='<{.items[*].metadata.name}>'", "<picot-fields picot-uninstall>")
	}
	s.want(`echo "<$(helm get hooks picot | grep -o -e "kind: Job" -e cni-conf)>"`, "<kind: Job>")
	s.want(`rights() { kubectl auth can-i --list --as system:serviceaccount:network:$1 | tr -s ' ' | sort; }
		account=$(kubectl get daemonset picot-gateway -o jsonpath={.spec.template.spec.serviceAccountName})
		echo "<$(comm -13 <(rights other) <(rights $account))>"`,
		"<clusteruserdefinednetworks.k8s.ovn.org [] [] [list watch]\n"+
			"nodes [] [] [list watch]\n"+
			"uplinkstates.k8s.ovn.org [] [] [list watch]\n"+
			"userdefinednetworks.k8s.ovn.org [] [] [list watch]>")
}

func TestGatewayAloneHasNoAlertAboutAbsentAgents(t *testing.T) {
	const render = "helm template deploy/chart -s templates/monitoring.yaml --set metrics.alerts=true,gateway.enabled=true"
	for values, want := range map[string]bool{",agent.enabled=true": true, ",agent.enabled=false": false} {
		rules := run(t, "", render+values)
		if strings.Contains(rules, "absent(") != want || !strings.Contains(rules, "PicotGatewayDown") {
			t.Errorf("with %s the alerts are\n%s", values, rules)
		}
	}
}
