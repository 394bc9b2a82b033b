// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"os"
	"regexp"
	"strconv"
	"testing"
)

// Each probe in the manifests runs picot-probe. The probe's timeout is long enough for picot-probe to print the reason
// for a failure.
func TestProbesDoNotStartTheWholeProgram(t *testing.T) {
	body, err := os.ReadFile("../../deploy/install.yaml")
	probes := regexp.MustCompile(`(?s)Probe:\s+exec: {command: \[([^,]+), (\w+).*?timeoutSeconds: (\d+)`).FindAllStringSubmatch(string(body), -1)
	if len(probes) != 5 {
		t.Fatalf("found %d probes, want 5: %v", len(probes), err)
	}
	for _, p := range probes {
		longest := patience
		if p[2] == "ready" {
			longest += trial
		}
		if timeout, _ := strconv.ParseFloat(p[3], 64); p[1] != "/picot-probe" || timeout <= longest.Seconds() {
			t.Errorf("want /picot-probe with a timeout above %v:\n%s", longest, p[0])
		}
	}
	if bytes.Contains(body, []byte("minReadySeconds")) {
		t.Error("minReadySeconds can stop a rollout with a surge: see the constant trial in main.go")
	}
}
