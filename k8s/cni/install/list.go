// SPDX-License-Identifier: Apache-2.0

package install

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/containernetworking/cni/libcni"
	strictjson "sigs.k8s.io/json"

	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/netconf"
)

// ReadList reads a CNI configuration as container runtimes do: only the extension tells a list from one plugin.
func ReadList(path string) (*libcni.NetworkConfigList, error) {
	text, err := netconf.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if filepath.Ext(path) == ".conflist" {
		list, err := libcni.NetworkConfFromBytes(text)
		if err == nil && !list.LoadOnlyInlinedPlugins {
			err = checkPluginFiles(filepath.Join(filepath.Dir(path), list.Name))
		}
		if err == nil {
			list, err = libcni.NetworkConfFromFile(path)
		}
		if err != nil {
			return nil, err
		}
		// libcni has chosen the latest of cniVersions. An older runtime ignores that field, so the node's plugins may
		// know only cniVersion.
		var file struct {
			Version string `json:"cniVersion"`
		}
		err = strictjson.UnmarshalCaseSensitivePreserveInts(list.Bytes, &file)
		if slices.Contains(cniapi.Versions(), file.Version) {
			list.CNIVersion = file.Version
		}
		return list, err
	}
	one, err := libcni.NetworkPluginConfFromBytes(text)
	if err != nil {
		return nil, err
	}
	return &libcni.NetworkConfigList{Name: one.Network.Name, CNIVersion: one.Network.CNIVersion, Plugins: []*libcni.PluginConfig{one}}, nil
}

// checkPluginFiles checks the files in a directory that libcni appends to a list, because libcni has no limits.
func checkPluginFiles(dir string) error {
	paths, _ := libcni.ConfFiles(dir, []string{".conf"}) // libcni reports the error
	for _, path := range paths {
		if _, err := netconf.ReadFile(path); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}
