// SPDX-License-Identifier: Apache-2.0

package capture

import (
	"encoding/hex"
	"encoding/json"
	"testing"
)

const (
	macs     = "020000000002020000000001"
	twoIPv4s = "0a0000010a000002"
	twoIPv6s = "fd000000000000000000000000000001fd000000000000000000000000000002"
)

// loggedFrames are cut off after their headers, as in a real capture.
var loggedFrames = []struct{ name, frame, want string }{
	{"TCP", macs + "0800450005000000000040060000" + twoIPv4s + "04000050", `{"dst":"10.0.0.2","dst-port":80,"protocol":"TCP","src":"10.0.0.1","src-port":1024}`},
	{"tagged UDP", macs + "8100000586dd6000000005001140" + twoIPv6s + "04000035", `{"dst":"fd00::2","dst-port":53,"protocol":"UDP","src":"fd00::1","src-port":1024}`},
	{"later fragment", macs + "0800450005000000001040110000" + twoIPv4s + "04000050", `{"dst":"10.0.0.2","protocol":"UDP","src":"10.0.0.1"}`},
	{"ARP", macs + "080600010800060400010200000000010a0000010000000000000a000002", `{"dst":"10.0.0.2","protocol":"ARP","src":"10.0.0.1"}`},
	{"short IPv4", macs + "08004500", `{}`},
}

func TestFlowLogHasHeadersAndNoPayload(t *testing.T) {
	for _, x := range loggedFrames {
		frame, _ := hex.DecodeString(x.frame)
		line := headers(frame)
		if line["src-mac"] != "02:00:00:00:00:01" || line["dst-mac"] != "02:00:00:00:00:02" {
			t.Errorf("%s: wrong MACs in %v", x.name, line)
		}
		delete(line, "src-mac")
		delete(line, "dst-mac")
		if got, err := json.Marshal(line); err != nil || string(got) != x.want {
			t.Errorf("%s: %s, %v; want %s", x.name, got, err, x.want)
		}
	}
}

// No frame that a pod can send crashes the flow log.
func FuzzHeaders(f *testing.F) {
	for _, x := range loggedFrames {
		frame, _ := hex.DecodeString(x.frame)
		f.Add(frame)
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		if _, err := json.Marshal(headers(frame)); err != nil {
			t.Fatal(err)
		}
	})
}
