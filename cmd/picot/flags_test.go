// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"picot.dev/picot/agent/settings"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/testkit"
)

// eachCommand calls visit with every command of the programs.
func eachCommand(visit func(*cobra.Command)) {
	// List them first, because cobra adds its own commands when a program runs.
	var all []*cobra.Command
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		all = append(all, c)
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	for _, program := range programs() {
		walk(program)
	}
	for _, c := range all {
		visit(c)
	}
}

// acceptedFlags returns the flags that a command parses, with the inherited ones.
func acceptedFlags(c *cobra.Command) (all []*pflag.Flag) {
	add := func(f *pflag.Flag) { all = append(all, f) }
	c.LocalFlags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)
	return all
}

// dryRun parses and checks a command line that begins with a program's name, but does not run the command.
func dryRun(line string) error {
	for _, program := range programs() {
		rest, found := strings.CutPrefix(line, program.CommandPath()+" ")
		if !found {
			continue
		}
		c, _, err := program.Find(strings.Fields(rest))
		if err != nil {
			return err
		}
		c.Args = cobra.ArbitraryArgs
		c.RunE = func(*cobra.Command, []string) error { return nil }
		program.SetArgs(strings.Fields(rest))
		program.SetOut(io.Discard)
		return program.Execute()
	}
	return nil
}

// usedFlags returns the flags that have an effect in each command. Before you add one, make sure that the command reads
// it. Refuse an inherited flag that it does not read with cli.Refuse.
func usedFlags() map[string]string {
	var agent string
	settings.Flags(settings.Default()).VisitAll(func(f *pflag.Flag) { agent += f.Name + " " })
	const (
		location = "node-name bpffs run-dir mark route-table guard-table route-protocol rule-priority state-dir "
		filters  = "verdict dropped reason mac ip protocol l4-port "
		observe  = filters + "namespace pod label network since last follow output "
		capture  = filters + "snaplen count duration write network "
		packet   = "proto dport sport size src src-mac dst-mac reply verbose exit-code network output "
		gateway  = "node-name run-dir disable-udn-arp-ndp-flood enable-network-segmentation role static ovs-db nb-db sb-db ca cert key " +
			"server-name leader-only ovs-run-dir physical-network host-representor ipv4 ipv6 cooldown sweep audit age-threshold "
		server = "kubeconfig in-cluster namespace "
		// Every command accepts kubectl's global flags, as in kubectl, even if it has no use for one.
		kubectl = "agents as as-group as-uid as-user-extra cache-dir certificate-authority client-certificate client-key cluster context " +
			"disable-compression insecure-skip-tls-verify kubeconfig log-flush-frequency namespace password proxy-url request-timeout server " +
			"tls-server-name token user username v vmodule kuberc match-server-version profile profile-output warnings-as-errors "
		onNodes = kubectl + "node-timeout "
	)
	used := map[string]string{
		"picot agent":         agent,
		"picot cleanup":       location + "dry-run wait",
		"picot cni check":     "bin-dir",
		"picot cni install":   "bin-dir conf-dir watch binary containerd chain",
		"picot cni uninstall": "bin-dir conf-dir wait",
		"picot doctor":        strings.Replace(agent, "print-config", "", 1) + "workload quiet output",
		"picot key":           "node-name state-dir",
		"picot measure":       "streams duration",
		"picot mount-bpffs":   "",
		"picot observe":       observe + "run-dir exact heartbeats",
		"picot page":          "run-dir port",
		"picot pcap":          capture + "run-dir port heartbeats",
		"picot reach":         "isolated",
		"picot router":        "config forward prepare trace",
		"picot status":        "run-dir output watch",
		"picot top":           "run-dir interval rows",
		"picot trace":         packet + "run-dir in frame arp-for nd-for dst from-node segment read number",
		"picot version":       "output",

		"kubectl picot connectivity perf": onNodes + "nodes network timeout pairs streams duration output",
		"kubectl picot connectivity test": onNodes + "nodes network timeout junit",
		"kubectl picot doctor":            onNodes + "nodes output uplink workload quiet transport udp-port fixed-source workers cpus polling max-ports huge-pages",
		"kubectl picot observe":           onNodes + observe + "all-namespaces",
		"kubectl picot page":              onNodes + "port open",
		"kubectl picot pcap":              kubectl + capture,
		"kubectl picot status":            kubectl + "wait output",
		"kubectl picot sysdump":           onNodes + "file",
		"kubectl picot trace":             onNodes + packet,
		"kubectl picot version":           onNodes + "client output",

		"picot-controller": server + "node-name config metrics-addr replace-pods run-dir locator-pool nat lease-stale lease-forget " +
			"election-lease route-protocol log-level log-format",
		"picot-controller check":   "run-dir",
		"picot-controller cleanup": server + "dry-run wait daemonset-namespace",
		"picot-controller nat":     server + "node-name log-level log-format run-dir",
		"picot-controller names":   server + "node-name log-level log-format run-dir",
		"picot-gateway":            gateway + "manifests kubeconfig in-cluster metrics-addr log-level log-format",
		"picot-gateway cleanup":    gateway + "dry-run",
		"picot-gateway flows":      gateway + "bridge",
		"picot-lab demo":           "keep picot down json verbose",
		"picot-lab demo-k8s":       "picot",
		"picot-bench":              "picot wireguard-go ovs previous only suite workers pairs duration json benchstat list out",
	}
	const ofEndpoints = "sort network"
	for view, flags := range map[string]string{
		"ports": ofEndpoints, "policies": ofEndpoints, "groups": ofEndpoints, "drops": ofEndpoints, "consumed": ofEndpoints, "moves": ofEndpoints,
		"fdb": ofEndpoints, "neigh": "address " + ofEndpoints, "routes": "sort network", "nodes": "sort",
		"workers": "", "status": "", "gateway": "",
	} {
		used["picot show "+view] = "run-dir output watch " + flags
		used["kubectl picot show "+view] = onNodes + "nodes output " + flags
	}
	return used
}

func TestEveryFlagIsUsedOrRefused(t *testing.T) {
	all := usedFlags()
	eachCommand(func(c *cobra.Command) {
		path := c.CommandPath()
		list, found := all[path]
		if !found {
			if !c.HasSubCommands() { // a group of commands only prints its help
				t.Errorf("add %s to usedFlags", path)
			}
			return
		}
		used := strings.Fields(list)
		for _, name := range used {
			if c.Flag(name) == nil || cli.Refusal(c, name) != "" {
				t.Errorf("%s does not accept --%s", path, name)
			}
		}
		for _, f := range acceptedFlags(c) {
			if slices.Contains(used, f.Name) {
				continue
			}
			err := dryRun(path + " --" + f.Name + "=" + f.DefValue)
			if cli.Refusal(c, f.Name) == "" || err == nil || !strings.HasSuffix(err.Error(), cli.Refusal(c, f.Name)) {
				t.Errorf("%s --%s is neither in usedFlags nor refused (error: %v)", path, f.Name, err)
			}
		}
	})
}

func TestHelpOmitsRefusedFlags(t *testing.T) {
	help, err := doctorSays(t, "show workers --help")
	if err != nil || strings.Contains(help, "--network") || !strings.Contains(help, "--watch") {
		t.Errorf("want --watch, but not --network (error: %v):\n%s", err, help)
	}
}

// Scripts pass the same global flags to every command of kubectl.
func TestEveryCommandOfThePluginAcceptsTheGlobalFlags(t *testing.T) {
	const global = " -n shop -s https://127.0.0.1:1 --context c --request-timeout 1s --v 0 --kuberc file --cache-dir dir " +
		"--warnings-as-errors --match-server-version --profile cpu --profile-output file"
	eachCommand(func(c *cobra.Command) {
		name, found := strings.CutPrefix(c.CommandPath(), "kubectl picot")
		if !found {
			return
		}
		for _, line := range []string{name + global, global + name} {
			if err := dryRun("kubectl picot" + line); err != nil {
				t.Errorf("%s: %v", line, err)
			}
		}
	})
}

// The usual cause of an empty value is an unset variable in a script.
func TestAValueWithoutEffectIsRefused(t *testing.T) {
	for line, want := range map[string]string{
		"picot show fdb --network=":                      "--network is given, but empty",
		"picot observe --namespace=":                     "--namespace is given, but empty",
		"picot trace --dport=":                           "--dport is given, but empty",
		"picot cleanup --node-name=":                     "--node-name is given, but empty",
		"picot cleanup --wait=-1s":                       "--wait -1s: must be positive",
		"kubectl picot doctor --nodes=":                  "--nodes is given, but empty",
		"kubectl picot connectivity test --junit=":       "--junit is given, but empty",
		"kubectl picot status --agents=":                 "--agents is given, but empty",
		"kubectl picot status --wait=-1m":                "--wait -1m0s: must be positive",
		"kubectl picot status --context= --profile=none": "",
		"picot agent --locator-pool= --config=":          "",
		"picot-controller --metrics-addr=":               "",
	} {
		err := dryRun(line)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got the error %v, want %q", line, err, want)
		}
	}
}

// completions returns the words that the shell offers for the last argument of a command.
func completions(t *testing.T, c *cobra.Command, typed string) []string {
	t.Helper()
	program := c.Root()
	path := strings.Fields(strings.TrimPrefix(c.CommandPath(), program.CommandPath()))
	var out bytes.Buffer
	program.SetArgs(slices.Concat([]string{cobra.ShellCompNoDescRequestCmd}, path, []string{typed}))
	program.SetOut(&out)
	program.SetErr(io.Discard)
	testkit.Must(t, program.ExecuteContext(t.Context()))
	words := strings.Fields(out.String())
	return words[:len(words)-1] // the last word is the directive
}

func TestCompletionOffersEveryFixedSet(t *testing.T) {
	fixed := map[string]string{
		"output": "json yaml", "verdict": "dropped forwarded answered consumed", "reason": "spoofed_ip policy_ingress",
		"protocol": "tcp udp sctp icmp arp ndp", "proto": "udp tcp sctp icmp", "transport": "udp native", "takeover": "auto always never",
		"log-level": "debug info warn error", "log-format": "text json", "locator-pool": "podCIDR none", "workers": "auto",
		"role": "full dpu dpu-host", "static": "auto always never", "suite": "main full", "only": "pinned workers", "sort": "",
	}
	// These flags take names, paths, addresses or numbers.
	free := strings.Fields(`address agents arp-for as as-group as-uid as-user-extra bin-dir binary bpffs bridge ca cache-dir cert certificate-authority
		client-certificate client-key cluster conf-dir config containerd context daemonset-namespace dport dst dst-mac file forward frame
		from-node host-representor in ip isolated junit key kubeconfig kuberc l4-port label mac manifests metrics-addr namespace nb-db nd-for
		network node-name nodes out ovs ovs-db ovs-run-dir password physical-network picot pod port previous profile profile-output proxy-url
		read request-timeout run-dir sb-db segment server server-name size sport src src-mac state-dir tls-server-name token trace uplink user
		username v vmodule wireguard-go workload write`)
	needsNoWords := regexp.MustCompile(`^(u?int|float|duration)`)
	eachCommand(func(c *cobra.Command) {
		for _, f := range acceptedFlags(c) {
			want, isFixed := fixed[f.Name]
			skipped := c.HasSubCommands() && f.Name == "sort" // each view has its own columns
			switch {
			case skipped || f.Name == "help" || f.Name == "version" || cli.Refusal(c, f.Name) != "":
				continue
			case f.Value.Type() == "bool":
				want = "true false"
			case needsNoWords.MatchString(f.Value.Type()) || slices.Contains(free, f.Name):
				continue
			case !isFixed:
				t.Errorf("%s --%s: add it to this test, with its values if they are a fixed set", c.CommandPath(), f.Name)
				continue
			}
			got := completions(t, c, "--"+f.Name+"=")
			if len(got) == 0 || slices.ContainsFunc(strings.Fields(want), func(w string) bool { return !slices.Contains(got, w) }) {
				t.Errorf("%s --%s: the shell offers %q, want %q", c.CommandPath(), f.Name, got, want)
			}
		}
	})
}

func TestCompletionOfListsAndColumns(t *testing.T) {
	for line, want := range map[string]string{
		"observe --verdict=dropped,": "dropped,forwarded dropped,answered dropped,consumed",
		"show drops --sort=":         "device endpoint network reason frames",
	} {
		words := strings.Fields(line)
		c, typed, err := root().Find(words)
		testkit.Must(t, err)
		if got := strings.Join(completions(t, c, typed[0]), " "); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
