// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/finding"
)

// forMultus adds the one Helm value that the README and the installation guides ask of a reader who has Multus.
var forMultus = strings.NewReplacer(
	"helm install picot deploy/chart", "helm install picot deploy/chart --set cni.multus=true",
	"\ncd bin\n", "\ncd bin\n../scripts/render-chart . --set cni.multus=true,image.repository=$image,image.tag=$tag\n",
)

// asReader returns a script of a guide as the reader of this cluster types it.
func (c *cluster) asReader(script string) string {
	if c.multus {
		return forMultus.Replace(script)
	}
	return script
}

// addMultus installs Multus, unless the cluster has it. It stays until the cluster stops.
func (c *cluster) addMultus(t *testing.T) {
	t.Helper()
	if !c.multus {
		c.run(t, "test/lab/cluster/cluster multus")
		c.multus = true
	}
}

// attachmentReasons are the reasons of the Warning Events about a pod's interfaces, from the kubelet, Multus and picot.
var attachmentReasons = []string{
	"FailedCreatePodSandBox", "FailedKillPod", "NoNetworkFound",
	string(finding.AttachFailed), string(finding.NetworkInterfaceMissing), string(finding.NetworkEndpointMissing),
	string(finding.NoAddress), string(finding.RequestIgnored), string(finding.RouteMissing),
}

// attachmentWarnings returns a line for each Warning Event from an attachment.
func (c *cluster) attachmentWarnings(t *testing.T) []string {
	t.Helper()
	out := c.run(t, `kubectl get events -A --field-selector type=Warning \
		-o jsonpath='{range .items[*]}{.reason} {.metadata.namespace}/{.metadata.name}: {.message}{"\n"}{end}'`)
	return slices.DeleteFunc(strings.Split(out, "\n"), func(line string) bool {
		reason, _, _ := strings.Cut(line, " ")
		return !slices.Contains(attachmentReasons, reason)
	})
}

// watchAttachments returns a function that fails the test if an attachment has caused a Warning Event since this call.
// The kubelet retries, so a guide's commands can succeed although its pods failed to start at first.
func (c *cluster) watchAttachments(t *testing.T) (wantNoWarning func()) {
	t.Helper()
	before := c.attachmentWarnings(t)
	return func() {
		t.Helper()
		for _, warning := range c.attachmentWarnings(t) {
			if !slices.Contains(before, warning) {
				t.Errorf("the guide causes a Warning Event: %s", warning)
			}
		}
	}
}
