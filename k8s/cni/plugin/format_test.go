// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"testing"

	"github.com/containernetworking/cni/pkg/skel"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/k8s/cni/install"
)

// The runtime keeps a pod's configuration, and gives it to a later build for DEL.
func TestSavedConfiguration(t *testing.T) {
	const config = `{
	"cniVersion": "1.1.0", "name": "pods", "type": "picot", "capabilities": {"ips": true}, "dns": {"domain": "example.org"},
	"network": "red", "wrapsPrimary": true, "isDefaultGateway": true, "deviceType": "tap", "multiQueue": true,
	"trunk": [{"vlan": 20, "network": "iot"}], "device": "eth7", "deviceID": "0000:01:00.1", "ipam": {"type": "host-local"},
	"prevResult": {"cniVersion": "1.1.0", "interfaces": [{"name": "eth0"}]},
	"runtimeConfig": {"deviceID": "0000:01:00.2", "mac": "02:03:04:05:06:07", "ips": ["192.0.2.1/24"],
		"bandwidth": {"egressRate": 8}, "io.kubernetes.cri.pod-annotations": {"a": "b"}}}
`
	savedtest.Check(t, "configuration.json", []byte(config), func(data []byte) (any, error) {
		c, err := parse(&skel.CmdArgs{ContainerID: "container", IfName: "net1", StdinData: data})
		return map[string]any{"config": c.config, "attachment": c.id}, err
	})
}

func TestSavedReportOfTheInstaller(t *testing.T) {
	savedtest.JSON(t, "cni-findings.json", savedtest.Filled[install.Report]())
}
