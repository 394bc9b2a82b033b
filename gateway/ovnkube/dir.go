// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"picot.dev/picot/gateway/static"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
)

// dirInterval is how often WatchDir reads the directory.
const dirInterval = time.Second

// WatchDir reads the Nodes and UplinkStates in the YAML and JSON files of dir until ctx ends, and calls
// report after each read. It skips objects of other kinds, so the agent's manifests may be in the same
// directory. While a file has an error, the objects that were read from it earlier are kept.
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
	dir   string
	files map[string]manifest // the objects of each manifest file, by path; nil until the directory has been listed once
}

// manifest holds the objects of one file by their names.
type manifest struct {
	text     []byte
	nodes    map[string]static.Node
	uplinks  map[string]static.Uplink
	problems []string
}

func (r *dirReader) read() (u Update) {
	dir := finding.File(r.dir)
	remedy := "correct the OVN gateway's manifests"
	if entries, err := os.ReadDir(r.dir); err == nil {
		r.readFiles(entries)
	} else if r.files == nil {
		return Update{Findings: finding.List{unreadable(dir, finding.Unready, err.Error(), remedy)}}
	} else {
		u.Findings = append(u.Findings, unreadable(dir, finding.Problem, err.Error(), remedy))
	}
	nodes := map[string]static.Node{}
	uplinks := map[string]static.Uplink{}
	for _, m := range sortedValues(r.files) {
		maps.Copy(nodes, m.nodes)
		maps.Copy(uplinks, m.uplinks)
		for _, cause := range m.problems {
			u.Findings = append(u.Findings, unreadable(dir, finding.Problem, cause, remedy))
		}
	}
	u.Synced = true
	u.Nodes = sortedValues(nodes)
	u.Uplinks = sortedValues(uplinks)
	return u
}

func (r *dirReader) readFiles(entries []os.DirEntry) {
	files := map[string]manifest{}
	for _, e := range entries {
		if e.IsDir() || e.Name()[0] == '.' || !slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(e.Name())) {
			continue
		}
		path := filepath.Join(r.dir, e.Name())
		m := r.files[path]
		if text, err := os.ReadFile(path); err != nil {
			m.text = nil
			m.problems = []string{err.Error()}
		} else if m.text == nil || !bytes.Equal(text, m.text) {
			m = parseManifest(path, text, m)
		}
		files[path] = m
	}
	r.files = files
}

// parseManifest parses the text of a manifest file. If the text has an error, objects that are missing from
// the result are copied from the file's previous version. This way a typo does not remove any object.
func parseManifest(path string, text []byte, previous manifest) manifest {
	m := manifest{text: text, nodes: map[string]static.Node{}, uplinks: map[string]static.Uplink{}}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			m.problems = append(m.problems, fmt.Sprintf("%s: %v", path, err))
			break
		}
		for _, object := range document.Content {
			m.add(path, object)
		}
	}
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

// add stores one object, or each item of a List.
func (m *manifest) add(path string, object *yaml.Node) {
	var head struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Metadata   struct{ Name string }
		Items      []yaml.Node
	}
	err := object.Decode(&head)
	switch name := head.Metadata.Name; {
	case err != nil:
	case strings.HasSuffix(head.Kind, "List"):
		for i := range head.Items {
			m.add(path, &head.Items[i])
		}
	case head.Kind == "Node" && head.APIVersion != "v1":
		err = fmt.Errorf("apiVersion: %q is not supported: write v1", head.APIVersion)
	case head.Kind == "Node":
		err = parseInto(m.nodes, name, object, parseCheckedNode)
	case head.Kind == "UplinkState" && !strings.HasPrefix(head.APIVersion, ovnGroup+"/"):
		err = fmt.Errorf("apiVersion: %q is not supported: write %s/VERSION", head.APIVersion, ovnGroup)
	case head.Kind == "UplinkState":
		err = parseInto(m.uplinks, name, object, ParseUplink)
	}
	if err != nil {
		m.problems = append(m.problems, fmt.Sprintf("%s:%d: %s %s: %v", path, object.Line, head.Kind, head.Metadata.Name, err))
	}
}

// parseInto converts a YAML object to JSON, parses the JSON, and stores a valid result in objects.
func parseInto[T any](objects map[string]T, name string, object *yaml.Node, parse func([]byte) (T, error)) error {
	var fields any
	if err := object.Decode(&fields); err != nil {
		return err
	}
	raw, err := json.Marshal(fields)
	if err != nil {
		return err
	}
	v, err := parse(raw)
	if err == nil {
		objects[name] = v
	}
	return err
}
