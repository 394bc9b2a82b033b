// SPDX-License-Identifier: Apache-2.0

package install

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/finding"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// chain is a CNI configuration list: the cluster's own, or picot's copy with picot as the last plugin.
type chain struct {
	fields  map[string]any // fields holds all top-level JSON fields of the CNI configuration except "plugins".
	plugins []any
	mode    os.FileMode
	path    string // path is the file from which the configuration was read.
}

// sync updates picot's copy of the cluster's CNI configuration, or removes the copy if it must not exist. It
// returns a description of the change, if any.
func (n Node) sync() (change string, err error) { return n.apply(n.desiredChain()) }

// apply is like sync, for a caller that has the results of desiredChain.
func (n Node) apply(want *chain, err error) (change string, _ error) {
	switch {
	case hasCode(err, finding.CNIPrimaryUnreadable):
		return "", err // the original may be half written, so the copy stays
	case want == nil:
		change, failed := n.removeConfig()
		return change, errors.Join(err, failed)
	case want.matchesFile(n.config()):
		return "", err
	}
	if failed := want.write(n.config()); failed != nil {
		if n.dependent() == "" {
			// Without the outdated copy, the runtime uses the cluster's own configuration again.
			change, _ = n.removeConfig()
		}
		return change, failed
	}
	return "wrote " + n.config(), err
}

func (c *chain) write(path string) error {
	list := map[string]any{}
	maps.Copy(list, c.fields)
	list["plugins"] = c.plugins
	text, err := json.MarshalIndent(list, "", "  ")
	if err == nil {
		err = replace(path, c.mode, bytes.NewReader(append(text, '\n')))
	}
	if err != nil {
		return fmt.Errorf("install the CNI configuration: %w", err)
	}
	return nil
}

// editedCopy reports whether picot's configuration is newer than its original. Only another program can then have
// caused a difference between the two.
func (n Node) editedCopy(want *chain) bool {
	var original, copied unix.Stat_t
	got, err := readChain(n.config())
	if err != nil || unix.Stat(want.path, &original) != nil || unix.Stat(got.path, &copied) != nil {
		return false
	}
	return reflect.DeepEqual(got.fields["name"], want.fields["name"]) && copied.Mtim.Nano() > original.Ctim.Nano()
}

// isConfiguration reports whether container runtimes read the file.
func isConfiguration(e os.DirEntry) bool {
	return !e.IsDir() && slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name()))
}

// desiredChain returns the CNI configuration list that picot should install, or nil if it should install
// none. An error means that the container runtime will not run picot directly.
//
// desiredChain can return both a list and an error. That happens if picot's configuration is already
// installed, but the runtime prefers another file, such as that of Multus. picot's configuration must then
// stay installed, because the other file may refer to it. If it does, picot's configuration follows the cluster's
// own even where picot cannot be added.
func (n Node) desiredChain() (*chain, error) {
	// ReadDir sorts the CNI configuration files by name, which is also the order in which container runtimes
	// read them.
	entries, err := os.ReadDir(n.ConfDir)
	if err != nil {
		return nil, n.fault(finding.CNIPrimaryUnreadable, "cannot list the CNI configurations: "+err.Error(), "let root read that directory")
	}
	var hidden error
	for _, e := range entries {
		if !isConfiguration(e) || e.Name() == Config {
			continue
		}
		path := filepath.Join(n.ConfDir, e.Name())
		if e.Name() < Config {
			hidden = n.fault(finding.CNIConfigurationHidden,
				fmt.Sprintf("%s comes before %s, so the container runtime does not run picot", path, Config),
				"rename it, or with Multus set the chart's cni.multus")
			continue
		}
		if _, err := os.Stat(n.config()); hidden != nil && err != nil && n.dependent() == "" {
			break
		}
		c, err := readChain(path)
		if err != nil {
			return nil, n.fault(finding.CNIPrimaryUnreadable, fmt.Sprintf("cannot read %s: %v", path, err), "repair or remove that file")
		}
		listed := slices.ContainsFunc(c.plugins, isPicot)
		if !listed {
			err = n.addPicot(c, path)
		}
		if (listed || err != nil) && n.dependent() == "" {
			c = nil
		}
		return c, cmp.Or(err, hidden)
	}
	if hidden != nil {
		return nil, hidden
	}
	return nil, n.fault(finding.CNIPrimaryMissing, "no CNI configuration in "+n.ConfDir, "install the cluster's own CNI plugin first")
}

// readChain reads a CNI configuration file. It converts the configuration of a single plugin to a list.
func readChain(path string) (*chain, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	c := &chain{mode: info.Mode().Perm(), path: path}
	d := json.NewDecoder(f)
	// Keep JSON numbers as text, because decoding them into a float64 would round large numbers.
	d.UseNumber()
	if err := d.Decode(&c.fields); err != nil {
		return nil, fmt.Errorf("decode it: %w", err)
	}
	if plugins, isList := c.fields["plugins"].([]any); isList {
		c.plugins = plugins
		delete(c.fields, "plugins")
	} else if kind, _ := c.fields["type"].(string); kind != "" {
		c.plugins = []any{c.fields}
		c.fields = map[string]any{"cniVersion": c.fields["cniVersion"], "name": c.fields["name"]}
	}
	return c, nil
}

// addPicot appends picot to the plugins of a CNI configuration. It also removes the CNI versions that picot
// does not support from the configuration, because no pod could start if the container runtime chose such a
// version.
func (n Node) addPicot(c *chain, path string) error {
	if len(c.plugins) == 0 {
		return n.fault(finding.CNIPrimaryUnsupported, path+" has neither plugins nor a type", "repair or remove that file")
	}
	offered, _ := c.fields["cniVersions"].([]any)
	offered = append(offered, c.fields["cniVersion"])
	var common []any
	for _, v := range cniapi.Versions() {
		if slices.Contains(offered, any(v)) {
			common = append(common, v)
		}
	}
	if len(common) == 0 {
		return n.fault(finding.CNIPrimaryUnsupported,
			fmt.Sprintf("%s has the CNI version %v", path, offered), fmt.Sprintf("use one of %v, or upgrade picot", cniapi.Versions()))
	}
	if len(offered) > 1 {
		c.fields["cniVersions"] = common
	}
	if !slices.Contains(common, c.fields["cniVersion"]) {
		c.fields["cniVersion"] = common[0]
	}
	c.plugins = append(c.plugins, map[string]any{"type": Binary, "capabilities": map[string]any{cniapi.PodAnnotations: true}})
	return nil
}

// matchesFile reports whether a file contains this CNI configuration. The file may have additional plugins
// after picot. Service meshes append their plugin to it, and would do so again each time picot removed that
// plugin.
func (c *chain) matchesFile(path string) bool {
	got, err := readChain(path)
	n := len(c.plugins)
	if err != nil || got.mode != c.mode || !reflect.DeepEqual(got.fields, c.fields) {
		return false
	}
	return len(got.plugins) >= n && reflect.DeepEqual(got.plugins[:n], c.plugins) && !slices.ContainsFunc(got.plugins[n:], isPicot)
}

func isPicot(plugin any) bool { return pluginType(plugin) == Binary }

// pluginType returns the file name of a plugin in a CNI configuration.
func pluginType(plugin any) string {
	fields, _ := plugin.(map[string]any)
	name, _ := fields["type"].(string)
	return name
}
