// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"regexp"
	"strconv"
	"testing"
)

// Each probe of the manifests runs this program, and leaves it the time to print why it fails.
func TestProbesDoNotStartTheWholeProgram(t *testing.T) {
	body, err := os.ReadFile("../../deploy/install.yaml")
	probes := regexp.MustCompile(`(?s)Probe:\s+exec: {command: \[([^,]+),.*?timeoutSeconds: (\d+)`).FindAllStringSubmatch(string(body), -1)
	if len(probes) != 5 {
		t.Fatalf("found %d probes, want 5: %v", len(probes), err)
	}
	for _, p := range probes {
		if timeout, _ := strconv.ParseFloat(p[2], 64); p[1] != "/picot-probe" || timeout <= patience.Seconds() {
			t.Errorf("want /picot-probe with a timeout above %v:\n%s", patience, p[0])
		}
	}
}
