// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"testing"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/samples"
)

// With the faults that docs/guides/native-srv6.md#troubleshoot-native-srv6 describes, its commands print the output that it shows.
// PICOT_UPDATE=1 rewrites that output. TestSamples in test/e2ecluster replays all other pages.
func TestNativeSRv6FaultsPage(t *testing.T) {
	t.Parallel()
	l := newLab(t, overNative)
	testkit.Must(t, l.AddNetwork("red", 100, []string{"10.0.0.0/24"}, ""))
	for i, name := range []string{"web", "db"} {
		node, err := l.AddNode(lab.NodeOptions{Name: fmt.Sprintf("node%d", i+1)})
		testkit.Must(t, err)
		_, err = l.AddPod(lab.PodOptions{
			Name: name, Node: node, Network: "red",
			MAC: fmt.Sprintf("02:00:00:00:00:0%d", i+1), Addresses: []string{fmt.Sprintf("10.0.0.1%d", i+1)},
		})
		testkit.Must(t, err)
	}
	for _, n := range l.Nodes() {
		testkit.Must(t, n.Start(testkit.Context(t)))
	}
	n1, n2 := l.Nodes()[0], l.Nodes()[1]
	testkit.Must(t, n1.WaitReady(testkit.Context(t), 1))
	testkit.Must(t, n2.WaitReady(testkit.Context(t), 1))
	_, err := n1.WaitStatus(testkit.Context(t), func(s status.Status) error {
		if s.Nodes[0].Answered == 0 {
			return errNone
		}
		return nil
	})
	testkit.Must(t, err)

	onRouter := func(format string, a ...any) string {
		return "nsenter --net=" + l.UnderlayNetns() + " sh -ec '" + fmt.Sprintf(format, a...) + "'"
	}
	page := samples.Page{Path: "../../docs/guides/native-srv6.md", Section: "troubleshoot-native-srv6", Samples: []samples.Sample{
		{
			Prepare: onRouter("ip -6 route del %s", n2.Locator),
			Shows:   `no\s+route\s+to\s+its\s+locator`,
			Varies:  `\d+%`,
		},
		{
			Prepare: onRouter("ip -6 route add %s via %s; ip link set %s mtu 1400", n2.Locator, n2.Address, n2.RouterIf),
			Shows:   `\A.*\nproblem (.*\n {4})*.*of\s+1400.*\n( {4}.*\n)+\z`,
		},
		{
			Prepare: onRouter("ip link set %s mtu 1500; ip link set %s down", n2.RouterIf, n1.RouterIf),
			Shows:   `\A.*\nunready .*UplinkNoCarrier.*\n +=> .*\n\z`,
		},
		{
			Prepare: onRouter("ip link set %[1]s up; ip addr replace %[2]s/64 dev %[1]s nodad; ip -6 route replace %[3]s via %[4]s",
				n1.RouterIf, n1.Router, n1.Locator, n1.Address),
			Shows: `\A.*\nready +true\n\z`,
		},
	}}
	define := fmt.Sprintf("exec 2>&1; picot() { %s \"$@\" --run-dir %s; }\n", picot, n1.RunDir())
	page.Replay(t, func(script string) (string, error) {
		return n1.Run(testkit.Context(t), "bash", "-ec", define+script)
	})
}
