// SPDX-License-Identifier: Apache-2.0

package savedtest

import (
	"cmp"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

// savedConstants has, for each package, patterns for the names or types of the constants whose values another
// build finds in a file, in a message, in the kernel or in the API.
var savedConstants = map[string]string{
	"agent/kernel/device":     "closedPrefix closedMAC",
	"agent/kernel/portguard":  "tablePrefix",
	"agent/lifecycle/upgrade": "takeoverFormat page.* maxFDsPerMessage",
	"agent/node/nexthop":      "verdict ticket",
	"arpnd":                   "Class",
	"fastpath":                "SocketState",
	"fastpath/conntrack":      "entry",
	"fastpath/pool":           "place",
	"fastpath/snoop":          "Flags",
	"fastpath/udp":            "count.*",
	"gateway":                 "wakePort",
	"gateway/openflow":        "Cookie.*",
	"internal/control":        "DefaultRunDir lockSocket",
	"internal/model":          "Router Choice PortSecurity Roles Operator Transport externalNamespace",
	"internal/packet":         "tagPresent tagService tagVID",
	"k8s/api/wellknown":       ".*",
	"k8s/cni/api":             "Path.* Label ReservedFor.*",
	"k8s/cni/install":         "Config confLink formerConfLink PodReport",
	"k8s/cni/netconf":         "Type",
	"k8s/cni/plugin":          "launcherMetric networkMetric rulePriority firstTable routeProtocol restoredProtocol placeholderProtocol demotion entryMetric defaultRulePriority",
	"k8s/cni/replies":         "tableName",
	"k8s/controller":          "evictionsName retiredAnnotation",
	"k8s/controller/active":   "LeaseName findingsAnnotation",
	"k8s/controller/nat":      "TemplateName TemplateLabel builtForAnnotation addressesName",
	"k8s/destinations":        ".*File",
	"k8s/lease":               ".*Annotation",
	"k8s/router":              "egressTable tableName",
	"xsk":                     "ZeroCopy",
	"xsk/xdp":                 "Mode Kind pin.* prefix mapXSKs mapCounters picotProg.*",
}

// recordedIn names the former package of constants that have moved, so that their recording stays as it is.
var recordedIn = map[string]string{"fastpath/pool": "fastpath"}

// recordedAs does the same for a constant that also has a new name.
var recordedAs = map[string]string{"k8s/cni/netconf.Type": "k8s/cni/install.Binary"}

// The test reads the source, so that it also sees a constant that is new or not exported.
func TestSavedConstants(t *testing.T) {
	values := map[string]string{}
	for dir, patterns := range savedConstants {
		scope := declarations(t, dir)
		for pattern := range strings.FieldsSeq(patterns) {
			matches := regexp.MustCompile("^" + pattern + "$").MatchString
			before := len(values)
			for _, name := range scope.Names() {
				c, ok := scope.Lookup(name).(*types.Const)
				if !ok || (!matches(name) && !matches(strings.TrimPrefix(c.Type().String(), dir+"."))) {
					continue
				}
				if c.Val().Kind() == constant.Unknown {
					t.Errorf("%s.%s takes its value from another package: list that package's constant instead", dir, name)
				}
				key := cmp.Or(recordedAs[dir+"."+name], cmp.Or(recordedIn[dir], dir)+"."+name)
				values[key] = strings.Trim(c.Val().ExactString(), `"`)
			}
			if len(values) == before {
				t.Errorf("%s has no constant for %s", dir, pattern)
			}
		}
	}
	Want(t, "constants", values)
}

func declarations(t *testing.T, dir string) *types.Scope {
	paths, err := filepath.Glob(filepath.Join(testkit.Root(), dir, "*.go"))
	testkit.Must(t, err)
	positions := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		if !strings.HasSuffix(path, "_test.go") {
			file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
			testkit.Must(t, err)
			files = append(files, file)
		}
	}
	config := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	checked, _ := config.Check(dir, positions, files, nil) // all imports fail, but these constants need none
	return checked.Scope()
}
