// SPDX-License-Identifier: Apache-2.0

package manager

import (
	"log/slog"
	"net/netip"
	"sync/atomic"
	"time"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/routes"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/fastpath/esp"
	"picot.dev/picot/fastpath/ledger"
	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/xsk/xdp"
)

// Config holds the settings of the managers, which each keep a copy. The first group of fields comes
// from the agent's flags.
type Config struct {
	NodeName    string
	Uplinks     []string
	Transport   model.Transport
	UDPPort     uint16
	KeyLifetime time.Duration
	MaxPorts    int
	RunDir      string
	Function    uint16
	FixedSource bool
	ZeroCopy    bool
	LocatorPool string
	SweepGrace  time.Duration
	Owner       routes.Owner

	PinDir    string
	FelixPin  string // the file that reveals Calico's Felix
	MaxMTU    int    // the largest MTU that the running kernel supports with AF_XDP
	HashKey   packet.HashKey
	PublicKey model.PublicKey
	Learns    bool // true if the agent learns bindings from traffic

	Devices  device.Kernel
	Routes   routes.Kernel
	Programs *xdp.Cache
	Log      *slog.Logger

	// Alive is called between the steps of Apply to report progress, so that a slow Apply does not count as
	// hung.
	Alive func()
	// Published is called whenever the workers may have received a new snapshot of the forwarding tables.
	Published              func()
	AttachTook, ChangeTook func(seconds float64)
	// NodeDown is called with true when another node neither renews its Lease nor answers probes, and with
	// false when that node recovers.
	NodeDown func(node string, down bool)
	// NodeAnswers, if it is not nil, is called with true when another node answers probes although its Lease is
	// stale, and with false when either ends.
	NodeAnswers func(node string, answers bool)
	// Unready, if it is not nil, reports whether the pod of a local endpoint is known not to be ready.
	Unready func(model.EndpointKey) bool
	// ReachesAPI, if it is not nil, reports whether the API server answers a request within a second. Any goroutine may
	// call it.
	ReachesAPI func() bool
	// StoreGroups sets the groups that an FDBEntry must list while it belongs to the local endpoint with the given
	// segment; the segment 0 withdraws them. It must not block, and is nil without an API server.
	StoreGroups func(entry model.Key, segment uint32, g model.Groups)
	// NodeMatches reports whether this node matches a label selector. It is nil with manifests, which have none.
	NodeMatches func(selector string) bool
	// RecordTraffic, if it is not nil, records an Event on a workload. It must not block.
	RecordTraffic func(TrafficEvent)
}

// TrafficEvent tells the owner of an endpoint about frames that picot has dropped.
type TrafficEvent struct {
	Endpoint        model.EndpointKey
	Warning         bool
	Reason, Message string
}

// DataPath bundles the engine with the interfaces through which the managers open sockets and send
// frames. Tests without a kernel replace these interfaces.
type DataPath struct {
	Engine     *fastpath.Engine
	Sockets    device.Sockets
	Sender     Sender
	Prober     Prober
	Handshaker Handshaker
	Meter      Meter
}

// DataPathOf returns a DataPath whose interfaces are all implemented by the given engine.
func DataPathOf(e *fastpath.Engine) DataPath {
	return DataPath{e, device.EngineSockets{Engine: e}, e, e, e, e}
}

// Sender is the part of [fastpath.Engine] that sends a frame to a local port.
type Sender interface {
	Send(port int, frame []byte) error
}

// Meter is the part of [fastpath.Engine] that counts the frames of a local port.
type Meter interface {
	Counters(port int) ledger.Counters
}

// Prober is the part of [fastpath.Engine] that sends probes and receives their answers.
type Prober interface {
	SendUplink(uplink int, hash uint64, frame []byte) (at *atomic.Int64, err error)
	SendAsData(uplink int, hash uint64, frame []byte) (at *atomic.Int64, err error)
	TakeArrivals(node string) int
	Echoes() *outbox.Reader[walk.EchoAnswer]
}

// Handshaker is the part of [fastpath.Engine] that carries the handshakes of the UDP transport, and takes their keys.
type Handshaker interface {
	SendUDP(from netip.Addr, to netip.AddrPort, payload []byte)
	Handshakes() *outbox.Reader[esp.Message]
	Senders() int
	SetKeys(*esp.Keyring)
}

// NumUplinks returns the number of uplinks. Without the setting Uplinks, the agent finds one.
func (c *Config) NumUplinks() int { return max(1, len(c.Uplinks)) }
