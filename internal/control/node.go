// SPDX-License-Identifier: Apache-2.0

package control

import (
	"fmt"
	"os"
	"strings"
)

// NodeName returns name, or the host name in lower case if name is empty. The agent, the OVN gateway and
// the tools all use it for --node-name.
func NodeName(name string) (string, error) {
	if name != "" {
		return name, nil
	}
	host, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("read the host name: %w: set --node-name", err)
	}
	return strings.ToLower(host), nil
}
