// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// managerPackages returns the import paths of the managers. A manager is a package that owns one part of a node's
// state. The paths and their order come from the list in docs/design/architecture.md, so that the tests check the same rule
// that people read.
func managerPackages(t *testing.T) (order []string) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root(), "docs/design/architecture.md"))
	testkit.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Managers")
	_, section, _ = strings.Cut(section, "\nOrder:")
	section, _, _ = strings.Cut(section, "\n\n")
	for _, row := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(section, -1) {
		rel := "agent/node/" + row[1]
		if row[1] == "node" {
			rel = "agent/node"
		}
		if !slices.ContainsFunc(list(t), func(p pkg) bool { return p.rel() == rel }) {
			t.Fatalf("the list of managers in docs/design/architecture.md names %s, which does not exist", rel)
		}
		order = append(order, module+"/"+rel)
	}
	if len(order) == 0 {
		t.Fatal("docs/design/architecture.md has no list of managers")
	}
	return order
}

// managerViolations returns a message for each manager that the list lacks, and for each manager that depends on a
// manager later in the list.
func managerViolations(order []string, all []pkg) (bad []string) {
	wiring := all[slices.IndexFunc(all, func(p pkg) bool { return p.rel() == "agent/node" })]
	for _, p := range all {
		row := slices.Index(order, p.ImportPath)
		if row < 0 && slices.Contains(wiring.Imports, p.ImportPath) && slices.Contains(p.Imports, module+"/agent/node/manager") {
			bad = append(bad, p.rel()+" is a manager: add it to the list in docs/design/architecture.md")
		}
		for _, dep := range p.Deps {
			if row >= 0 && slices.Index(order, dep) > row {
				bad = append(bad, fmt.Sprintf("%s depends on %s, which is after it in the list in docs/design/architecture.md", p.rel(), dep))
			}
		}
	}
	return bad
}

func TestManagersImportOnlyThoseAboveThem(t *testing.T) {
	for _, bad := range managerViolations(managerPackages(t), list(t)) {
		t.Error(bad)
	}
}

func TestManagerOrderCanFail(t *testing.T) {
	reversed := managerPackages(t)
	slices.Reverse(reversed)
	incomplete := slices.DeleteFunc(managerPackages(t), func(path string) bool { return path == module+"/agent/node/ports" })
	for name, order := range map[string][]string{"in reverse order": reversed, "without ports": incomplete} {
		if len(managerViolations(order, list(t))) == 0 {
			t.Errorf("the check accepts the list of managers %s", name)
		}
	}
}

// No manager may change the state of another manager. The compiler already protects unexported fields. This test checks
// exported fields and variables. It also checks writes through pointers and maps that come from a method or an update.
// The test misses a write to a map that was first copied into a variable.
func TestNoManagerWritesTheFieldsOfAnother(t *testing.T) {
	c := newOwnership(t)
	for _, path := range append(ours("agent", "agent/lifecycle/upgrade"), c.managers...) {
		files := c.parse(path)
		if len(files) == 0 {
			t.Errorf("%s does not exist: correct the list in this test", path)
		}
		for _, bad := range c.violations(path, files) {
			t.Error(bad)
		}
	}
}

func TestFieldRuleCanFail(t *testing.T) {
	c := newOwnership(t)
	for code, allowed := range map[string]bool{
		`type Manager struct{ Dirty bool }`:                               false,
		`type Manager struct{ *tables.Tables }`:                           false,
		`var Shared int`:                                                  false,
		`func f(t *tables.Tables) { delete(t.State().Nodes, "n") }`:       false,
		`func f(t *tables.Tables) { s := t.State(); s.Nodes = nil }`:      false,
		`func f(t *tables.Tables) { t.Last().Ports[0].Down = true }`:      false,
		`func f(t *tables.Tables) { t.Path("n").NextHops[0].MTU = 0 }`:    false,
		`func f(u *manager.Update) { u.Refresh = true }`:                  false,
		`func f(t *tables.Tables) { p := t.Path("n"); p.NextHops = nil }`: true,
		`func f(inv *manager.Inventory) { inv.Ports = nil }`:              true,
	} {
		src := fmt.Sprintf("package ports; import (%q; %q); %s", module+"/agent/node/tables", module+"/agent/node/manager", code)
		f, err := parser.ParseFile(c.files, "example.go", src, 0)
		testkit.Must(t, err)
		if bad := c.violations(module+"/agent/node/ports", []*ast.File{f}); (len(bad) == 0) != allowed {
			t.Errorf("%s: %q, want allowed: %t", code, bad, allowed)
		}
	}
}

// ownership checks which packages write to which fields. It reads the types of this module from the source, so it
// compiles nothing.
type ownership struct {
	t        *testing.T
	managers []string
	files    *token.FileSet
	imported map[string]*types.Package
}

func newOwnership(t *testing.T) *ownership {
	return &ownership{t, managerPackages(t), token.NewFileSet(), map[string]*types.Package{}}
}

// parse returns the files of a package without its tests, or nil if the package belongs to another module.
func (c *ownership) parse(path string) (files []*ast.File) {
	for _, p := range list(c.t) {
		if p.ImportPath != path {
			continue
		}
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(c.files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			testkit.Must(c.t, err)
			files = append(files, f)
		}
	}
	return files
}

// check type-checks a package. It ignores type errors, because the types of other modules are missing.
func (c *ownership) check(path string, files []*ast.File, info *types.Info) *types.Package {
	config := types.Config{Importer: c, IgnoreFuncBodies: info == nil, Error: func(error) {}}
	p, _ := config.Check(path, c.files, files, info)
	return p
}

func (c *ownership) Import(path string) (*types.Package, error) {
	if !strings.HasPrefix(path, module+"/") {
		return nil, errors.ErrUnsupported
	}
	if c.imported[path] == nil {
		c.imported[path] = c.check(path, c.parse(path), nil)
	}
	return c.imported[path], nil
}

func (c *ownership) violations(path string, files []*ast.File) (bad []string) {
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	if p := c.check(path, files, info); slices.Contains(c.managers, path) {
		bad = exportedState(p.Scope())
	}
	for _, f := range files {
		for n := range ast.Preorder(f) {
			for _, target := range written(n) {
				if c.foreign(path, info, target, false) {
					bad = append(bad, fmt.Sprintf("%s writes to the state of another package: call a method of its owner", c.files.Position(n.Pos())))
				}
			}
		}
	}
	return bad
}

// exportedState returns a message for each exported variable, and for each exported field of the package's main type.
func exportedState(scope *types.Scope) (bad []string) {
	for _, name := range scope.Names() {
		o := scope.Lookup(name)
		if _, is := o.(*types.Var); is && o.Exported() && !strings.HasPrefix(name, "Err") {
			bad = append(bad, fmt.Sprintf("%s exports the variable %s", o.Pkg().Path(), name))
		}
		if s, is := o.Type().Underlying().(*types.Struct); is && slices.Contains([]string{"Manager", "Tables", "Node"}, name) {
			for field := range s.Fields() {
				if field.Exported() {
					bad = append(bad, fmt.Sprintf("%s exports the field %s: add a method instead", o.Type(), field.Name()))
				}
			}
		}
	}
	return bad
}

// written returns the expressions that a statement or call changes.
func written(n ast.Node) []ast.Expr {
	switch n := n.(type) {
	case *ast.AssignStmt:
		return n.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{n.X}
	case *ast.CallExpr:
		if slices.Contains([]string{"delete", "clear", "copy", "maps.Copy", "maps.DeleteFunc"}, types.ExprString(n.Fun)) {
			return []ast.Expr{&ast.IndexExpr{X: n.Args[0]}}
		}
	}
	return nil
}

// foreign reports whether a write to e changes a value that the package at path does not own. The argument "indirect"
// is true if the write goes through a pointer, map or slice. Such a write changes shared data, not just a copy of e.
func (c *ownership) foreign(path string, info *types.Info, e ast.Expr, indirect bool) bool {
	var outer ast.Expr
	switch e := ast.Unparen(e).(type) {
	case *ast.IndexExpr:
		return c.foreign(path, info, e.X, true)
	case *ast.StarExpr:
		outer = e.X
	case *ast.SelectorExpr:
		outer = e.X
	default:
		return false
	}
	of := info.TypeOf(outer)
	if p, is := of.(*types.Pointer); is {
		of, indirect = p.Elem(), true
	}
	if named, is := of.(*types.Named); is && indirect {
		if owner := c.owner(named); owner != "" && owner != path {
			return true
		}
	}
	return c.foreign(path, info, outer, indirect)
}

// owner returns the only package that may write to shared values of a type, or "" if any package may write to them.
func (c *ownership) owner(t *types.Named) string {
	switch strings.TrimPrefix(t.String(), module+"/") {
	case "internal/model.State", "internal/model.Binding", "fastpath/table.Snapshot":
		return module + "/agent/node/tables"
	case "agent/node/manager.Update":
		return module + "/agent/node"
	case "agent/node/manager.Inventory":
		return "" // every manager may add its own entries to the Inventory
	}
	if path := t.Obj().Pkg().Path(); slices.Contains(c.managers, path) {
		return path
	}
	return ""
}
