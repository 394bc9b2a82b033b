// SPDX-License-Identifier: Apache-2.0

package install

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"picot.dev/picot/internal/testkit"
)

// scene is a node with a primary plugin and a service mesh.
type scene struct {
	t       *testing.T
	node    Node
	primary primaryFile
	mesh    mesh

	installer *installer // nil while no pod of picot runs
	installed bool       // true from picot's first start until its removal
}

// primaryFile is the primary plugin's configuration. Calico, Cilium, flannel and k3s write theirs from a template
// at each start.
type primaryFile struct{ name, template string }

func newScene(t *testing.T, primary primaryFile, newMesh func(meshFiles) mesh) *scene {
	s := &scene{t: t, node: node(t, nil), primary: primary}
	s.mesh = newMesh(meshFiles{t: t, node: s.node, kind: "mesh"})
	write(t, filepath.Join(s.node.BinDir, "portmap"), "a plugin of the cluster")
	s.startPrimary("1500")
	return s
}

func (s *scene) startPrimary(mtu string) {
	write(s.t, filepath.Join(s.node.ConfDir, s.primary.name), strings.Replace(s.primary.template, "1500", mtu, 1))
}

type step struct {
	name    string
	ofPicot bool
	do      func(*scene)
}

// A reboot is the series "picot stops", "primary restarts" and "mesh restarts". An upgrade is "picot stops" and
// "picot starts". All other steps can come in between.
var steps = []step{
	{"picot starts", true, func(s *scene) {
		s.installer = s.node.installer(plugin(s.t), true, func(string) {})
		s.installed = true
	}},
	{"picot stops", true, func(s *scene) { s.installer = nil }},
	{"picot is removed", true, func(s *scene) {
		s.installer = nil
		s.installed = false
		testkit.Must(s.t, s.node.Uninstall(s.t.Context(), func(string) {}))
	}},
	{"mesh restarts", false, func(s *scene) {
		s.mesh.stop()
		s.mesh.start("old")
	}},
	{"mesh is killed, and starts with a new setting", false, func(s *scene) { s.mesh.start("new") }},
	{"mesh is removed", false, func(s *scene) { s.mesh.stop() }},
	{"primary restarts", false, func(s *scene) { s.startPrimary("1500") }},
	{"primary restarts with a new setting", false, func(s *scene) { s.startPrimary("1400") }},
}

// take runs a step, and then lets the running installers react. picot must need no second write.
func (s *scene) take(next step) {
	next.do(s)
	if s.installer != nil {
		testkit.Must(s.t, s.installer.repair(s.t.Context()))
	}
	s.mesh.notice()
	if s.installer != nil {
		testkit.Must(s.t, s.installer.repair(s.t.Context()))
		s.installer.log = func(change string) { s.t.Errorf("picot keeps writing: %s", change) }
		s.mesh.notice()
		testkit.Must(s.t, s.installer.repair(s.t.Context()))
		s.installer.log = func(string) {}
	}
}

// effective returns the plugins that a new pod gets, except picot, and whether it gets picot.
func (s *scene) effective() (plugins []any, picot bool) {
	entries, err := os.ReadDir(s.node.ConfDir)
	testkit.Must(s.t, err)
	first := entries[slices.IndexFunc(entries, isConfiguration)]
	fields := readJSON(s.t, filepath.Join(s.node.ConfDir, first.Name()))
	if fields["wrapsPrimary"] == true {
		path, err := Primary(s.node.BinDir)
		testkit.Must(s.t, err, s.node.checkBinary())
		fields = readJSON(s.t, path)
		picot = true
	}
	all, isList := fields["plugins"].([]any)
	if !isList {
		all = []any{fields}
	}
	for _, p := range all {
		kind := p.(map[string]any)["type"].(string)
		if !exists(filepath.Join(s.node.BinDir, kind)) {
			s.t.Errorf("no pod can start, because %s has no binary", kind)
		}
		if kind == Binary {
			picot = true
		} else {
			plugins = append(plugins, p)
		}
	}
	return plugins, picot
}

// files returns the content of the node's CNI files by name. It includes picot's files only if all is true.
func (s *scene) files(all bool) map[string]string {
	files := map[string]string{}
	for _, dir := range []string{s.node.BinDir, s.node.ConfDir} {
		entries, err := os.ReadDir(dir)
		testkit.Must(s.t, err)
		for _, e := range entries {
			if all || !strings.Contains(e.Name(), "picot") {
				text, _ := os.ReadFile(filepath.Join(dir, e.Name())) // picot's link is a directory
				files[e.Name()] = string(text)
			}
		}
	}
	return files
}

// compare takes the steps on one node, and those of the other programs on a node without picot. It returns the
// state of the first node.
func compare(t *testing.T, order []step, primary primaryFile, newMesh func(meshFiles) mesh) (state string) {
	got := newScene(t, primary, newMesh)
	model := newScene(t, primary, newMesh)
	var names []string
	for _, next := range order {
		names = append(names, next.name)
		got.take(next)
		if !next.ofPicot {
			model.take(next)
		}
	}
	plugins, picot := got.effective()
	want, _ := model.effective()
	if !reflect.DeepEqual(plugins, want) || picot != got.installed {
		t.Errorf("a pod gets %v and picot: %v, want %v and picot: %v", plugins, picot, want, got.installed)
	}
	// Because picot writes no file of another program, it cannot lose a race against one.
	if files := got.files(false); !reflect.DeepEqual(files, model.files(true)) {
		t.Errorf("the node has the files %v, want %v", files, model.files(true))
	}
	if t.Failed() {
		t.Fatalf("the steps were: %s", strings.Join(names, "; "))
	}
	return fmt.Sprint(got.files(true), got.mesh, got.installer != nil)
}

// The test tries each step in each state that any order of the steps can reach.
func TestOtherProgramsGetTheSameResultInEveryOrder(t *testing.T) {
	list := primaryFile{"10-primary.conflist", primaryList}
	single := primaryFile{"10-primary.conf", `{"cniVersion": "1.0.0", "name": "primary", "type": "bridge", "mtu": 1500}`}
	for name, c := range map[string]struct {
		primary primaryFile
		newMesh func(meshFiles) mesh
	}{
		"Istio":                       {list, newIstio},
		"Linkerd":                     {list, newLinkerd},
		"Linkerd and a single plugin": {single, newLinkerd},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "Istio" {
				testkit.SkipInCore(t, "thousands of files")
			}
			t.Parallel() // most of the time passes in fsync
			synctest.Test(t, func(t *testing.T) {
				seen := map[string]bool{}
				for queue := [][]step{nil}; len(queue) > 0; queue = queue[1:] {
					for _, next := range steps {
						order := append(slices.Clone(queue[0]), next)
						state := compare(t, order, c.primary, c.newMesh)
						if !seen[state] {
							seen[state] = true
							queue = append(queue, order)
						}
					}
				}
				t.Logf("%d states", len(seen))
			})
		})
	}
}
