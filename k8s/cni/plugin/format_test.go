// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"testing"

	"github.com/containernetworking/cni/pkg/skel"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/install"
)

// The runtime keeps a pod's configuration, and gives it to a later build for DEL.
func TestSavedConfiguration(t *testing.T) {
	c, err := parse(&skel.CmdArgs{ContainerID: "container", IfName: "net1", StdinData: []byte(`{
		"name": "pods", "network": "red", "wrapsPrimary": true, "isDefaultGateway": true, "deviceType": "tap",
		"trunk": [{"vlan": 20, "network": "iot"}], "multiQueue": true, "device": "eth7", "deviceID": "0000:01:00.1", "ipam": {"type": "host-local"},
		"runtimeConfig": {"mac": "02:03:04:05:06:07", "ips": ["192.0.2.1/24"], "bandwidth": {"egressRate": 8},
			"io.kubernetes.cri.pod-annotations": {"a": "b"}}}`)})
	testkit.Must(t, err)
	savedtest.Want(t, "configuration", map[string]any{"config": c.config, "attachment": c.id})
}

func TestSavedReportOfTheInstaller(t *testing.T) {
	report := savedtest.Filled[install.Report]()
	report.Findings[0].LossyPaths = 0 // the installer never sets it
	savedtest.JSON(t, "cni-findings.json", report)
}
