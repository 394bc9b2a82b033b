// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"picot.dev/picot/gateway/static"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/internal/yamlfile"
)

// maxProblems is the number of errors that are reported for one file.
const maxProblems = 100

// dirInterval is how often WatchDir reads the directory.
const dirInterval = time.Second

// WatchDir reads the Nodes and UplinkStates in the YAML and JSON files of dir until ctx ends, and calls
// report after each read. It skips objects of other kinds, so the agent's manifests may be in the same
// directory. While a file has an error, the objects that were read from it earlier are kept. The first
// synced Update waits until each file has been parsed, because any file may hold such objects.
func WatchDir(ctx context.Context, dir string, report func(Update)) {
	r := dirReader{dir: dir}
	for {
		report(r.read())
		if !retry.Sleep(ctx, dirInterval) {
			return
		}
	}
}

// dirReader remembers the last valid objects of each file of a directory.
type dirReader struct {
	dir    string
	source yamlfile.Dir
	files  map[string]manifest // the objects of each manifest file, by path; nil until the directory has been listed once
	synced bool
}

// manifest holds the objects of one file by their names.
type manifest struct {
	nodes    map[string]static.Node
	uplinks  map[string]static.Uplink
	problems []string
	readErr  error // why the file could not be read the last time
	known    bool  // true once a read has left no Node or UplinkState of the file unread
}

func (r *dirReader) read() (u Update) {
	dir := finding.File(r.dir)
	remedy := "correct the OVN gateway's manifests"
	if paths, err := r.source.List(r.dir); err == nil {
		r.readFiles(paths)
	} else if r.files == nil {
		return Update{Findings: finding.List{unreadable(dir, finding.Unready, err.Error(), remedy)}}
	} else {
		u.Findings = append(u.Findings, unreadable(dir, finding.Problem, err.Error(), remedy))
	}
	nodes := map[string]static.Node{}
	uplinks := map[string]static.Uplink{}
	u.Synced = true
	for _, m := range sortedValues(r.files) {
		maps.Copy(nodes, m.nodes)
		maps.Copy(uplinks, m.uplinks)
		if m.readErr != nil {
			m.problems = []string{m.readErr.Error()}
		}
		severity := finding.Problem
		if !r.synced && !m.known {
			severity, u.Synced = finding.Unready, false
		}
		for _, cause := range m.problems {
			u.Findings = append(u.Findings, unreadable(dir, severity, cause, remedy))
		}
	}
	r.synced = u.Synced
	u.Nodes = sortedValues(nodes)
	u.Uplinks = sortedValues(uplinks)
	return u
}

func (r *dirReader) readFiles(paths []string) {
	files := map[string]manifest{}
	for _, path := range paths {
		m := r.files[path]
		file, err := r.source.Read(path)
		if file.Objects != nil {
			m = parseManifest(path, file, m)
		}
		m.readErr = err
		files[path] = m
	}
	r.files = files
}

// parseManifest parses the objects of a manifest file. If the file has an error, objects that are missing from
// the result are copied from the file's previous version. This way a typo does not remove any object.
func parseManifest(path string, file yamlfile.File, previous manifest) manifest {
	m := manifest{nodes: map[string]static.Node{}, uplinks: map[string]static.Uplink{}, known: true}
	report := func(format string, args ...any) {
		if len(m.problems) < maxProblems {
			m.problems = append(m.problems, fmt.Sprintf(format, args...))
		}
	}
	for o := range file.Objects {
		switch {
		case o.Err != nil && o.Err.TooLarge:
			previous.problems = []string{fmt.Sprintf("%s: %v", path, o.Err)}
			return previous
		case o.Err != nil:
			report("%s: %v", path, o.Err)
			m.known = false
		default:
			if err := m.add(&o); err != nil {
				report("%s:%d: %s %s: %v", path, o.Outline.Line, o.Kind, o.Name, err)
			}
		}
	}
	m.known = m.known || previous.known
	if len(m.problems) > 0 {
		addMissing(m.nodes, previous.nodes)
		addMissing(m.uplinks, previous.uplinks)
	}
	return m
}

func addMissing[T any](to, from map[string]T) {
	for name, v := range from {
		if _, ok := to[name]; !ok {
			to[name] = v
		}
	}
}

// add stores a Node or UplinkState, and skips other kinds. An object with an invalid value counts as read, as it does
// in the API server, but one in the wrong letter case does not.
func (m *manifest) add(o *yamlfile.Object) error {
	switch {
	case o.Kind == "Node" && o.APIVersion != "v1":
		return fmt.Errorf("apiVersion: %q is not supported: write v1", o.APIVersion)
	case o.Kind == "Node":
		return parseInto(m, m.nodes, o, parseCheckedNode)
	case o.Kind == "UplinkState" && !strings.HasPrefix(o.APIVersion, ovnGroup+"/"):
		return fmt.Errorf("apiVersion: %q is not supported: write %s/VERSION", o.APIVersion, ovnGroup)
	case o.Kind == "UplinkState":
		return parseInto(m, m.uplinks, o, ParseUplink)
	}
	kind := strings.TrimSuffix(strings.ToLower(o.Kind), "list")
	if kind == "" || kind == "node" || kind == "uplinkstate" {
		m.known = false
		return fmt.Errorf("kind: %q is not supported: write Node, UplinkState, or a List with items", o.Kind)
	}
	return nil
}

// parseInto parses an object, and stores a valid result in objects, which belongs to m.
func parseInto[T any](m *manifest, objects map[string]T, o *yamlfile.Object, parse func([]byte) (T, error)) error {
	if err := checkCase(&o.Outline); err != nil {
		m.known = false
		return err
	}
	v, err := parse(o.JSON)
	if err == nil {
		objects[o.Name] = v
	}
	return err
}

// checkCase refuses a field that the gateway reads if it is written in another letter case, as an API server would.
func checkCase(o *yamlfile.Outline) error {
	fields := []string{"metadata", "name", "annotations", "spec", "uplinkName", "nodeName",
		"status", "addresses", "type", "address", "macAddress", "ipAddresses", "ovsBridge"}
	for _, part := range o.Parts {
		i := slices.IndexFunc(fields, func(f string) bool { return strings.EqualFold(f, part.Key) })
		if i >= 0 && fields[i] != part.Key {
			return fmt.Errorf("unknown field %q: write %s", part.Key, fields[i])
		}
		if (i >= 0 && part.Key != "annotations") || o.Key == "addresses" {
			if err := checkCase(&part); err != nil {
				return err
			}
		}
	}
	return nil
}
