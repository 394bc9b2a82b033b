// SPDX-License-Identifier: Apache-2.0

package reconcile

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/xsk/xdp"
)

// This file removes the BPF pins that an earlier agent left and that no endpoint needs. The cleanup starts
// after all objects have been listed.
//
// The pins of devices that still exist are kept in two cases. While any object is rejected as invalid, that
// object may need them. During the period Config.SweepGrace, the list of endpoints may be out of date.

// sweep removes the BPF pins and saved device settings that no port needs any more. It returns the time at
// which to call it again, or the zero time if nothing is left to remove.
func (r *Reconciler) sweep(now time.Time) (next time.Time) {
	left, err := r.ports.sweep(!r.rejected && !now.Before(r.ports.keepUntil))
	text := ""
	if err != nil {
		text = err.Error()
	}
	if text != r.sweepError && err != nil {
		r.log.Error("leftover pins", "error", err)
	}
	r.sweepError = text
	if err == nil && left == 0 && !now.Before(r.ports.keepUntil) {
		r.swept = true
		return time.Time{}
	}
	next = now.Add(lastRetry)
	if r.ports.keepUntil.After(now) && r.ports.keepUntil.Before(next) {
		next = r.ports.keepUntil
	}
	return next
}

// sweep removes the pins that no endpoint or uplink needs, and restores the original settings of their
// devices. The argument "certain" is true if the desired state is known to be complete. Otherwise sweep skips
// devices that still exist. It returns the number of items that it skipped.
func (p *ports) sweep(certain bool) (left int, err error) {
	pins, err := p.kernel.Pins(p.config.PinDir)
	errs := []error{err}
	want := p.wanted()
	held := map[string]bool{}
	p.unadopted = map[string]bool{}
	_, self := p.tables.state.Nodes[p.config.NodeName]
	for _, pin := range pins {
		held[pin.Name] = true
		if p.wants(pin, want, self) {
			if a := p.attached[pin.Name]; pin.Kind != xdp.Uplink && (a == nil || a.program == nil) {
				p.unadopted[pin.Name] = true
			}
			continue
		}
		if pin.Alive && !certain {
			left++
			continue
		}
		p.config.Alive()
		if err := p.kernel.RemovePin(pin); err != nil {
			errs = append(errs, fmt.Errorf("pin of %s: %w", pin.Name, err))
			continue
		}
		delete(held, pin.Name)
		p.log.Info("removed leftover pin", "device", pin.Name)
	}
	for _, name := range OriginalsIn(p.config.RunDir).Names() {
		_, wanted := want[name]
		if wanted || held[name] || p.attached[name] != nil {
			continue
		}
		l, there := p.links[name]
		if there && !certain {
			left++
			continue
		}
		if err := p.restoreDevice(name, l.Index, there); err != nil {
			errs = append(errs, fmt.Errorf("settings of %s: %w", name, err))
		}
	}
	return left, errors.Join(errs...)
}

func (p *ports) wants(pin xdp.Pin, want map[string]model.Endpoint, self bool) bool {
	if pin.Kind == xdp.Uplink {
		return self && p.isUplink(pin.Name)
	}
	_, wanted := want[pin.Name]
	return wanted || p.attached[pin.Name] != nil
}

// logRepairs logs the kernel objects that were restored on a device, and returns their number.
func logRepairs(log *slog.Logger, device string, what []string) uint64 {
	if len(what) > 0 {
		log.Warn("another process removed picot's state from the kernel: restored it", "device", device, "what", what)
	}
	return uint64(len(what))
}
