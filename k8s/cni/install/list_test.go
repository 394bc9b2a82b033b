// SPDX-License-Identifier: Apache-2.0

package install

import (
	"fmt"
	"strings"
	"testing"
)

func TestInstallerReadsAListAsRuntimesDo(t *testing.T) {
	const head = `{"cniVersion": "1.0.0", "name": "pods", `
	const plugins = `"plugins": [{"type": "bridge"}]`
	for _, x := range []struct{ text, want string }{
		{head + "\r\n" + `"plugins": [{"Type": "bridge"}]}`, "<nil> pods: bridge picot"},
		{head + plugins + `, "Name": "other", "Plugins": [{"type": "picot"}]}`, "<nil> pods: bridge picot"},
		{head + `"Plugins": [{"type": "bridge"}]}`, `must be spelled "plugins"`},
		{head + plugins + `, "disableCheck": 1}`, "disableCheck"},
		{"\ufeff" + head + plugins + "}", "byte order mark"},
		{head + plugins + "}" + strings.Repeat(" ", 4<<20), "limit of 4 MiB"},
		{head + plugins + `, "x": ` + strings.Repeat("[", 100) + strings.Repeat("]", 100) + "}", "limit of 100 levels"},
	} {
		n := node(t, map[string]string{"10-pods.conflist": x.text})
		err := n.Install(plugin(t), true)
		if got := fmt.Sprintf("%v %s", err, describe(n)); !strings.Contains(got, x.want) {
			t.Errorf("%.120q: got %s, want %s", x.text, got, x.want)
		}
	}
}
