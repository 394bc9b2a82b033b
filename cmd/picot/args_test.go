// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"strings"
	"testing"
)

// picot reports a mistake on its command line before it contacts or starts an agent.
func TestWrongArguments(t *testing.T) {
	for _, c := range []struct{ line, say string }{
		{"agent --takeover maybe", "--takeover=auto"},
		{"agent --takeover=maybe --node-name n --uplink u --manifests /nonexistent", "give auto, always or never"},
		{"agent start", "takes only flags"},
		{"agent --workers 0 --log-level x", "--workers: 0: give 1 to 64"},
		{"agent --workers -1 --log-level x", "--workers: -1: give"},
		{"agent --max-ports 0 --log-level x", "--max-ports: 0: give"},
		{"agent --refresh 0s --log-level x", "--refresh: invalid duration 0s: give"},
		{"agent --refresh -5s --log-level x", "--refresh: invalid duration -5s: give"},
		{"agent --answer-rate 0 --log-level x", "--answer-rate: 0: must be positive"},
		{"agent --icmp-error-rate 0 --log-level x", "--icmp-error-rate: 0: must be positive"},
		{"agent --lease-interval 0s --log-level x", "--lease-interval: 0s: give at least"},
		{"agent --learn-short 0s --log-level x", "--learn-short: 0s: must be positive"},
		{"agent --learn-report 500ms --log-level x", "--learn-short: 1s: give at most --learn-report, which is 500ms"},
		{"agent --learn-refresh-budget NaN --log-level x", "--learn-refresh-budget NaN: must be positive"},
		{"agent --mark 0 --log-level x", "--mark: 0: must be positive"},
		{"agent --sid-function 0 --log-level x", "--sid-function: 0: must be positive"},
		{"agent --uplink= --log-level x", "--uplink is given, but empty"},
		{"agent --bpffs= --log-level x", "--bpffs is given, but empty"},
		{"agent --kubeconfig= --log-level x", "--kubeconfig is given, but empty"},
		{"agent --sweep-grace 0s --log-level x", "--log-level"},
		{"agent --deletion-hold 0 --log-level x", "--log-level"},
		// The invalid node name "_" keeps these commands from changing this machine.
		{"cleanup --node-name _ --route-protocol 2", "--route-protocol: 2 is the number of the kernel"},
		{"cleanup --node-name _ --route-protocol 186", "--route-protocol: 186 is the number"},
		{"cleanup --node-name _ --route-table 254", "--route-table: 254 is a table of the node itself"},
		{"cleanup --node-name _ --guard-table 255", "--guard-table: 255 is a table of the node itself"},
		{"cleanup --node-name _ --guard-table 7 --route-table 7", "--guard-table: 7 is --route-table, too"},
		{"cleanup --node-name _ --rule-priority 32766", "--rule-priority: 32766: give 1 to 32763"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --route-protocol 4", "--route-protocol: 4 is"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --refresh 2000h", "--refresh: invalid duration"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --deletion-hold 9h", "--deletion-hold: invalid duration"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --lease-interval 1ns", "--lease-interval: 1ns: give at least 100ms"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --election-lease 1000h", "--election-lease: invalid duration"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --learn-refresh-budget Inf", "--learn-refresh-budget: +Inf: give at most"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --metrics-addr :99999", "--metrics-addr: invalid address"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --metrics-addr :", "--metrics-addr: invalid address"},
		{"agent --node-name _ --uplink u --manifests /nonexistent --nat", "--nat: picot runs routers only in a cluster"},
		{"show fdb -o bogus --run-dir /nonexistent", "give table, wide, json or yaml"},
		{"pcap --reason nosuch --run-dir /nonexistent", "--reason: unknown drop reason \"nosuch\""},
		{"pcap --snaplen 300000 --run-dir /nonexistent", "--snaplen 300000: give 1 to 262144 bytes"},
		{"pcap --mac x --run-dir /nonexistent", "--mac: not a MAC address"},
		{"pcap --run-dir /nonexistent", "no agent answers at /nonexistent/picot.sock: start one, or give its --run-dir"},
		{"pcap all", "unknown command"},
		{"pcap --port= --run-dir /nonexistent", "--port is given, but empty"},
		{"pcap --ip= --run-dir /nonexistent", "--ip is given, but empty"},
		{"pcap --mac= --run-dir /nonexistent", "--mac is given, but empty"},
		{"pcap --network= --run-dir /nonexistent", "--network is given, but empty"},
		{"pcap --reason= --run-dir /nonexistent", "--reason is given, but empty"},
		{"pcap --write= --run-dir /nonexistent", "--write is given, but empty"},
		{"pcap --l4-port= --run-dir /nonexistent", "--l4-port is given, but empty"},
		{"observe --protocol= --run-dir /nonexistent", "--protocol is given, but empty"},
		{"observe --l4-port http --run-dir /nonexistent", "give a number from 1 to 65535"},
		{"observe --reason spoofed_ip,not_flooded_lldp --run-dir /nonexistent", "--reason not_flooded_lldp: such frames are consumed"},
		{"observe --reason not_flooded_lldp -f --run-dir /nonexistent", "no agent answers"},
		{"pcap --dropped --reason not_flooded_lldp --run-dir /nonexistent", "such frames have the verdict consumed"},
		{"observe --port 80", "did you mean --l4-port?"},
		{"observe --pod a --pod b --run-dir /nonexistent", `--pod "b": this flag takes one value`},
		{"pcap --ip 10.0.0.1 --ip 10.0.0.2 --run-dir /nonexistent", `--ip "10.0.0.2": this flag takes one value`},
		{"pcap --port a --port b --run-dir /nonexistent", `--port "b": this flag takes one value`},
		{"pcap --verdict remote --run-dir /nonexistent", "--verdict remote: use forwarded"},
		{"pcap --verdict generated --run-dir /nonexistent", "--verdict generated: use answered"},
		{"show fdb -o json --run-dir /nonexistent", "no agent answers"},
		{"shwo", "Did you mean this?"},
		{"show prots", "unknown command \"prots\" for \"picot show\": did you mean drops or ports?"},
		{"cni instal", "did you mean install?"},
		{"show ports --ouptut json", "unknown flag: --ouptut: did you mean --output?"},
		{"agent --uplnk eth0", "did you mean --uplink?"},
		{"agent --cpus 0-3", `--cpus "0-3": give numbers with commas between them`},
		{"agent --max-ports 1k", `--max-ports "1k": must be an integer`},
		{"agent --udp-port -1", "must be an integer from 0 to 65535"},
		{"agent --udp-port 70000", `--udp-port "70000": must be an integer from 0 to 65535`},
		{"agent --learn-refresh-budget x", "must be a number"},
		{"show ports -o json --sort rx", "--sort and --watch are for tables"},
		{"show ports --watch=-1s", "--watch -1s: must be positive"},
	} {
		t.Run(c.line, func(t *testing.T) {
			cmd := root()
			cmd.SetArgs(strings.Fields(c.line))
			cmd.SetOut(&bytes.Buffer{})
			cmd.SetErr(&bytes.Buffer{})
			if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), c.say) {
				t.Errorf("got the error %v, want one that contains %q", err, c.say)
			}
		})
	}
}
