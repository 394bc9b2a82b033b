// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func kernelsBootID(t *testing.T) string {
	text, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	testkit.Must(t, err)
	return strings.TrimSpace(string(text))
}

// The recording of 0.1.0 also has the field Up, because an unknown field must be ignored.
func TestSavedDeviceSettings(t *testing.T) {
	r := savedtest.Filled[record]()
	r.Boot = "this boot"
	written, err := json.Marshal(r)
	testkit.Must(t, err)
	savedtest.Check(t, "device.json", written, func(data []byte) (any, error) {
		dir := t.TempDir()
		data = bytes.ReplaceAll(data, []byte(r.Boot), []byte(kernelsBootID(t)))
		testkit.Must(t, os.Mkdir(dir+"/devices", 0o700), os.WriteFile(dir+"/devices/eth0%2e7", data, 0o600))
		settings, ok, err := OriginalsIn(dir).load("eth0.7", r.IfIndex)
		return map[string]any{"settings": settings, "valid": ok}, err
	})
	savedtest.JSON(t, "device-record.json", r) // load returns only a part of the record
}

// Package conntrack records the table in the file.
func TestSavedFlowFile(t *testing.T) {
	m := &Manager{log: slog.Default()}
	m.config.RunDir = t.TempDir()
	a := &port{}
	a.link.Name = "eth0.7"
	a.flows.owner = flowOwner{key: model.EndpointKey{Namespace: "shop", Name: "db"}, network: "red", mac: "02:03:04:05:06:07", segment: 8, ifindex: 9}
	_, err := m.openFlows(a, true, false)
	testkit.Must(t, err)
	data, err := os.ReadFile(m.config.RunDir + "/flows/eth0%2e7")
	if err != nil {
		t.Fatalf("%v: restore the file's name, by which the next build finds it", err)
	}
	var now unix.Timespec
	testkit.Must(t, unix.ClockGettime(unix.CLOCK_MONOTONIC, &now))
	const tableAt, pickUpAt = 128, 192
	picksUpFor := time.Duration(int64(binary.NativeEndian.Uint64(data[pickUpAt:])) - now.Nano())
	owner := sha256.Sum256([]byte(kernelsBootID(t) + " shop db red 02:03:04:05:06:07 8 9\n"))
	savedtest.Want(t, "flow-file", map[string]any{
		"size":                  len(data),
		"begins with its owner": bytes.HasPrefix(data, owner[:]),
		"version":               strings.TrimRight(string(data[len(owner):tableAt]), "\x00"),
		"picks up for":          picksUpFor.Round(time.Hour).String(),
	})
}
