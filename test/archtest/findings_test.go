// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// declaredCodes returns the names of the constants in internal/finding/codes_*.go.
func declaredCodes(files []file) (codes []string) {
	for _, f := range files {
		if strings.HasPrefix(f.path, "internal/finding/codes_") {
			for _, m := range regexp.MustCompile(`(\w+) +Code = `).FindAllSubmatch(f.src, -1) {
				codes = append(codes, string(m[1]))
			}
		}
	}
	return codes
}

// makes calls the function "found" for each identifier of package finding that the syntax tree uses. It skips uses that
// only select existing findings: comparisons, switch cases, calls of WithCode and lists of codes. Set "inside" if the
// tree belongs to package finding itself.
func makes(node ast.Node, inside bool, found func(name string)) {
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			return n.Op != token.EQL && n.Op != token.NEQ
		case *ast.CaseClause:
			makes(&ast.BlockStmt{List: n.Body}, inside, found)
			return false
		case *ast.CallExpr:
			return !strings.HasSuffix(types.ExprString(n.Fun), ".WithCode")
		case *ast.CompositeLit:
			return n.Type == nil || !slices.Contains([]string{"[]finding.Code", "[]Code"}, types.ExprString(n.Type))
		case *ast.SelectorExpr:
			if types.ExprString(n.X) == "finding" {
				found(n.Sel.Name)
			}
		case *ast.Ident:
			if inside {
				found(n.Name)
			}
		}
		return true
	})
}

// The findings with one code are all created in the same package. Two packages would soon give different remedies for
// one fault.
func TestEachCodeIsMadeInOnePackage(t *testing.T) {
	files, makers := goFiles(t), map[string][]string{}
	literal := regexp.MustCompile(`\bCode: +"|finding\.Code\(`)
	for _, f := range files {
		dir := filepath.Dir(f.path)
		if f.test() || strings.HasPrefix(f.path, "internal/finding/codes_") {
			continue
		}
		if f.imports("picot.dev/picot/internal/finding") && literal.Match(f.src) {
			t.Errorf("%s makes a code from a string: declare it in internal/finding", f.path)
		}
		makes(f.ast, dir == "internal/finding", func(name string) {
			if !slices.Contains(makers[name], dir) {
				makers[name] = append(makers[name], dir)
			}
		})
	}
	for _, code := range declaredCodes(files) {
		if len(makers[code]) != 1 {
			t.Errorf("%s is made in %q, want exactly one package", code, makers[code])
		}
	}
}

// Alerts refer only to finding codes that exist. An alert that used the old name of a renamed code would never fire.
func TestAlertsUseCodesThatExist(t *testing.T) {
	rules, err := os.ReadFile(filepath.Join(root(), "deploy/chart/monitoring/rules.yaml"))
	selectors := regexp.MustCompile(`code[=!~]+"(.*?)"`).FindAllSubmatch(rules, -1)
	if len(selectors) == 0 {
		t.Fatalf("no alert selects a code (%v)", err)
	}
	codes := declaredCodes(goFiles(t))
	for _, m := range selectors {
		for code := range strings.SplitSeq(string(m[1]), "|") {
			if !slices.Contains(codes, code) {
				t.Errorf("an alert selects the unknown code %s", code)
			}
		}
	}
}
