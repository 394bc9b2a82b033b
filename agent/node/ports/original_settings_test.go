// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device/devicetest"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

// The agent can save and find a device's original settings for every device name that the kernel allows.
func TestSettingsAreRecordedUnderAnyName(t *testing.T) {
	b, k := Originals{t.TempDir()}, devicetest.New()
	devices := []string{"%2ev1", ".v1", "..v", "a.b", "v1"}
	for i, name := range devices {
		k.AddDevice(i+1, name, 1)
		if _, err := b.save(k, name, i+1); err != nil {
			t.Fatal(err)
		}
	}
	names := b.Names()
	slices.Sort(names)
	slices.Sort(devices)
	if !slices.Equal(names, devices) {
		t.Errorf("recorded %q, want %q", names, devices)
	}
	for _, name := range devices {
		if err := b.Forget(name); err != nil {
			t.Error(err)
		}
	}
	if names := b.Names(); len(names) > 0 {
		t.Errorf("records remain after all were deleted: %q", names)
	}
}

// A new device that reuses the name of an earlier port must not get that port's saved settings.
func TestSettingsAreRestoredOnlyToTheirOwnDevice(t *testing.T) {
	boot, err := bootID()
	testkit.Must(t, err)
	for _, r := range []record{{Boot: boot, IfIndex: 1}, {Boot: boot, IfIndex: 2}, {Boot: "earlier", IfIndex: 1}} {
		b, k := Originals{t.TempDir()}, devicetest.New()
		k.AddDevice(1, "v1", 1)
		text, err := json.Marshal(r)
		testkit.Must(t, err, os.WriteFile(b.path("v1"), text, 0o600), b.Restore(k, "v1", 1))
		if changed, own := k.Tries("restore v1") > 0, r.Boot == boot && r.IfIndex == 1; changed != own || len(b.Names()) > 0 {
			t.Errorf("record %+v: the device was changed: %t; records left: %q", r, changed, b.Names())
		}
	}
}

// If the agent cannot read its record of a device's original settings, the agent must not overwrite that record with
// the device's current settings. This test changes a limit of the whole process, so the test must not run in parallel.
func TestSettingsAreNotRecordedAgainForLackOfFileDescriptors(t *testing.T) {
	b, k := Originals{t.TempDir()}, devicetest.New()
	k.AddDevice(1, "v1", 1)
	_, err := b.save(k, "v1", 1)
	var limit unix.Rlimit
	testkit.Must(t, err, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	testkit.Must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}))
	_, err = b.save(k, "v1", 1)
	testkit.Must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit))
	if reads := k.Tries("settings v1"); reads != 1 || !errors.Is(err, unix.EMFILE) {
		t.Errorf("the settings were read %d times, want 1; the error is %v", reads, err)
	}
}

func TestFailedRestoreOfSettingsIsRetried(t *testing.T) {
	n := newTestNode(t)
	n.OnUpdate(&manager.Update{Listed: true})
	n.settle()
	n.Sweep(n.now)
	n.fake.Fail("restore v1", 1)
	n.change(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{v1: nil}})
	n.settle()
	n.Sweep(n.now)
	if left := OriginalsIn(n.config.RunDir).Names(); !slices.Equal(left, []string{"v2"}) {
		t.Errorf("the settings of %v are not restored, want only v2", left)
	}
}
