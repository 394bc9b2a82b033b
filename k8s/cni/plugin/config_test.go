// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/skel"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab/testnet"
)

// readConfig runs those steps of ADD that only read the configuration.
func readConfig(fields, args string) (*call, error) {
	c, err := parse(&skel.CmdArgs{Args: args, StdinData: []byte(`{"cniVersion": "1.0.0", "name": "n", ` + fields + `}`)})
	if err == nil {
		_, err = c.previousResult()
	}
	return c, err
}

func TestMACOfTheConfigurationHasTheLowestPrecedence(t *testing.T) {
	for _, x := range []struct{ fields, args, want string }{
		{`"mac": "own"`, "", "own"},
		{`"mac": "first", "MAC": "last"`, "", "last"},
		{`"mac": "own"`, "MAC=env", "env"},
		{`"mac": "own", "Args": {"CNI": {"Mac": "args"}}`, "MAC=env", "args"},
		{`"mac": "own", "RuntimeConfig": {"Mac": "runtime"}`, "MAC=env", "runtime"},
		{`"runtimeConfig": {"mac": "runtime"}, "runtimeconfig": {"mac": "tenant"}`, "", "runtime"},
	} {
		c, err := readConfig(`"network": "red", `+x.fields, x.args)
		testkit.Must(t, err)
		if c.asked.MAC != x.want {
			t.Errorf("%s with %q: got the MAC %q, want %q", x.fields, x.args, c.asked.MAC, x.want)
		}
	}
}

func TestKeysAreReadAsByMacvlan(t *testing.T) {
	c, err := readConfig("\"network\": \"blue\",\r\n\t\"Network\" : \"red\", "+`"MTU": 1400, "ISDEFAULTGATEWAY": true,
		"IPAM": {"Type": "static", "subnet": "10.1.0.0/24"}, "ipam": {"TYPE": "host-local", "Subnet": "10.0.0.0/24", "rangestart": "10.0.0.9"},
		"ipam": null, "Trunk": [{"VLAN": 20, "Network": "iot"}], "DNS": {"Domain": "example.org"}`, "")
	testkit.Must(t, err)
	got := fmt.Sprintln(c.Network, c.asked.MTU, c.IsDefaultGateway, c.IPAM, c.asked.Trunk, c.DNS.Domain)
	if want := "red 1400 true map[rangeStart:10.0.0.9 subnet:10.0.0.0/24 type:host-local] [{20 iot}] example.org\n"; got != want {
		t.Errorf("got %swant %s", got, want)
	}
}

func TestFieldOfAReferencePluginIsHonouredOrRefused(t *testing.T) {
	for fields, want := range map[string]string{
		`"bridge": "br0", "master": "eth0", "mode": "bridge", "promiscMode": true`: "<nil>",
		`"enabledad": false, "linkInContainer": false, "bcqueuelen": 0`:            "<nil>",

		`"enabledad": true`:             "lacks the field enabledad",
		`"linkInContainer": true`:       "lacks the field linkInContainer",
		`"BcQueueLen": 100`:             "lacks the field BcQueueLen",
		`"hwaddr": "02:00:00:00:00:01"`: "lacks the field hwaddr",
		`"kernelpath": "/sys/devices"`:  "lacks the field kernelpath",
		`"pciBusID": "0000:01:00.1"`:    "lacks the field pciBusID",
		`"ipMaſq": true`:                "lacks the field ipMaſq",
		`"mode": "private"`:             "spec.isolation",
		`"mode": "vepa"`:                "spec.isolation",
		`"mode": "brigde"`:              `"brigde" is no mode`,
		`"master": 0`:                   "master is a JSON number: write a string",
		`"mac": 5`:                      "mac is a JSON number: write a string",
		`"IPAM": "dhcp"`:                "IPAM is a JSON string: write an object",
		`"DNS": []`:                     ": DNS is a JSON array: write an object",
		`"IPAM": {"type": "other"}`:     `invalid ipam.type "other"`,

		`"pciBusID": "0000:01:00.1", "deviceID": "0000:01:00.1", "prevResult": {"cniVersion": "1.0.0"}`: "<nil>",
		`"network": "", "prevResult": {"cniVersion": "1.0.0"}, "mac": "02:00:00:00:00:01"`:              "remove mac",
		`"x": ` + strings.Repeat("[", 99) + strings.Repeat("]", 99):                                     "<nil>",
		`"x": ` + strings.Repeat("[", 100) + strings.Repeat("]", 100):                                   "limit of 100 levels",
	} {
		if _, err := readConfig(`"network": "red", `+fields, ""); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", fields, err, want)
		}
	}
}

func TestPodEndsAlthoughItsConfigurationIsRefused(t *testing.T) {
	testkit.RequireRoot(t)
	node := testnet.New(t, "node")
	t.Setenv("PICOT_RUN_DIR", t.TempDir())
	t.Setenv("CNI_PATH", t.TempDir())
	for _, fields := range []string{
		`"IPAM": 7`, `"IPAM": {"type": "host-local"}`, `"MultiQueue": "yes"`, `"DeviceType": "tap"`, `"enabledad": true`, `"trunk": 7, "dns": 7`,
		`"x": ` + strings.Repeat("[", 200) + strings.Repeat("]", 200),
	} {
		args := &skel.CmdArgs{ContainerID: "a", IfName: "net1", StdinData: []byte(`{"cniVersion": "1.0.0", ` + fields + `, "name": "n", "network": "red"}`)}
		c, _ := parse(args)
		node.IP(t, "link add port type veth peer name peer")
		node.IP(t, "link set port alias "+alias(c.id))
		testkit.Must(t, node.Do(func() error { return del(args) }))
		if links := node.IP(t, "link show type veth"); links != "" {
			t.Fatalf("%s: DEL has left %s", fields, links)
		}
	}
}

func TestUnreadableInputIsRefusedWithItsCause(t *testing.T) {
	if os.Getenv("CNI_COMMAND") != "" {
		Main()
		return
	}
	const config = `{"cniVersion": "1.0.0", "name": "n"}`
	large := config + strings.Repeat(" ", 4<<20)
	for _, x := range []struct{ command, input, want string }{
		{"ADD", "\ufeff" + config, "byte order mark"},
		{"ADD", "\xff\xfe{\x00}\x00", "UTF-16"},
		{"ADD", "{\r\n\"name\": \"n\",\r\n}", "line 3 is not valid JSON"},
		{"ADD", large, "limit of 4 MiB"},
		{"ADD", config, "names no network"},
		{"DEL", large, ""},
	} {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = []string{
			"CNI_COMMAND=" + x.command, "CNI_CONTAINERID=a", "CNI_IFNAME=net1", "CNI_NETNS=" + t.TempDir(), "CNI_PATH=" + t.TempDir(), "PICOT_RUN_DIR=" + t.TempDir(),
		}
		cmd.Stdin = strings.NewReader(x.input)
		out, err := cmd.Output()
		var refusal struct{ Msg string }
		_ = json.Unmarshal(out, &refusal) // DEL prints no JSON
		if (err == nil) != (x.want == "") || !strings.Contains(refusal.Msg, x.want) {
			t.Errorf("%s of %.50q: got %s (%v), want %q", x.command, x.input, out, err, x.want)
		}
	}
}
