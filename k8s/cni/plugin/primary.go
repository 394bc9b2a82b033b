// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/containernetworking/cni/pkg/version"

	"picot.dev/picot/k8s/cni/install"
)

// The installer's configuration has "wrapsPrimary". The container runtime then calls only picot, and picot runs
// the plugins of the cluster's own configuration as the runtime would (CNI specification, section 3). It reads
// that file at each call, so another program's edit needs no installer.

const (
	// podInterface is the name that container runtimes give a pod's first interface.
	podInterface = "eth0"
	// busyTimeout is how long picot waits while a plugin's binary is open for writing.
	busyTimeout = 5 * time.Second
)

// primary is the cluster's own CNI configuration, for one call of the plugin.
type primary struct {
	*libcni.NetworkConfigList
	call *call
	// passed holds the values of all capabilities as the runtime passed them.
	passed map[string]json.RawMessage
}

// loadPrimary reads the cluster's own CNI configuration. If picot can no longer run that configuration,
// loadPrimary removes picot's. It then fails if mustWrap is true, so that the runtime tries again without picot.
func (c *call) loadPrimary(mustWrap bool) (*primary, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find the plugin's directory: %w", err)
	}
	binDir := filepath.Dir(self)
	change := install.RemoveUnusableConfig(binDir)
	// A plugin may be missing only for a moment, so that matters only if a pod waits for it.
	if change == "" && mustWrap && calledByCRIO() {
		change = install.YieldToCRIO(binDir, c.Path)
	}
	if change != "" && mustWrap {
		return nil, types.NewError(types.ErrTryAgainLater, "the cluster's CNI configuration has changed, and picot "+change+": the next attempt uses the new one", "")
	}
	path, err := install.Primary(binDir)
	if err != nil {
		return nil, types.NewError(types.ErrTryAgainLater, err.Error(), "")
	}
	list, err := install.ReadList(path)
	if err != nil {
		return nil, types.NewError(types.ErrTryAgainLater, fmt.Sprintf("read %s: %v: repair or remove that file", path, err), "")
	}
	var stdin struct {
		RuntimeConfig map[string]json.RawMessage `json:"runtimeConfig"`
	}
	err = json.Unmarshal(c.StdinData, &stdin)
	return &primary{NetworkConfigList: list, call: c, passed: stdin.RuntimeConfig}, err
}

// yieldsAtNextADD reports whether the next ADD would make CRI-O skip the cluster's configuration. STATUS must then
// succeed, because a node that is not ready gets no ADD.
func (c *call) yieldsAtNextADD() bool {
	self, err := os.Executable()
	return err == nil && calledByCRIO() && install.WouldYieldToCRIO(filepath.Dir(self), c.Path)
}

// calledByCRIO reports whether the parent process is CRI-O, which runs its CNI plugins itself. A socket or a file
// on the node would prove nothing, because a node can have several runtimes. In doubt the answer is false: pods
// then wait, and none starts without its interfaces.
func calledByCRIO() bool {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	return string(name) == "crio\n"
}

// mayWrap reports whether the call can come from the installer's configuration. Through Multus, a tenant could
// otherwise run the cluster's plugins with its own arguments. STATUS and GC name no interface.
func (c *call) mayWrap() bool {
	return c.WrapsPrimary && c.chained() && (c.IfName == podInterface || c.IfName == "")
}

// addPrimary runs ADD of the cluster's own plugins, and makes their result the call's previous result.
func (c *call) addPrimary() error {
	if !c.mayWrap() {
		return invalid(errors.New("wrapsPrimary is only for the file that picot installs on the node: remove it from the configuration"))
	}
	p, err := c.loadPrimary(true)
	if err != nil {
		return err
	}
	var result types.Result
	for _, plugin := range p.Plugins {
		path, stdin, err := p.prepare(plugin, previous(result))
		if err == nil {
			result, err = invoke.ExecPluginWithResult(context.Background(), path, stdin, invoke.ArgsFromEnv(), &childExec{})
		}
		if err != nil {
			return blame(plugin, err)
		}
	}
	result, err = result.GetAsVersion(c.CNIVersion)
	if err != nil {
		return fmt.Errorf("convert the result of the cluster's CNI plugins: %w", err)
	}
	text, err := json.Marshal(result)
	if err != nil {
		return err
	}
	c.RawPrevResult = nil
	return json.Unmarshal(text, &c.RawPrevResult)
}

// runPrimary passes DEL or GC to the cluster's own plugins, if the configuration asks for that.
func (c *call) runPrimary(command string) error {
	if !c.mayWrap() {
		return nil
	}
	p, err := c.loadPrimary(false)
	if err != nil {
		return err
	}
	return p.pass(command)
}

// pass runs a CNI command other than ADD for each plugin, if the configuration's version and settings allow it.
func (p *primary) pass(command string) (err error) {
	c := p.call
	// With another name, the cluster has changed its network plugin, and that knows none of the older pods.
	sameNetwork := p.Name == c.Name
	switch {
	case command == "DEL":
		slices.Reverse(p.Plugins)
		return p.runAll(p.storedResult())
	case command == "CHECK" && p.atLeast("0.4.0") && !p.DisableCheck && sameNetwork:
		return p.runAll(p.storedResult())
	case command == "STATUS" && p.atLeast("1.1.0") && !c.yieldsAtNextADD():
		return p.runAll(nil)
	case command == "GC" && p.atLeast("1.1.0") && !p.DisableGC && sameNetwork:
		// Runtimes pass both keys, because one version of the specification had the wrong one.
		valid := map[string]any{"cni.dev/valid-attachments": c.ValidAttachments, "cni.dev/attachments": c.ValidAttachments}
		for _, plugin := range p.Plugins {
			err = errors.Join(err, p.run(plugin, valid))
		}
	}
	return err
}

func (p *primary) atLeast(v string) bool {
	yes, _ := version.GreaterThanOrEqualTo(p.CNIVersion, v) // an invalid version has none of the later commands
	return yes
}

// storedResult returns the field with the result of the pod's ADD, or nil if the runtime has passed no usable one.
func (p *primary) storedResult() map[string]any {
	conf := p.call.PluginConf
	if !p.atLeast("0.4.0") || version.ParsePrevResult(&conf) != nil || conf.PrevResult == nil {
		return nil
	}
	result, err := conf.PrevResult.GetAsVersion(p.CNIVersion)
	if err != nil {
		return nil
	}
	return previous(result)
}

func previous(result types.Result) map[string]any {
	if result == nil {
		return nil
	}
	return map[string]any{"prevResult": result}
}

// runAll runs the plugins until one fails.
func (p *primary) runAll(fields map[string]any) error {
	for _, plugin := range p.Plugins {
		if err := p.run(plugin, fields); err != nil {
			return err
		}
	}
	return nil
}

func (p *primary) run(plugin *libcni.PluginConfig, fields map[string]any) error {
	path, stdin, err := p.prepare(plugin, fields)
	if err == nil {
		err = invoke.ExecPluginWithoutResult(context.Background(), path, stdin, invoke.ArgsFromEnv(), &childExec{})
	}
	if err != nil {
		return blame(plugin, err)
	}
	return nil
}

// prepare returns a plugin's binary and its input, which includes the given fields.
func (p *primary) prepare(plugin *libcni.PluginConfig, fields map[string]any) (path string, stdin []byte, err error) {
	all := map[string]any{"name": p.Name, "cniVersion": p.CNIVersion}
	maps.Copy(all, fields)
	wanted := map[string]json.RawMessage{}
	for name, value := range p.passed {
		if plugin.Network.Capabilities[name] {
			wanted[name] = value
		}
	}
	if len(wanted) > 0 {
		all["runtimeConfig"] = wanted
	}
	input, err := libcni.InjectConf(plugin, all)
	if err != nil {
		return "", nil, err
	}
	path, err = invoke.FindInPath(plugin.Network.Type, filepath.SplitList(p.call.Path))
	return path, input.Bytes, err
}

// blame names the plugin in its error, because the runtime's message names only picot. It keeps the error's code.
func blame(plugin *libcni.PluginConfig, err error) error {
	e, ok := errors.AsType[*types.Error](err)
	if !ok {
		e = types.NewError(types.ErrInternal, err.Error(), "")
	}
	return types.NewError(e.Code, fmt.Sprintf("the cluster's CNI plugin %q failed: %s", plugin.Network.Type, e.Msg), e.Details)
}

// childExec runs a plugin that dies with picot. A runtime kills a plugin that takes too long, and then calls DEL.
// An ADD that continued after that would leak the pod's address.
type childExec struct{ invoke.DefaultExec }

// ExecPlugin waits for a binary that an installer is just overwriting, as runtimes do.
func (*childExec) ExecPlugin(ctx context.Context, path string, stdin []byte, environ []string) ([]byte, error) {
	for end := time.Now().Add(busyTimeout); ; time.Sleep(retryEvery) {
		out, err := runChild(ctx, path, stdin, environ)
		if !errors.Is(err, syscall.ETXTBSY) || time.Now().After(end) {
			return out, err
		}
	}
}

func runChild(ctx context.Context, path string, stdin []byte, environ []string) ([]byte, error) {
	// The kernel sends the signal when the thread that started the child ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(ctx, path)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Env = environ
	cmd.Stdin = bytes.NewReader(stdin)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil {
		_, _ = stderr.WriteTo(os.Stderr) // it holds only the plugin's log
		return out, nil
	}
	var refusal types.Error
	if json.Unmarshal(out, &refusal) == nil && refusal.Msg != "" {
		return nil, &refusal
	}
	return nil, fmt.Errorf("%w: %s%s", err, out, &stderr)
}
