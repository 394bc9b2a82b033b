// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/agent/lifecycle/checkpoint"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab/kubelab"
)

// writePolicy creates or replaces a policy for the pods with the label app=db.
func writePolicy(c *kubelab.Cluster, name, targets, ingress string) {
	c.T.Helper()
	c.Server.Overwrite(c.T, fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1beta1, kind: MultiNetworkPolicy,
  metadata: {name: %s, annotations: {k8s.v1.cni.cncf.io/policy-for: %q}}, spec: {%s, ingress: [%s]}}`, name, targets, kubelab.OfApp("db"), ingress))
}

// defineNet creates or replaces the NetworkAttachmentDefinition net.
func defineNet(c *kubelab.Cluster, network string) {
	c.T.Helper()
	c.Server.Overwrite(c.T, fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition,
  metadata: {name: net}, spec: {config: '{"type": "picot", "network": %q}'}}`, network))
}

// attachByDefinition attaches a pod that asks Multus for the definition net.
func attachByDefinition(p *kubelab.LabelledPod) *kubelab.LabelledPod {
	p.Cluster.T.Helper()
	p.Cluster.Server.Patch(p.Cluster.T, kubelab.PodsPath+p.PodName, `{"metadata": {"annotations": {"k8s.v1.cni.cncf.io/networks": "net"}}}`)
	return p.Attach()
}

// restartWithoutCheckpoint restarts the agent of the first node, and waits until it has its ports again.
func restartWithoutCheckpoint(c *kubelab.Cluster, ports int) {
	c.T.Helper()
	ctx := testkit.Context(c.T)
	testkit.Must(c.T, c.N1.Kill(), os.Remove(checkpoint.Path(c.N1.RunDir())))
	testkit.Must(c.T, c.N1.Start(ctx), c.N1.WaitReady(ctx, ports))
}

func TestAnInvalidEditOfAPolicyClosesItsPods(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.Server.InstallForeignPolicies(t)
	c.AddRed()
	c.StartAgents(0)
	web := c.NewLabelledPod(c.N2, "web", 10, `"app": "web"`).Attach()
	db := c.NewLabelledPod(c.N1, "db", 11, `"app": "db"`).Attach()
	for _, edit := range []struct{ targets, ingress string }{
		{"red", "{from: [{ipBlock: {cidr: 10.0.0.0/24, except: [10.0.1.10/32]}}]}"},
		{"red", "{ports: [{protocol: tcp, port: 22}]}"},
		{"Red", "{}"},
		{"", "{}"},
	} {
		writePolicy(c, "db", "red", "{}")
		c.WaitAllowed(web, db.Addresses, 80)
		writePolicy(c, "db", edit.targets, edit.ingress)
		waitDenied(c, web, db.Addresses, 80)
	}
	restartWithoutCheckpoint(c, 1)
	c.WaitAllowed(db, web.Addresses, 80)
	wantDenied(c, web, db.Addresses, 80)
}

func TestALaterPolicyHoldsForThePodsOfAChangedDefinition(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.Server.InstallPolicies(t)
	c.Server.InstallDefinitions(t)
	c.AddRed()
	defineNet(c, "red")
	c.StartAgents(0)
	web := c.NewLabelledPod(c.N2, "web", 10, `"app": "web"`).Attach()
	db := attachByDefinition(c.NewLabelledPod(c.N1, "db", 11, `"app": "db"`))
	other := c.NewLabelledPod(c.N1, "other", 12, `"app": "db"`).Attach()
	c.WaitAllowed(web, db.Addresses, 22)

	defineNet(c, "blue")
	testkit.Must(t, c.N1.TakeOver(testkit.Context(t))) // the new agent knows only the changed definition
	writePolicy(c, "db", "net", "{ports: [{port: 80}]}")
	waitDenied(c, web, db.Addresses, 22)
	c.WaitAllowed(web, db.Addresses, 80)
	c.WaitAllowed(web, other.Addresses, 22) // this pod has never been under the definition's policies
}

func TestAChangedDefinitionOpensNoPodAfterAnUpgradeOrAReboot(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.Server.InstallPolicies(t)
	c.Server.InstallDefinitions(t)
	c.AddRed()
	defineNet(c, "red")
	writePolicy(c, "db", "net", "{ports: [{port: 80}]}")
	c.StartAgents(0)
	web := c.NewLabelledPod(c.N2, "web", 10, `"app": "web"`).Attach()
	pods := []*kubelab.LabelledPod{
		attachByDefinition(c.NewLabelledPod(c.N1, "asking", 11, `"app": "db"`)),
		c.NewLabelledPod(c.N1, "direct", 12, `"app": "db"`).Attach(),
	}
	wantClosed := func() {
		t.Helper()
		for _, p := range pods {
			c.WaitAllowed(web, p.Addresses, 80)
			wantDenied(c, web, p.Addresses, 22)
		}
	}
	wantClosed()

	defineNet(c, "blue")
	for range 3 {
		testkit.Must(t, c.N1.TakeOver(testkit.Context(t)))
		wantClosed()
	}
	for _, p := range pods {
		c.Eventually("the definition in the status", func() error {
			e, err := c.Endpoint(p.PodName + "." + p.Conf.IfName)
			if err == nil && fmt.Sprint(e.Status.Definitions) != "[default/net]" {
				return fmt.Errorf("%s has the definitions %v", e.Name, e.Status.Definitions)
			}
			return err
		})
	}
	restartWithoutCheckpoint(c, len(pods))
	wantClosed()
}

// The pod is not on the first node, which records the other Events of policies.
func TestAPolicyGetsAnEventAboutAFormerNetwork(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.Server.InstallPolicies(t)
	c.Server.InstallDefinitions(t)
	c.AddRed()
	defineNet(c, "red")
	writePolicy(c, "db", "net", "{ports: [{port: 80}]}")
	c.StartAgents(0)
	c.NewLabelledPod(c.N2, "db", 11, `"app": "db"`).Attach()
	defineNet(c, "blue")
	c.Eventually("the Event", func() error {
		var list corev1.EventList
		c.Read("/api/v1/namespaces/default/events?fieldSelector=involvedObject.uid="+c.Server.UID(t, apitest.Policies+"db"), &list)
		if !slices.ContainsFunc(list.Items, func(e corev1.Event) bool { return strings.Contains(e.Message, "no longer leads to Network red") }) {
			return fmt.Errorf("events %+v", list.Items)
		}
		return nil
	})
}
