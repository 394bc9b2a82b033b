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
	"slices"
	"strings"

	"picot.dev/picot/internal/finding"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// entry is one plugin in a CNI configuration.
type entry struct {
	Type string `json:"type"`
	// WrapsPrimary makes picot's plugin run the plugins of the cluster's own configuration first.
	WrapsPrimary bool `json:"wrapsPrimary"`
}

func isPicot(e entry) bool   { return e.Type == Binary }
func isWrapper(e entry) bool { return isPicot(e) && e.WrapsPrimary }
func isMultus(e entry) bool  { return e.Type == "multus" || e.Type == "multus-shim" }

// chain holds the fields of a CNI configuration that the installer reads.
type chain struct {
	entry
	Name     string   `json:"name"`
	Version  string   `json:"cniVersion"`
	Versions []string `json:"cniVersions"`
	Plugins  []entry  `json:"plugins"`

	single bool // true if the file has a single plugin instead of a list
}

// readChain reads a CNI configuration file. It converts the configuration of a single plugin to a list.
func readChain(path string) (*chain, error) {
	text, err := netconf.ReadFile(path)
	if err != nil {
		return nil, err
	}
	c := &chain{}
	decode := json.Unmarshal
	if filepath.Ext(path) == ".conflist" {
		decode = decodeList
	}
	if err := decode(text, c); err != nil {
		return nil, fmt.Errorf("decode it: %w", netconf.Explain(err))
	}
	if c.Plugins == nil && c.Type != "" {
		c.Plugins = []entry{c.entry}
		c.single = true
	}
	return c, nil
}

// decodeList decodes a list as libcni does. The list's own keys are case-sensitive, and those of its plugins are not.
func decodeList(text []byte, v any) error {
	var fields map[string]any
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	known := []string{"name", "cniVersion", "cniVersions", "plugins", "type"}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		i := slices.IndexFunc(known, func(name string) bool { return strings.EqualFold(name, key) })
		if i < 0 || key == known[i] {
			continue
		}
		if fields[known[i]] == nil && slices.Contains([]string{"name", "plugins"}, known[i]) {
			return fmt.Errorf("container runtimes ignore the key %q of a list, which must be spelled %q", key, known[i])
		}
		delete(fields, key)
	}
	text, err := json.Marshal(fields)
	return cmp.Or(err, json.Unmarshal(text, v))
}

// checkForm returns an error if container runtimes reject the configuration. Only the extension of its file tells
// them a list from a single plugin.
func (c *chain) checkForm(path string) error {
	isList := filepath.Ext(path) == ".conflist"
	switch {
	case !isList && c.Type == "":
		return errors.New("it is a list, but its name does not end in .conflist")
	case isList && c.single:
		return errors.New("its name ends in .conflist, but it is not a list")
	case isList && c.Name == "":
		return errors.New("its network has no name")
	case slices.ContainsFunc(c.Plugins, func(e entry) bool { return e.Type == "" }):
		return errors.New("one of its plugins has no type")
	}
	_, err := ReadList(path)
	return err
}

// isConfiguration reports whether container runtimes read the file.
func isConfiguration(e os.DirEntry) bool {
	return !e.IsDir() && slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(e.Name()))
}

// others returns the paths of all CNI configurations except picot's, in the order in which container runtimes
// prefer them.
func (n Node) others() (paths []string, err error) {
	entries, err := os.ReadDir(n.ConfDir)
	for _, e := range entries {
		if isConfiguration(e) && e.Name() != Config {
			paths = append(paths, filepath.Join(n.ConfDir, e.Name()))
		}
	}
	return paths, err
}

// Primary returns the path of the cluster's own CNI configuration: the file that the container runtime would
// use without picot's. The argument binDir is the directory of the plugin's binary.
func Primary(binDir string) (string, error) {
	n, chained := installedIn(binDir)
	if !chained {
		n.ConfDir, _ = os.Readlink(n.formerLink())
	}
	if n.ConfDir == "" {
		return "", fmt.Errorf("find the cluster's CNI configuration: %s is missing: %s", n.link(), restartInstaller)
	}
	paths, err := n.others()
	if err != nil {
		return "", fmt.Errorf("find the cluster's CNI configuration: %w", err)
	}
	for _, path := range paths {
		// Skip a file into which another program has copied picot's entry, because picot would run itself forever.
		c, err := readChain(path)
		if err == nil && slices.ContainsFunc(c.Plugins, isWrapper) {
			continue
		}
		if path > n.config() {
			return path, nil
		}
	}
	return "", fmt.Errorf("no CNI configuration in %s: install the cluster's own CNI plugin", n.ConfDir)
}

// desiredConfig returns the content that picot's CNI configuration should have, or nil if the file must not
// exist. An error means that the container runtime will not run picot. With an error, the content is either nil
// or that of the present file.
func (n Node) desiredConfig() ([]byte, error) {
	present, _ := os.ReadFile(n.config()) // a missing file has no content
	paths, err := n.others()
	if err != nil {
		return present, n.fault(finding.CNIPrimaryUnreadable, "cannot list the CNI configurations: "+err.Error(), "let root read that directory")
	}
	if len(paths) == 0 {
		return nil, n.fault(finding.CNIPrimaryMissing, "no CNI configuration in "+n.ConfDir,
			"install the cluster's own CNI plugin first, or if it runs, set the chart's value platform (docs/guides/platforms.md)")
	}
	path := paths[0]
	c, err := readChain(path)
	if err == nil && len(c.Plugins) > 0 {
		err = c.checkForm(path)
	}
	switch {
	case err == nil && slices.ContainsFunc(c.Plugins, isPicot):
		return nil, nil
	case path < n.config():
		return present, n.fault(finding.CNIConfigurationHidden,
			fmt.Sprintf("%s comes before %s, so the container runtime does not run picot", path, Config),
			"rename it, or with Multus set the chart's cni.multus")
	case err != nil:
		// picot's file stays, or pods would start without picot as soon as the file is repaired. See also YieldToCRIO.
		return present, n.fault(finding.CNIPrimaryUnreadable, fmt.Sprintf("cannot read %s: %v", path, err), "repair or remove that file")
	case len(c.Plugins) == 0:
		return present, n.fault(finding.CNIPrimaryUnsupported, path+" has neither plugins nor a type", "repair or remove that file")
	}
	return n.wrapper(c, path)
}

// wrapper returns picot's CNI configuration for the cluster's own configuration c.
func (n Node) wrapper(c *chain, path string) ([]byte, error) {
	// Prefer cniVersion, because an older runtime does not know cniVersions or the versions in it.
	offered := append([]string{c.Version}, c.Versions...)
	i := slices.IndexFunc(offered, func(v string) bool { return slices.Contains(cniapi.Versions(), v) })
	if i < 0 {
		return nil, n.fault(finding.CNIPrimaryUnsupported,
			fmt.Sprintf("%s has the CNI version %v", path, offered), fmt.Sprintf("use one of %v, or upgrade picot", cniapi.Versions()))
	}
	// A runtime passes only the values that a configuration asks for. So ask for all that the CNI conventions and
	// containerd define: another program may add a plugin that needs one while no installer runs.
	capabilities := map[string]bool{}
	for _, name := range []string{
		"aliases", "bandwidth", "cgroupPath", "deviceID", "dns", "infinibandGUID", "ipRanges", "ips", "mac", "portMappings", cniapi.PodAnnotations,
	} {
		capabilities[name] = true
	}
	text, err := json.MarshalIndent(struct {
		Version string `json:"cniVersion"`
		// The runtime stores each pod's result under this name. With the cluster's own name, it finds the
		// results of older pods after picot was installed or removed.
		Name string `json:"name"`
		entry
		Capabilities map[string]bool `json:"capabilities"`
	}{offered[i], c.Name, entry{Type: Binary, WrapsPrimary: true}, capabilities}, "", "  ")
	return append(text, '\n'), err
}

// hasConfig reports whether picot's CNI configuration has this content.
func (n Node) hasConfig(want []byte) bool {
	got, err := os.ReadFile(n.config())
	return err == nil && bytes.Equal(got, want)
}

// apply writes or removes picot's CNI configuration, given the results of desiredConfig. It returns a
// description of the change, if any.
func (n Node) apply(want []byte, err error) (change string, _ error) {
	switch {
	case want == nil:
		change, failed := n.removeConfig()
		return change, errors.Join(err, failed)
	case err != nil || n.hasConfig(want):
		return "", err
	}
	_ = remove(n.yielded()) // if the directory is not writable, replace reports that
	if err := replace(n.config(), 0o600, bytes.NewReader(want)); err != nil {
		return "", errors.Join(fmt.Errorf("install the CNI configuration: %w", err), n.removeBrokenConfig())
	}
	return "wrote " + n.config(), nil
}

// removeBrokenConfig removes picot's CNI configuration if it would keep all pods from starting. An outdated name
// or version does no harm.
func (n Node) removeBrokenConfig() error {
	c, err := readChain(n.config())
	if err == nil && isWrapper(c.entry) {
		return nil
	}
	return remove(n.config())
}
