// SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// asksAboutFunctions matches the names in the netlink library, and in the CNI libraries that wrap it, that send a
// request with RTEXT_FILTER_VF. The functions for neighbours do that for each entry of an IPv6 tunnel.
var asksAboutFunctions = regexp.MustCompile(
	`^(LinkBy(Name|Index|Alias)|Link(List|Add|Modify)|Neigh(List|ProxyList|Subscribe|Deserialize)\w*|RTEXT_FILTER_VF)$`)

// functionRequests returns the expressions that make the netlink library ask about SR-IOV virtual functions.
func functionRequests(tree ast.Node) (found []string) {
	ast.Inspect(tree, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.SelectorExpr:
			if asksAboutFunctions.MatchString(n.Sel.Name) && types.ExprString(n.X) != "netdev" {
				found = append(found, types.ExprString(n))
			}
		case *ast.CompositeLit:
			// The library looks up a device that has no index, and the devices that a route query names.
			switch kind := types.ExprString(n.Type); {
			case kind == "netlink.LinkAttrs" && !setsField(n, "Index"),
				kind == "netlink.Device" && !setsField(n, "Index", "LinkAttrs"),
				kind == "netlink.RouteGetOptions" && setsField(n, "Iif", "Oif", "VrfName"):
				found = append(found, kind)
			}
		case *ast.CallExpr:
			if name := types.ExprString(n.Fun); name == "netlink.NewLinkAttrs" {
				found = append(found, name)
			}
		}
		return true
	})
	return found
}

func setsField(literal *ast.CompositeLit, names ...string) bool {
	return slices.ContainsFunc(literal.Elts, func(e ast.Expr) bool {
		field, ok := e.(*ast.KeyValueExpr)
		return ok && slices.Contains(names, types.ExprString(field.Key))
	})
}

// Such a request blocks all network configuration of a node while the driver reads each function.
func TestOnlyDoctorAsksAboutVirtualFunctions(t *testing.T) {
	const plugins = "github.com/containernetworking/plugins/pkg/"
	for _, f := range goFiles(t) {
		dir := filepath.Dir(f.path)
		if f.test() || support(module+"/"+dir) || under(dir, []string{"test", "bench"}) || f.path == "diag/doctor/sriov.go" {
			continue
		}
		for _, request := range functionRequests(f.ast) {
			t.Errorf("%s uses %s, which leads to a request with RTEXT_FILTER_VF: use internal/netdev", f.path, request)
		}
		for _, library := range []string{"ip", "ipam", "link"} {
			if f.imports(plugins + library) {
				t.Errorf("%s imports %s, which looks up devices with RTEXT_FILTER_VF: use internal/netdev", f.path, plugins+library)
			}
		}
	}
}

func TestVirtualFunctionRuleCanFail(t *testing.T) {
	for source, want := range map[string]int{
		`netlink.LinkByName("a")`:           1,
		`k.handle.LinkList()`:               1,
		`netlink.LinkAttrs{Name: "a"}`:      1,
		`netlink.RouteGetOptions{Oif: "a"}`: 1,
		`netlink.LinkAttrs{Index: 1}`:       0,
		`netdev.LinkByName("a")`:            0,
	} {
		tree, err := parser.ParseExprFrom(token.NewFileSet(), "", source, 0)
		testkit.Must(t, err)
		if got := functionRequests(tree); len(got) != want {
			t.Errorf("%s: got %q, want %d requests", source, got, want)
		}
	}
}
