// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A cluster has no ConfigMap until its operator needs a setting, so a missing one means the defaults. But if the
// node's last working settings came from a ConfigMap, somebody has deleted it, and the defaults may be wrong.

// defaultsHeader is the first line of saved settings that did not come from a ConfigMap.
const defaultsHeader = "# The cluster had no ConfigMap.\n"

var errConfigMapDeleted = errors.New("--config: the ConfigMap picot was deleted or emptied: restore its key agent.yaml, which may be empty")

// NoConfigMap reports whether the directory of the configuration file is the volume of a ConfigMap that does not
// exist or has no keys. Such a volume contains only the kubelet's hidden files.
func NoConfigMap(file string) bool {
	entries, err := os.ReadDir(filepath.Dir(file))
	return err == nil && !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !strings.HasPrefix(e.Name(), "..") })
}

// readConfig is like read for the configuration file, but accepts a cluster that has never had the ConfigMap.
func (s *Settings) readConfig() error {
	if !s.InCluster || !NoConfigMap(s.File) {
		return s.read(s.File)
	}
	if last, err := os.ReadFile(s.nodeFile); err == nil && !bytes.HasPrefix(last, []byte(defaultsHeader)) {
		return errConfigMapDeleted
	}
	s.defaults = true
	return s.read("")
}
