// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/cli"
)

func TestVersionNamesWhatTheBinaryIs(t *testing.T) {
	run := func(args ...string) string {
		t.Helper()
		c := root()
		var out bytes.Buffer
		c.SetOut(&out)
		c.SetArgs(args)
		if err := c.Execute(); err != nil {
			t.Fatalf("picot %s: %v", strings.Join(args, " "), err)
		}
		return out.String()
	}
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		t.Fatal(err)
	}
	kernel := unix.ByteSliceToString(u.Release[:])
	for _, args := range [][]string{{"version"}, {"--version"}} {
		for _, want := range []string{"picot ", runtime.Version(), runtime.GOARCH, kernel} {
			if got := run(args...); !strings.Contains(got, want) {
				t.Errorf("picot %v prints %q, want %q in it", args, got, want)
			}
		}
	}
	var v cli.Version
	if err := json.Unmarshal([]byte(run("version", "-o", "json")), &v); err != nil {
		t.Fatal(err)
	}
	if v.Kernel != kernel || v.Go != runtime.Version() || v.Version == "" {
		t.Errorf("picot version -o json has missing or wrong fields: %+v", v)
	}
	c := root()
	c.SetArgs([]string{"version", "-o", "xml"})
	if err := c.Execute(); err == nil || !strings.Contains(err.Error(), `"xml"`) {
		t.Errorf("picot version -o xml: %v, want an error that names xml", err)
	}
}

func TestVersionLineByBuild(t *testing.T) {
	for _, c := range []struct {
		name string
		v    cli.Version
		want string
	}{
		{"release", cli.Version{Version: "v1.2.3", Commit: "abc", Go: "go1", Arch: "linux/arm64", Kernel: "6.18"}, "v1.2.3 commit abc go1 linux/arm64 kernel 6.18"},
		{"changed work tree", cli.Version{Version: "(devel)", Commit: "abc", Dirty: true, Go: "go1", Arch: "linux/amd64", Kernel: "6.18"}, "(devel) commit abc+dirty go1 linux/amd64 kernel 6.18"},
		{"built without git", cli.Version{Version: "(devel)", Go: "go1", Arch: "linux/amd64", Kernel: "6.18"}, "(devel) go1 linux/amd64 kernel 6.18"},
	} {
		if got := c.v.String(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
