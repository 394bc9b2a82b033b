// SPDX-License-Identifier: Apache-2.0

package testnet

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// RequireRoot skips the test unless the process runs as root.
func RequireRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: makes network namespaces, devices and mounts")
	}
}

// SkipInCore skips the test in make test, which sets PICOT_CORE=1. needs names the server or large tool that
// the test uses. make test-rest runs all tests of a package that calls SkipInCore, or that depends on
// k8s/apitest or test/lab/ovn. Add any other support package that calls it to scripts/test.
func SkipInCore(t testing.TB, needs string) {
	t.Helper()
	if os.Getenv("PICOT_CORE") == "1" {
		t.Skipf("needs %s, which PICOT_CORE excludes: run make test-rest", needs)
	}
}

// RequireTool fails the test when a command is missing.
func RequireTool(t testing.TB, names ...string) {
	t.Helper()
	for _, n := range names {
		if _, err := exec.LookPath(n); err != nil {
			t.Fatalf("needs the command %q, not found in PATH: run scripts/install-deps test test-rest", n)
		}
	}
}

// RequireKernelSRv6 skips the test on a kernel built without SRv6 (CONFIG_IPV6_SEG6_LWTUNNEL).
func RequireKernelSRv6(t testing.TB) {
	t.Helper()
	n := New(t, "seg6")
	out, err := n.Try("ip", "-6", "route", "add", "2001:db8::/128", "encap", "seg6local", "action", "End", "dev", "lo")
	if err != nil && strings.Contains(out, "encapsulation type not supported") {
		t.Skip("this kernel is built without SRv6 (CONFIG_IPV6_SEG6_LWTUNNEL)")
	}
	if err != nil {
		t.Fatalf("try the kernel's SRv6: %v", err)
	}
}

// RequireDeviceType skips the test if the kernel cannot create devices of one of the types, such as "bond".
func RequireDeviceType(t testing.TB, kinds ...string) {
	t.Helper()
	for _, kind := range kinds {
		if out, _ := New(t, kind).Try("ip", "link", "add", "try", "type", kind); strings.Contains(out, "Unknown device type") {
			t.Skipf("this kernel has no devices of type %s", kind)
		}
	}
}

// Patience is the minimum time that tests wait for a condition. A busy machine can take a hundred times as
// long as an idle one, and only a failing test waits the whole time.
const Patience = 4 * time.Minute

// Eventually calls the function check until it returns nil. After a timeout, it fails the test with the last
// error. The timeout is the given duration, but at least [Patience].
func Eventually(t testing.TB, within time.Duration, what string, check func() error) {
	t.Helper()
	within = max(within, Patience)
	began := time.Now()
	pause := 100 * time.Microsecond
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Since(began) > within {
			t.Fatalf("%s: not within %v: %v", what, within, err)
		}
		time.Sleep(pause)
		// Many checks start a program or ask a server, so a long wait polls less often.
		pause = min(pause*3/2, max(50*time.Millisecond, time.Since(began)/20), 250*time.Millisecond)
	}
}

// Within returns a context for one step of a test that takes at most d on an idle machine. The context ends
// after d or [Patience], whichever is longer, or at the end of the test.
func Within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), max(d, Patience))
	t.Cleanup(cancel)
	return ctx
}

// Until polls ok until it returns true, and fails the test after the same timeout as [Eventually].
func Until(t testing.TB, what string, ok func() bool) {
	t.Helper()
	Eventually(t, time.Minute, what, func() error {
		if ok() {
			return nil
		}
		return errors.New("it did not happen")
	})
}

// Must fails the test at once if one of the errors is not nil.
func Must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// WriteProgram writes a file that the test will execute. It blocks the start of other processes while it
// writes: a new process would inherit the open file for a moment, and executing the file would then fail with
// ETXTBSY (go.dev/issue/22315).
func WriteProgram(t testing.TB, path string, content []byte) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	Must(t, os.WriteFile(path, content, 0o755))
}
