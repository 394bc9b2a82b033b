// SPDX-License-Identifier: Apache-2.0

package api

import (
	"os"
	"strings"
	"testing"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

// During an upgrade the plugin and the agent are of different builds.
func TestSavedRequest(t *testing.T) {
	savedtest.JSON(t, "request.json", savedtest.Filled[Request]())
}

// One build adds a pod's interface, and a later one must find it.
func TestSavedNames(t *testing.T) {
	dir := t.TempDir()
	_, err := DeviceLocksIn(dir).Take("eth0.7", "id")
	testkit.Must(t, err)
	holder, _ := os.Readlink(dir + "/claims/eth0.7") // a missing link differs from the recording
	savedtest.Want(t, "names", map[string]string{
		"attachment":       ID("config", "container", "net1"),
		"device":           DeviceName("id", "net1"),
		"endpoint":         EndpointName("db", "net1"),
		"hashed endpoint":  EndpointName(strings.Repeat("a", 250), "Net_1"),
		"leases":           LeaseDir("/run"),
		"holder of a lock": holder,
	})
}
