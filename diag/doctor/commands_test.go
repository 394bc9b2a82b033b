// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/control/status"
)

func TestCommandsQuoteTheNameOfADevice(t *testing.T) {
	const name = "$(date)"
	c, f := well()
	c.Workers = 4
	uplink := &f.Devices[0]
	uplink.Name = name
	uplink.MTU = 1400
	uplink.Tags = false
	uplink.Features["rx-lro"] = true
	port := &f.Devices[2]
	port.Name = name
	port.Queues = 2
	port.Sockets = []status.Socket{{}}
	remedies := []string{VirtualFunction{Device: "vf0", Physical: name}.check().fault.Remedy}
	for _, got := range Evaluate(c, f).Findings {
		remedies = append(remedies, got.Remedy)
	}
	all := strings.Join(remedies, "\n")
	if quoted := strings.Count(all, " '"+name+"' "); quoted < 4 || quoted != strings.Count(all, name) {
		t.Errorf("want at least 4 commands, each with the name in quotes, got:\n%s", all)
	}
}
