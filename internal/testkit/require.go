// SPDX-License-Identifier: Apache-2.0

package testkit

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// RequireRoot skips the test unless the process may create network namespaces, devices and mounts, and has the
// programs that every lab uses. make test runs a test program with sudo only if that program calls this function
// (scripts/test-with-sudo).
func RequireRoot(t testing.TB) {
	t.Helper()
	// /proc/self shows the main thread, which an earlier test may have left with fewer rights.
	status, _ := os.ReadFile("/proc/thread-self/status") // without this file the process is not privileged
	uidMap, _ := os.ReadFile("/proc/self/uid_map")
	if os.Geteuid() != 0 || !privileged(string(status), string(uidMap)) {
		t.Skip("needs root, for network namespaces, devices and mounts: run make test, and make test-rest as root")
	}
	RequireTool(t, "ip", "nsenter", "sysctl", "ethtool", "ping", "nft")
}

// privileged reports whether a process with these files of /proc administers the machine. Root in a usual container
// does not: it lacks the capabilities, or has them only in a user namespace, where it cannot load an XDP program.
func privileged(status, uidMap string) bool {
	const netAdmin, sysAdmin = 1 << 12, 1 << 21 // capabilities(7)
	_, rest, _ := strings.Cut(status, "CapEff:")
	var effective uint64
	if _, err := fmt.Sscanf(rest, "%x", &effective); err != nil {
		return false
	}
	inUserNamespace := uidMap != "" && !strings.Contains(uidMap, " 4294967295")
	return effective&netAdmin != 0 && effective&sysAdmin != 0 && !inUserNamespace
}

// RequireTime is for packages whose tests together can take longer than go test's default timeout. It skips the
// test unless the user has selected tests, or has set a timeout.
func RequireTime(t testing.TB) {
	t.Helper()
	selected := flag.Lookup("test.run").Value.String() != ""
	defaultTimeout := flag.Lookup("test.timeout").Value.String() == "10m0s"
	if defaultTimeout && !selected {
		t.Skip("this package needs more than go test's ten minutes: run make test test-rest, or pass -run or -timeout")
	}
}

// SkipInCore skips the test in make test, which sets PICOT_CORE=1. needs names the server or large tool that
// the test uses, or what makes it slow. make test-rest runs all tests of a package that calls SkipInCore, or that
// depends on k8s/apitest or test/lab/ovn. Add any other support package that calls it to scripts/test.
func SkipInCore(t testing.TB, needs string) {
	t.Helper()
	if inCore() {
		t.Skipf("needs %s, which PICOT_CORE excludes: run make test-rest", needs)
	}
}

// RequireTool skips the test if a program is missing.
func RequireTool(t testing.TB, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("needs the program %s: make test installs it, or else make test-rest as root", name)
		}
	}
}
