// SPDX-License-Identifier: Apache-2.0

package upgrade

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"

	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/xsk"
	"picot.dev/picot/xsk/xdp"
)

func checkSavedMessage[T any](t *testing.T, name string) {
	t.Helper()
	from, to := unixPair(t)
	testkit.Must(t, sendMessage(from, savedtest.Filled[T]()), from.Close())
	written, err := io.ReadAll(to)
	testkit.Must(t, err)
	savedtest.Check(t, name, written, func(data []byte) (any, error) {
		from, to := unixPair(t)
		_, err := from.Write(data)
		testkit.Must(t, err, from.Close())
		var got T
		err = receiveMessage(to, &got)
		return got, err
	})
}

func TestSavedMessages(t *testing.T) {
	checkSavedMessage[hello](t, "hello.gob")
	checkSavedMessage[offer](t, "offer.gob")
	checkSavedMessage[ready](t, "ready.gob")
	savedtest.JSON(t, "running-agent.json", savedtest.Filled[control.RunningAgent]())
}

func TestSavedPaths(t *testing.T) {
	c := Config{RunDir: "/run", BPFFS: "/bpf", NodeName: "a.b%c"}
	savedtest.Want(t, "paths", map[string]string{
		"takeover":   c.SocketPath(),
		"pins":       c.PinDir(),
		"long name":  xdp.DirName(strings.Repeat("a.", 100)),
		"agent":      control.Socket("/run"),
		"controller": control.ControllerSocket("/run"),
		"gateway":    control.GatewayDir("/run"),
		"leaving":    string(control.Leaving("/run")),
	})
}

// The test plays the old agent, up to the moment at which the new one opens the sockets.
func TestSavedOrderOfDescriptors(t *testing.T) {
	c := Config{Engine: optiontest.Override(fastpath.DefaultConfig(), fastpath.Config{Workers: 1, MaxPorts: 2})}
	options, err := c.Engine.MemoryOptions()
	testkit.Must(t, err)
	memory, err := xsk.NewMemory(options)
	testkit.Must(t, err)
	defer memory.Close()
	pins, err := os.Open(t.TempDir())
	testkit.Must(t, err)
	defer pins.Close()
	lock, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix"})
	testkit.Must(t, err)
	defer lock.Close()
	r := ready{Handover: fastpath.Offer{Config: c.Engine, Sockets: []fastpath.OfferedSocket{{Slot: -1}}}}
	page, err := newStatePage(&r.Handover)
	testkit.Must(t, err)
	defer page.close()

	older, newer := unixPair(t)
	socket := (&Owner{netnsLock: lock}).netnsLockFD()
	testkit.Must(t, sendMessage(older, offer{Claim: true}), sendFDs(older, []int{memory.FD(), int(pins.Fd()), socket}))
	testkit.Must(t, sendMessage(older, r), sendFDs(older, append([]int{socket}, page.fds[:]...)), older.CloseWrite())
	old := &takeover{conn: newer}
	if err := old.greet(&c, ""); err != nil {
		t.Fatalf("%v: restore the order of the descriptors, or raise takeoverFormat", err)
	}
	defer old.close()
	defer old.pins.Close()
	_, _, err = (&successor{Owner: &Owner{config: c}}).prepare(old)
	if !errors.Is(err, fastpath.ErrTakeover) || strings.Contains(err.Error(), "state page") {
		t.Fatalf("got %v, want only the sockets refused: restore the order of the descriptors, or raise takeoverFormat", err)
	}
	var request string
	testkit.Must(t, receiveMessage(older, &hello{}), receiveMessage(older, &request))
	savedtest.Want(t, "request", map[string]string{"after the offer": request})
}
