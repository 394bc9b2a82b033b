// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func newGenericWire(t *testing.T) (*wire, AttachOptions) {
	w := newWire(t, 1500, 1)
	o := w.options(Workload)
	o.Mode = Generic
	return w, o
}

func (w *wire) tryKeep(p *Program) (repaired []string, err error) {
	err = w.hostNS.Do(func() error {
		repaired, err = p.Repair()
		return err
	})
	return repaired, err
}

func (w *wire) onlyPin(t *testing.T) (pin Pin) {
	t.Helper()
	w.hostNS.Run(t, func() {
		pins, err := List(w.pinDir)
		if err != nil || len(pins) != 1 {
			t.Fatalf("List = %+v, %v; want one pin", pins, err)
		}
		pin = pins[0]
	})
	return pin
}

func (w *wire) wantProgram(t *testing.T, when string, id uint32) {
	t.Helper()
	if got := w.hostNS.Link(t, portDev).Attrs().Xdp.ProgId; got != id {
		t.Errorf("%s: the program is %d, want %d", when, got, id)
	}
}

func TestProgramOfTheModeGenericLastsUntilThePinIsRemoved(t *testing.T) {
	w, o := newGenericWire(t)
	first := w.attach(t, o)
	w.send(t, frame("closed"))
	wantCounters(t, first, Counters{DroppedEmpty: 1})
	w.do(t, func() error { return os.RemoveAll(first.dir) })
	if repaired, err := w.tryKeep(first); err != nil || !slices.Contains(repaired, "pin link") {
		t.Errorf("Repair repaired %q, %v; want the pin of the link", repaired, err)
	}
	w.do(t, first.Close)

	o.OnlyPinned = true
	w.attach(t, o)
	w.wantProgram(t, "after a takeover", first.ID())
	w.do(t, w.onlyPin(t).Remove)
	w.wantProgram(t, "after the removal", 0)
	if left, _ := os.ReadDir(w.pinDir); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func TestOnlyPinnedNeverAttachesAProgram(t *testing.T) {
	w, o := newGenericWire(t)
	o.OnlyPinned = true
	if _, err := w.try(o); !errors.Is(err, ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
	w.wantProgram(t, "without a pin", 0)
}

func TestModesDoNotReplaceEachOther(t *testing.T) {
	w, o := newGenericWire(t)
	for _, c := range []struct{ from, to Mode }{{Generic, Native}, {Native, Generic}} {
		o.Mode = c.from
		p := w.attach(t, o)
		o.Mode = c.to
		if _, err := w.try(o); !errors.Is(err, ErrMode) {
			t.Errorf("%s over %s: got %v, want ErrMode", c.to, c.from, err)
		}
		if repaired, err := w.tryKeep(p); err != nil || len(repaired) > 0 {
			t.Errorf("%s over %s changed the running program: %q, %v", c.to, c.from, repaired, err)
		}
		w.do(t, p.Detach)
		w.wantProgram(t, "after Detach", 0)
	}
}

// On a generic link, a native program would pass a wrong pointer to the driver's metadata functions.
func TestKernelRefusesANativeProgramOnAGenericLink(t *testing.T) {
	w, o := newGenericWire(t)
	p := w.attach(t, o)
	native, _ := older{program: "picot_work_tag"}.load(t)
	if err := p.link.Update(native); !errors.Is(err, unix.EINVAL) {
		t.Errorf("got %v, want EINVAL", err)
	}
}
