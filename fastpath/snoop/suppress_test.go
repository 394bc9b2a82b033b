// SPDX-License-Identifier: Apache-2.0

package snoop

import (
	"testing"

	"picot.dev/picot/arpnd"
	"picot.dev/picot/internal/optiontest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/ratelimit"
	"picot.dev/picot/internal/spsc"
	"picot.dev/picot/internal/testkit"
)

func newSupp(t testing.TB, o SuppressorOptions) *Suppressor {
	t.Helper()
	s, err := NewSuppressor(optiontest.Override(DefaultSuppressorOptions(), o))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// see passes one frame's source addresses to the Suppressor. It returns true if the worker would report these addresses
// for address learning. see assumes that the queue for such reports has room.
func see(s *Suppressor, mac uint64, ip packet.IP, class arpnd.Class, flags Flags, here bool, version uint64, now int64) bool {
	if s.Quiet(mac, ip, class, flags, version, now) || !s.Due(here, version, now) {
		return false
	}
	s.Arm(now)
	return true
}

func TestSuppressionSlots(t *testing.T) {
	const ms = 1_000_000
	ip := packet.IPFrom4(0x0a000001)
	type frame struct {
		at      int64 // the frame's time in milliseconds
		class   arpnd.Class
		flags   Flags
		here    bool
		version uint64
		want    bool
	}
	for _, tt := range []struct {
		name   string
		frames []frame
	}{
		{"bound to this port: reported once in each interval", []frame{
			{0, arpnd.Strong, 0, true, 1, true}, {1, arpnd.Strong, 0, true, 1, false},
			{29_999, arpnd.Strong, 0, true, 1, false}, {30_000, arpnd.Strong, 0, true, 1, true},
		}},
		{"bound to this port: a new snapshot causes no report", []frame{
			{0, arpnd.Strong, 0, true, 1, true}, {5000, arpnd.Strong, 0, true, 2, false}, {6000, arpnd.Strong, 0, true, 9, false},
			{30_000, arpnd.Strong, 0, true, 9, true},
		}},
		{"binding lost: reported at once", []frame{
			{0, arpnd.Strong, 0, true, 1, true}, {10, arpnd.Strong, 0, false, 2, true},
		}},
		{"not bound yet: short interval, then the long one once it is bound", []frame{
			{0, arpnd.Strong, 0, false, 1, true}, {10, arpnd.Strong, 0, false, 1, false}, {20, arpnd.Strong, 0, true, 2, false},
			{29_000, arpnd.Strong, 0, true, 2, false}, {30_000, arpnd.Strong, 0, true, 2, true},
		}},
		{"refused: reported again after the short interval", []frame{
			{0, arpnd.Strong, 0, false, 1, true}, {999, arpnd.Strong, 0, false, 1, false}, {1000, arpnd.Strong, 0, false, 1, true},
		}},
		{"not bound: reported for each new snapshot, as it may have moved away and back", []frame{
			{0, arpnd.Strong, 0, false, 1, true}, {10, arpnd.Strong, 0, false, 3, true},
		}},
		{"strong evidence after weak: reported at once", []frame{
			{0, arpnd.Weak, 0, false, 1, true}, {1, arpnd.Weak, 0, false, 1, false}, {2, arpnd.Strong, 0, false, 1, true},
			{3, arpnd.Weak, 0, false, 1, false},
		}},
		{"strong evidence after weak, bound to this port: reported at once", []frame{
			{0, arpnd.Weak, 0, true, 1, true}, {2, arpnd.Strong, 0, true, 1, true}, {3, arpnd.Strong, 0, true, 1, false},
		}},
		{"an announcement is reported within the interval", []frame{
			{0, arpnd.Strong, 0, true, 1, true}, {100, arpnd.Strong, Announce, true, 1, true},
			{200, arpnd.Strong, Announce, true, 1, false}, {1100, arpnd.Strong, Announce, true, 1, true},
			{1200, arpnd.Strong, 0, true, 1, false},
		}},
		{"an ARP probe is reported within the interval", []frame{
			{0, arpnd.Weak, 0, true, 1, true}, {100, arpnd.Weak, ARPProbe, true, 1, true}, {200, arpnd.Weak, ARPProbe, true, 1, false},
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newSupp(t, SuppressorOptions{})
			for i, f := range tt.frames {
				if got := see(s, 0x020000000001, ip, f.class, f.flags, f.here, f.version, 7*second+f.at*ms); got != f.want {
					t.Fatalf("frame %d at %d ms: reported %v, want %v", i, f.at, got, f.want)
				}
			}
		})
	}
}

// If the queue of reports for address learning is full, the address is not marked as reported. So the next frame from
// that address causes a new report.
func TestSlotIsArmedOnlyIfThePushSucceeded(t *testing.T) {
	s := newSupp(t, SuppressorOptions{})
	ring := spsc.New[Observation](1)
	ring.Push(Observation{})
	try := func(now int64) bool {
		if s.Quiet(1, packet.IP{}, arpnd.Strong, 0, 1, now) || !s.Due(true, 1, now) || !ring.Push(Observation{}) {
			return false
		}
		s.Arm(now)
		return true
	}
	if try(second) || try(second+1) {
		t.Fatal("pushed into a full ring")
	}
	ring.Pop()
	if !try(second + 2) {
		t.Fatal("the claim that found no room is suppressed")
	}
	ring.Pop()
	if try(second + 3) {
		t.Fatal("the claim that was reported is not suppressed")
	}
}

func TestObservationLimit(t *testing.T) {
	s := newSupp(t, SuppressorOptions{Rate: 100, Burst: 10})
	reported := 0
	for i := range 100_000 { // 10,000 new MACs per second, for 10 seconds
		if see(s, uint64(0x020000000000+i), packet.IP{}, arpnd.Strong, 0, false, 1, second+int64(i)*100_000) {
			reported++
		}
	}
	if reported < 1000 || reported > 1011 {
		t.Errorf("%d reported in 10 s at 100/s with a burst of 10", reported)
	}
	if got := s.Limited(); got != uint64(100_000-reported) {
		t.Errorf("%d counted as limited, %d were not reported", got, 100_000-reported)
	}
}

// The rate limit also applies to addresses that the Suppressor has already seen.
func TestObservationLimitOfKnownClaims(t *testing.T) {
	s := newSupp(t, SuppressorOptions{Rate: 1, Burst: 2})
	at := int64(second)
	// Each call has a new snapshot version, so the Suppressor would report the address each time without the limit.
	for i, want := range []bool{true, true, false} {
		if got := see(s, 1, packet.IP{}, arpnd.Strong, 0, false, uint64(i), at); got != want {
			t.Errorf("claim %d: reported %v, want %v", i, got, want)
		}
	}
	if s.Limited() != 1 {
		t.Errorf("%d counted as limited, want 1", s.Limited())
	}
}

// A flood of source MACs on one port allocates no memory, and does not evict the addresses that the Suppressor of
// another port remembers.
func TestMACFloodIsBounded(t *testing.T) {
	flooded := newSupp(t, SuppressorOptions{})
	other := newSupp(t, SuppressorOptions{})
	remembered := func() (n int) {
		for i := range 100 {
			if other.Quiet(uint64(0x060000000000+i), packet.IP{}, arpnd.Strong, 0, 1, second) {
				n++
			}
		}
		return n
	}
	for i := range 100 {
		see(other, uint64(0x060000000000+i), packet.IP{}, arpnd.Strong, 0, true, 1, second)
	}
	before, reported := remembered(), 0
	i := 0
	// AllocsPerRun adds one warm-up run, so the function runs 20 times.
	allocs := testing.AllocsPerRun(19, func() {
		for end := i + 100_000; i < end; i++ {
			if see(flooded, uint64(0x020000000000+i*7919), packet.IP{}, arpnd.Strong, 0, false, 1, second+int64(i)*1000) {
				reported++
			}
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations, want 0", allocs)
	}
	if len(flooded.slots) != 512 || reported > 2*(1000+1000) {
		t.Errorf("%d slots, %d reported of 2 M in 2 s", len(flooded.slots), reported)
	}
	if after := remembered(); before < 90 || after != before {
		t.Errorf("another port remembers %d of 100 claims after the flood, %d before", after, before)
	}
}

// A port's Suppressor uses every one of its slots to remember addresses.
func TestEverySlotIsUsed(t *testing.T) {
	for _, slots := range []int{4, 8, 512, 2048} {
		s := newSupp(t, SuppressorOptions{Slots: slots, Rate: second, Burst: second})
		for i := range 16 * slots {
			see(s, uint64(0x020000000000+i), packet.IPFrom4(uint32(i)), arpnd.Strong, 0, true, 1, second+int64(i))
		}
		for i := range s.slots {
			if s.slots[i].tag == 0 {
				t.Errorf("slot %d of %d is empty after %d claims", i, slots, 16*slots)
				break
			}
		}
	}
}

func TestLastSeenIsTheLastFrame(t *testing.T) {
	s := newSupp(t, SuppressorOptions{})
	a, b := packet.IPFrom4(1<<24), packet.IPFrom4(2<<24)
	see(s, 1, a, arpnd.Strong, 0, true, 1, 10)
	see(s, 1, b, arpnd.Strong, 0, true, 1, 20)
	see(s, 1, a, arpnd.Strong, 0, true, 1, 300)
	see(s, 2, a, arpnd.Strong, 0, true, 1, 900)
	for _, tt := range []struct {
		mac  uint64
		ip   packet.IP
		want int64
		ok   bool
	}{{1, a, 300, true}, {1, b, 20, true}, {1, packet.IP{}, 300, true}, {2, b, 0, false}, {3, packet.IP{}, 0, false}} {
		if got, ok := s.LastSeen(tt.mac, tt.ip); got != tt.want || ok != tt.ok {
			t.Errorf("LastSeen(%d, %v) = %d, %v, want %d, %v", tt.mac, tt.ip, got, ok, tt.want, tt.ok)
		}
	}
}

func TestSuppressorOptions(t *testing.T) {
	for _, o := range []SuppressorOptions{
		{Slots: 3}, {Slots: 100}, {Slots: 1 << 21}, {ReReport: 10, ShortSlot: 20}, {Rate: -1}, {Burst: -1}, {ShortSlot: -1},
	} {
		if _, err := NewSuppressor(optiontest.Override(DefaultSuppressorOptions(), o)); err == nil {
			t.Errorf("NewSuppressor accepted the invalid options %+v", o)
		}
	}
}

func BenchmarkQuiet(b *testing.B) {
	s := newSupp(b, SuppressorOptions{})
	ip := packet.IPFrom4(0x0a000001)
	see(s, 0x020000000001, ip, arpnd.Strong, 0, true, 1, 1)
	b.ReportAllocs()
	for b.Loop() {
		if !s.Quiet(0x020000000001, ip, arpnd.Strong, 0, 1, 2) {
			b.Fatal("the frame was not suppressed")
		}
	}
}

func BenchmarkQuiet64Claims(b *testing.B) {
	s := newSupp(b, SuppressorOptions{})
	for i := range 64 {
		see(s, uint64(0x020000000000+i), packet.IPFrom4(uint32(0x0a000000+i)), arpnd.Strong, 0, true, 1, 1)
	}
	b.ReportAllocs()
	i := uint32(0)
	for b.Loop() {
		i = (i + 1) & 63
		s.Quiet(0x020000000000+uint64(i), packet.IPFrom4(0x0a000000+i), arpnd.Strong, 0, 1, 2)
	}
}

// BenchmarkMACFlood measures the cost of a frame in a flood of new source MACs.
func BenchmarkMACFlood(b *testing.B) {
	s := newSupp(b, SuppressorOptions{})
	b.ReportAllocs()
	i := uint64(0)
	for b.Loop() {
		i++
		see(s, 0x020000000000|i*7919&0xffffffff, packet.IP{}, arpnd.Strong, 0, false, 1, second+int64(i))
	}
}

// A new snapshot of the tables may show that a reported address is now bound to the port on which it was seen. The
// Suppressor then checks the address against that snapshot only once, and does not report the address again.
func TestConfirmedClaimIsQuietUnderTheNewSnapshot(t *testing.T) {
	s, err := NewSuppressor(DefaultSuppressorOptions())
	if err != nil {
		t.Fatal(err)
	}
	quiet := func(version uint64) bool { return s.Quiet(1, ipN(1), arpnd.Strong, 0, version, second) }
	if quiet(1) || !s.Due(true, 1, second) {
		t.Fatal("a new claim is not reported")
	}
	s.Arm(second)
	if quiet(2) || s.Due(true, 2, second) || !quiet(2) {
		t.Error("want one comparison, and no report")
	}
}

func TestSuppressorDefaults(t *testing.T) {
	s := newSupp(t, SuppressorOptions{})
	rightRateLimit := s.rate == ratelimit.PerSecond(1000, 1000)
	if len(s.slots) != 512 || s.long != 30*second || s.short != second || !rightRateLimit {
		t.Errorf("%d slots of %d and %d ns, the rate %+v", len(s.slots), s.long, s.short, s.rate)
	}
}

func TestSuppressorOptionsAtTheirBounds(t *testing.T) {
	for o, ok := range map[SuppressorOptions]bool{
		{Slots: ways, ReReport: 1, ShortSlot: 1, Rate: 1, Burst: 1}: true, {Slots: 1 << 20, Rate: second, Burst: second}: true,
		{Slots: ways / 2}: false, {Slots: 1 << 21}: false, {ReReport: 1, ShortSlot: 2}: false, {ShortSlot: -1}: false,
		{Rate: -1, Burst: 1}: false, {Burst: -1}: false, {Rate: second + 1, Burst: 1}: false, {Burst: second + 1}: false,
	} {
		if _, err := NewSuppressor(optiontest.Override(DefaultSuppressorOptions(), o)); (err == nil) != ok {
			t.Errorf("NewSuppressor(%+v) returned the wrong result %v", o, err)
		}
	}
}

func ipN(i int) packet.IP { return packet.IPFrom4(10<<24 + uint32(i&0xff)) }

func TestReportSuppressesNoOtherAddressOfItsMAC(t *testing.T) {
	o := DefaultSuppressorOptions()
	o.Slots = ways // all keys share one set
	s, err := NewSuppressor(o)
	testkit.Must(t, err)
	for _, ip := range []packet.IP{{Lo: 1}, {Lo: 2}, {Hi: 1, Lo: 1}} {
		if s.Quiet(2, ip, arpnd.Strong, 0, 1, 1) || !s.Due(true, 1, 1) {
			t.Errorf("%v is suppressed", ip)
		}
		s.Arm(1)
	}
}
