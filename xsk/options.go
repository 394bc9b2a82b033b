// SPDX-License-Identifier: Apache-2.0

package xsk

import (
	"errors"
	"fmt"
	"math/bits"
	"time"
)

// ZeroCopy selects between zero-copy mode and copy mode.
type ZeroCopy uint8

const (
	// ZeroCopyOff selects copy mode, the only mode that veth supports.
	ZeroCopyOff ZeroCopy = iota
	// ZeroCopyPrefer tries zero-copy and falls back to copy mode, which
	// Negotiated.Fallbacks then reports.
	ZeroCopyPrefer
	// ZeroCopyRequire makes Open fail if the driver does not support zero-copy.
	ZeroCopyRequire
)

// These constants are the defaults for [Options], and values that the kernel defines.
const (
	DefaultRing        = 1024
	DefaultBindTimeout = time.Second
	// KernelTXBudget is the number of descriptors that the kernel sends per system call, unless the socket
	// option XDP_MAX_TX_SKB_BUDGET raises it.
	KernelTXBudget = 32
)

// Options configures a socket. Only IfIndex is required. FromFD needs the same ring sizes and
// MultiBuffer that the socket was opened with.
type Options struct {
	IfIndex int // the interface index of the socket's device, in the calling thread's network namespace
	Queue   int

	// The number of entries in each ring must be a power of two. 0 means DefaultRing.
	Fill, Completion, RX, TX int

	ZeroCopy ZeroCopy
	// NeedWakeup makes the kernel set a flag when it needs a call of [Socket.Kick] or [Socket.WakeFill], so
	// that the caller can skip these system calls at other times.
	NeedWakeup  bool
	MultiBuffer bool // if true, a frame may span several chunks; see OptionContinues
	// TXBudget is the maximum number of descriptors that one call of [Socket.Kick] sends. It can be from 32
	// to the size of the TX ring; 0 means the kernel's default.
	TXBudget int

	// SndBuf is the size of the socket's send buffer, which limits the bytes of packets in flight
	// (SO_SNDBUFFORCE; the kernel doubles the value). 0 means one chunk size for each entry of the TX ring.
	SndBuf int
	// BindTimeout is how long Open waits for a queue that a closed socket has not freed yet. 0 means
	// DefaultBindTimeout; a negative value means no waiting.
	BindTimeout time.Duration
}

// ErrOptions reports an invalid value in Options.
var ErrOptions = errors.New("bad xsk options")

const maxRing = 1 << 20

func (o Options) withDefaults() (Options, error) {
	for _, r := range []struct {
		name    string
		entries *int
	}{{"fill", &o.Fill}, {"completion", &o.Completion}, {"rx", &o.RX}, {"tx", &o.TX}} {
		if *r.entries == 0 {
			*r.entries = DefaultRing
		}
		if n := *r.entries; n < 0 || n > maxRing || bits.OnesCount(uint(n)) != 1 {
			return o, fmt.Errorf("%w: %s ring of %d entries: use a power of two up to %d", ErrOptions, r.name, n, maxRing)
		}
	}
	if o.TXBudget != 0 && (o.TXBudget < KernelTXBudget || o.TXBudget > o.TX) {
		return o, fmt.Errorf("%w: tx budget %d: use %d up to the tx ring's %d", ErrOptions, o.TXBudget, KernelTXBudget, o.TX)
	}
	if o.ZeroCopy > ZeroCopyRequire {
		return o, fmt.Errorf("%w: unknown zero-copy mode %d", ErrOptions, o.ZeroCopy)
	}
	if o.SndBuf < 0 {
		return o, fmt.Errorf("%w: the send buffer must not be negative", ErrOptions)
	}
	if o.SndBuf == 0 {
		o.SndBuf = o.TX * ChunkSize
	}
	if o.BindTimeout == 0 {
		o.BindTimeout = DefaultBindTimeout
	}
	return o, nil
}

func (o Options) checkDevice() error {
	if o.IfIndex <= 0 || o.Queue < 0 {
		return fmt.Errorf("%w: ifindex %d queue %d: name a device and a queue", ErrOptions, o.IfIndex, o.Queue)
	}
	return nil
}

// refused returns the bits of Desc.Options that a socket with the configuration o does not allow in a
// transmitted descriptor.
func (o Options) refused() uint32 {
	if o.MultiBuffer {
		return ^uint32(OptionContinues)
	}
	return ^uint32(0)
}

// Fallback is a requested feature that the kernel or driver refused. The socket works without it.
type Fallback struct {
	What string // the refused feature: "zero-copy", "tx budget" or "send buffer"
	Err  error
}

// Negotiated lists the features that a socket actually has.
type Negotiated struct {
	ZeroCopy    bool // true if the socket option XDP_OPTIONS reports zero-copy mode
	MultiBuffer bool
	TXBudget    int
	Fallbacks   []Fallback
}
