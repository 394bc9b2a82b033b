// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
)

// Manifests returns the directory from which all agents of the lab read their manifests.
func (l *Lab) Manifests() string { return filepath.Join(l.dir, "manifests") }

// WriteManifest writes the file NAME.yaml atomically, so that no agent reads half of it. In a lab with an API
// server it creates the object instead, or updates the object's spec.
func (l *Lab) WriteManifest(name, yaml string) error {
	if l.api != nil {
		return l.api.Write(l.life, name, yaml)
	}
	path := filepath.Join(l.Manifests(), name+".yaml")
	if err := atomicfile.Write(path, []byte(yaml), atomicfile.Options{Mode: 0o644}); err != nil {
		return fmt.Errorf("manifest %s: %w", name, err)
	}
	return nil
}

// RemoveManifest removes the file NAME.yaml, or the object in the API server, if it exists.
func (l *Lab) RemoveManifest(name string) error {
	if l.api != nil {
		return l.api.Remove(l.life, name)
	}
	err := os.Remove(filepath.Join(l.Manifests(), name+".yaml"))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// AddNetwork writes a Network as the manifest network-NAME. extra holds further fields of the spec as lines
// of YAML, such as "mtu: 9000". Without such a line, the Network has [Lab.MTU].
func (l *Lab) AddNetwork(name string, id int, prefixes []string, extra string) error {
	if l.MTU() != model.DefaultMTU && !strings.Contains(extra, "mtu:") {
		extra = fmt.Sprintf("mtu: %d\n%s", l.MTU(), extra)
	}
	if l.AFPacket() && !strings.Contains(extra, "portDriver:") {
		extra = "portDriver: AFPacket\n" + extra
	}
	return l.WriteManifest("network-"+name, object("Network", name, "", append([]string{
		"namespaceSelector: {}", fmt.Sprintf("id: %d", id), "prefixes: " + flow(prefixes)}, lines(extra)...)))
}

// PortDriver returns the line of a Network's spec that asks for a driver, given its name in a port's status.
func PortDriver(driver string) string {
	if driver == status.DriverPacket {
		return "portDriver: AFPacket"
	}
	return "portDriver: Auto"
}

// object returns the YAML manifest of one picot object.
func object(kind, name, namespace string, spec []string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "apiVersion: picot.dev/v1alpha1\nkind: %s\nmetadata:\n  name: %s\n", kind, name)
	if namespace != "" {
		fmt.Fprintf(&b, "  namespace: %s\n", namespace)
	}
	b.WriteString("spec:\n")
	for _, l := range spec {
		fmt.Fprintf(&b, "  %s\n", l)
	}
	return b.String()
}

func lines(yaml string) []string {
	yaml = strings.Trim(yaml, "\n")
	if yaml == "" {
		return nil
	}
	return strings.Split(yaml, "\n")
}

// flow formats a list as a YAML flow sequence, such as ["a", "b"].
func flow[T string | netip.Addr](list []T) string {
	quoted := make([]string, len(list))
	for i, s := range list {
		quoted[i] = fmt.Sprintf("%q", s)
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
