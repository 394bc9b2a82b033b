// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/cni/install"
	"picot.dev/picot/test/lab/kubelab"
)

// cniFiles is a node's CNI directories. No installer watches them.
type cniFiles struct {
	install.Node
	t *testing.T
}

// recorder is a chained CNI plugin that logs its calls, and passes on the previous result.
const recorder = `#!/bin/sh
input=$(cat)
echo "${0##*/} $CNI_COMMAND $CNI_CONTAINERID $CNI_IFNAME $CNI_NETNS $CNI_ARGS|$input" >>"${0%/*}/calls"
if [ "$CNI_COMMAND" = ADD ]; then
	echo '{"cniVersion": "'$(echo "$input" | grep -o '[01]\.[0-9]\.[01]' | head -1)'", "ips": [{"version": "4", "address": "10.88.9.2/24"}]}'
fi
`

func newCNIFiles(r *kubelab.Runtime, t *testing.T) cniFiles {
	f := cniFiles{install.Node{BinDir: t.TempDir(), ConfDir: t.TempDir()}, t}
	r.CNI.Path = []string{f.BinDir, kubelab.PluginDir()}
	testkit.Must(t, os.Symlink(kubelab.ReferencePlugin(t, "ptp"), filepath.Join(f.BinDir, "ptp")))
	return f
}

// script adds a plugin. A child process writes the file, because the children that parallel tests start would
// inherit this process's descriptor, and the kernel executes no file that is open for writing.
func (f cniFiles) script(name, text string) {
	f.t.Helper()
	testkit.Must(f.t, exec.Command("sh", "-c", `printf %s "$1" >"$0" && chmod +x "$0"`, filepath.Join(f.BinDir, name), text).Run())
}

func (f cniFiles) write(name, text string) {
	f.t.Helper()
	testkit.Must(f.t, os.WriteFile(filepath.Join(f.ConfDir, name), []byte(text), 0o600))
}

// install runs picot's installer once. It is a child process for the same reason as in script.
func (f cniFiles) install() {
	f.t.Helper()
	out, err := exec.Command(kubelab.Picot(), "cni", "install", "--binary", filepath.Join(kubelab.PluginDir(), "picot"),
		"--bin-dir", f.BinDir, "--conf-dir", f.ConfDir, "--containerd=").CombinedOutput()
	if err != nil {
		f.t.Fatalf("picot cni install: %v: %s", err, out)
	}
}

// first returns the configuration that containerd and CRI-O would use.
func (f cniFiles) first() *libcni.NetworkConfigList {
	f.t.Helper()
	paths, err := libcni.ConfFiles(f.ConfDir, []string{".conf", ".conflist", ".json"})
	testkit.Must(f.t, err)
	text, err := os.ReadFile(paths[0])
	testkit.Must(f.t, err)
	if filepath.Ext(paths[0]) != ".conflist" {
		one, err := libcni.NetworkPluginConfFromBytes(text)
		testkit.Must(f.t, err)
		text = fmt.Appendf(nil, `{"cniVersion": %q, "name": %q, "plugins": [%s]}`, one.Network.CNIVersion, one.Network.Name, text)
	}
	list, err := libcni.NetworkConfFromBytes(text)
	testkit.Must(f.t, err)
	return list
}

// calls returns the recorded calls with their input in a canonical form, and clears the record.
func (f cniFiles) calls() (all string) {
	f.t.Helper()
	path := filepath.Join(f.BinDir, "calls")
	text, err := os.ReadFile(path)
	testkit.Must(f.t, err, os.Remove(path))
	for line := range strings.Lines(string(text)) {
		call, input, _ := strings.Cut(line, "|")
		var fields map[string]any
		testkit.Must(f.t, json.Unmarshal([]byte(input), &fields))
		all += fmt.Sprintln(call, fields)
	}
	return all
}

// The cluster's plugins get the same commands, in the same order and with the same input, whether the runtime or
// picot runs them.
func TestCNIOtherPluginsGetTheSameCalls(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	r := c.Runtime(c.N1)
	s := chainedSandbox(r, "plain", "sidecar.istio.io/inject: 'true'")
	s.Conf.CapabilityArgs["portMappings"] = []map[string]any{{"hostPort": 8080, "containerPort": 80, "protocol": "tcp"}}
	s.Conf.CapabilityArgs["cgroupPath"] = "/kubepods/plain"
	const plugins = `"name": "pods", "plugins": [{"type": "first", "mtu": 1400},
		{"type": "ports", "capabilities": {"portMappings": true, "dns": true}},
		{"type": "mesh", "capabilities": {"io.kubernetes.cri.pod-annotations": true, "cgroupPath": true, "portMappings": false}}]}`
	for name, text := range map[string]string{
		"10-old.conflist":      `{"cniVersion": "0.3.1", ` + plugins,
		"10-check.conflist":    `{"cniVersion": "0.4.0", ` + plugins,
		"10-new.conflist":      `{"cniVersion": "1.1.0", ` + plugins,
		"10-disabled.conflist": `{"cniVersion": "1.1.0", "disableCheck": true, "disableGC": true, ` + plugins,
		"10-single.conf":       `{"cniVersion": "1.0.0", "name": "pods", "type": "first", "capabilities": {"portMappings": true}}`,
	} {
		f := newCNIFiles(r, t)
		for _, plugin := range []string{"first", "ports", "mesh"} {
			f.script(plugin, recorder)
		}
		f.write(name, text)
		life := func() string {
			list := f.first()
			result, err := r.Add(list, s)
			testkit.Must(t, err)
			printed, err := json.Marshal(result)
			testkit.Must(t, err)
			checked := r.Check(list, s) // the runtime refuses CHECK before CNI 0.4.0
			testkit.Must(t, r.Status(list), r.GC(list, s), r.Del(list, s))
			return fmt.Sprintf("%s%s %v", f.calls(), printed, checked)
		}
		want := life()
		f.install()
		if got := life(); got != want {
			t.Errorf("%s: with picot the calls are\n%s\nwant\n%s", name, got, want)
		}
	}
}

// After a reboot, the primary plugin and a service mesh rewrite the cluster's configuration before picot's installer
// starts. The very next pod gets their new settings, and picot's interface too.
func TestCNIEditsApplyWithoutTheInstaller(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	c.AddRed()
	c.StartAgents(0)
	r := c.Runtime(c.N1)
	f := newCNIFiles(r, t)
	leases := t.TempDir()
	primary := func(version, subnet, more string) {
		f.write("10-pods.conflist", fmt.Sprintf(`{"cniVersion": %q, "name": "pods", "plugins": [
			{"type": "ptp", "ipam": {"type": "host-local", "dataDir": %q, "subnet": "%s0/24"}}%s]}`, version, leases, subnet, more))
	}
	f.script("mesh", `#!/bin/sh
		[ "$CNI_COMMAND" = ADD ] || exit 0
		touch "${0%/*}/$CNI_CONTAINERID"
		sed 's/.*"prevResult":\(.*\),"type":"mesh"}$/\1/'`)
	const mesh = `, {"type": "mesh"}`
	const picot = `, {"type": "picot", "capabilities": {"io.kubernetes.cri.pod-annotations": true}}`
	primary("1.0.0", "10.88.1.", "")
	f.install()
	for i, e := range []struct{ version, subnet, more string }{
		{"1.0.0", "10.88.2.", ""},
		{"0.3.1", "10.88.3.", mesh},
		{"1.1.0", "10.88.4.", ""},
		{"1.0.0", "10.88.5.", picot + mesh}, // an administrator has listed picot before the mesh
	} {
		primary(e.version, e.subnet, e.more)
		s := chainedSandbox(r, fmt.Sprint("p", i), "picot.dev/networks: red")
		if strings.Contains(e.more, picot) {
			_, err := r.Add(f.first(), s)
			wantCode(t, "ADD with picot in two files", err, types.ErrTryAgainLater, "removed")
		}
		result, err := r.Add(f.first(), s)
		testkit.Must(t, err)
		if got := kubelab.AddressesOf(result); len(got) != 1 || !strings.HasPrefix(got[0], e.subnet) {
			t.Errorf("%+v: the pod has %q, want one address of the new subnet", e, got)
		}
		_, err = os.Stat(filepath.Join(f.BinDir, s.Conf.ContainerID))
		if meshed := err == nil; meshed != strings.Contains(e.more, mesh) {
			t.Errorf("%+v: the pod is in the mesh: %v", e, meshed)
		}
		testkit.Must(t, r.Configured(f.first(), s), r.Check(f.first(), s), r.Del(f.first(), s))
		if left, _ := filepath.Glob(filepath.Join(leases, "pods", "10.*")); left != nil {
			t.Errorf("%+v: DEL left the leases %q", e, left)
		}
	}
	wantNothing(c)
}

// callFrom runs a command of picot's plugin as the child of a process with the given name, and returns its output.
func (f cniFiles) callFrom(caller, command string, s *kubelab.Sandbox) (string, error) {
	f.t.Helper()
	shell := filepath.Join(f.t.TempDir(), caller)
	testkit.Must(f.t, os.Symlink("/bin/sh", shell))
	// Without the exit, the shell could replace itself with the plugin.
	cmd := exec.Command(shell, "-c", `"$0" <"$1"; exit $?`, filepath.Join(f.BinDir, install.Binary), filepath.Join(f.ConfDir, install.Config))
	cmd.Env = append(os.Environ(),
		"CNI_COMMAND="+command, "CNI_CONTAINERID="+s.Conf.ContainerID, "CNI_NETNS="+s.Conf.NetNS, "CNI_IFNAME=eth0", "CNI_PATH="+f.BinDir)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// CRI-O skips a file that is invalid or names a missing plugin, so picot must not stop its pods with such a file.
// containerd waits for the repair. Its pods must then still get picot's interfaces.
func TestCNIOnlyCRIOMaySkipABrokenFile(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	r := c.Runtime(c.N1)
	s := chainedSandbox(r, "plain", "")
	const first = "10-pods.conflist"
	const config = `{"cniVersion": %q, "name": "pods", "plugins": [{"type": %q}]}`
	for _, fault := range []struct{ version, text, named string }{
		{"1.0.0", fmt.Sprintf(config, "1.0.0", "gone"), "gone"},
		{"1.1.0", fmt.Sprintf(config, "1.1.0", "gone"), "gone"},
		{"1.0.0", "{", first},
		{"1.0.0", "{}", first},
	} {
		for caller, skips := range map[string]bool{"crio": true, "containerd": false, "k3s-server": false, "multus": false} {
			f := newCNIFiles(r, t)
			f.script("first", recorder)
			f.write(first, fmt.Sprintf(config, fault.version, "first"))
			f.write("99-loopback.conf", `{"cniVersion": "1.0.0", "name": "lo", "type": "loopback"}`)
			f.install()
			f.write(first, fault.text)
			testkit.Must(t, os.Chtimes(filepath.Join(f.ConfDir, first), time.Time{}, time.Now().Add(-time.Hour)))
			yielded := func() bool {
				_, err := os.Stat(filepath.Join(f.ConfDir, install.Config))
				return err != nil
			}

			if fault.version == "1.1.0" { // a node gets no ADD while STATUS fails
				if out, err := f.callFrom(caller, "STATUS", s); (err == nil) != skips {
					t.Errorf("%s, %s: STATUS printed %q, want success: %t", caller, fault.text, out, skips)
				}
			}
			_, _ = f.callFrom(caller, "CHECK", s) // it fails if the plugin is missing
			if yielded() {
				t.Errorf("%s, %s: picot's file is gone although no pod waits", caller, fault.text)
				continue
			}
			want := fault.named
			if skips {
				want = "the next attempt"
			}
			out, err := f.callFrom(caller, "ADD", s)
			if err == nil || !strings.Contains(out, want) {
				t.Errorf("%s, %s: ADD printed %s, want an error with %q", caller, fault.text, out, want)
			}
			if yielded() != skips {
				t.Errorf("%s, %s: picot's file is gone: %t, want %t", caller, fault.text, yielded(), skips)
			}
		}
	}
}

// The runtime gets the errors of the cluster's plugins with their codes. A plugin ends when the runtime kills picot.
// A tenant's configuration cannot make picot run those plugins.
func TestCNIOtherPluginsFailAsWithoutPicot(t *testing.T) {
	t.Parallel()
	c := kubelab.New(t)
	r := c.Runtime(c.N1)
	f := newCNIFiles(r, t)
	f.script("first", `#!/bin/sh
		echo '{"code": 50, "msg": "its agent is down"}'
		exit 1`)
	f.write("10-pods.conf", `{"cniVersion": "1.1.0", "name": "pods", "type": "first"}`)
	f.install()
	s := chainedSandbox(r, "plain", "")
	_, err := r.Add(f.first(), s)
	for command, err := range map[string]error{"ADD": err, "CHECK": r.Check(f.first(), s), "DEL": r.Del(f.first(), s), "STATUS": r.Status(f.first())} {
		wantCode(t, command, err, 50, `"first" failed: its agent is down`)
	}

	tenant := r.NewSandbox("tenant", "")
	_, err = r.Add(f.first(), tenant)
	wantCode(t, "ADD of a second interface", err, types.ErrInvalidNetworkConfig, "wrapsPrimary")
	testkit.Must(t, r.Del(f.first(), tenant), r.GC(r.Config("1.1.0", `"wrapsPrimary": true`)))

	f.script("first", `#!/bin/sh
		echo $$ >"$0.tmp" && mv "$0.tmp" "$0.pid"
		exec sleep 600`)
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	list := f.first()
	ended := make(chan error, 1)
	go func() {
		_, err := r.CNI.AddNetworkList(ctx, list, s.Conf)
		ended <- err
	}()
	var pid []byte
	testkit.Until(t, "the plugin runs", func() bool {
		pid, err = os.ReadFile(filepath.Join(f.BinDir, "first.pid"))
		return err == nil
	})
	kill()
	<-ended
	testkit.Until(t, "the plugin has ended", func() bool {
		command, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/cmdline") // a zombie has none
		return len(command) == 0
	})
}
