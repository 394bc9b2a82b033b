// SPDX-License-Identifier: Apache-2.0

package ports

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/kernel/memlimit"
	"picot.dev/picot/agent/node/manager"
	"picot.dev/picot/agent/node/tables"
	"picot.dev/picot/fastpath"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/xsk/xdp"
)

// errNotProgrammed means that a port's network is not in the forwarding tables.
var errNotProgrammed = errors.New("not programmed")

// failure holds the failed attempts to attach, repair or detach the port of an endpoint.
type failure struct {
	manager.Backoff
	key model.EndpointKey
}

// fail records a failed attempt on the named device, and schedules the next one.
func (m *Manager) fail(now time.Time, name string, key model.EndpointKey, err error) {
	f := m.retry[name]
	if f == nil {
		f = &failure{}
		m.retry[name] = f
	}
	f.key = key
	// The agent logs findings that last. An error of the kernel may be gone at the next retry, so log it here.
	if f.Failed(now, err) && !errors.Is(err, device.ErrWorkload) && !m.deleted(name) {
		m.log.Error("port not ready", "device", name, "endpoint", key.String(), "error", err)
	}
}

// deleted reports whether the named device is gone, although its link event has not arrived yet. That happens when
// a pod ends while the agent works on its port.
func (m *Manager) deleted(name string) bool {
	l, listed := m.links.Lookup(name)
	if !listed {
		return false
	}
	_, err := m.kernel.Query(l.Index)
	return errors.Is(err, xdp.ErrNoDevice)
}

// Findings returns at most one finding for each endpoint, and the findings about the node's ports as a whole.
func (m *Manager) Findings() (list finding.List) {
	for name := range m.missing {
		if m.retry[name] == nil {
			list = append(list, m.missingDevice(name))
		}
	}
	refused := false
	for name, f := range m.retry {
		if errors.Is(f.Err(), fastpath.ErrFull) {
			refused = true
			continue
		}
		if !errors.Is(f.Err(), memlimit.ErrNoRoom) {
			list = append(list, m.failed(name, f))
		}
	}
	list = append(list, m.memoryFindings()...)
	list = append(list, m.flowFindings()...)
	list = append(list, m.felixFindings()...)
	list = append(list, m.kernelFindings()...)
	if refused {
		list = append(list, m.full(finding.Unready))
	} else if m.used >= m.config.MaxPorts {
		list = append(list, m.full(finding.Problem))
	}
	for name, a := range m.attached {
		if f, ok := m.outage(name, a); ok {
			list = append(list, f)
		}
	}
	if m.sweepErr != nil {
		list = append(list, finding.Finding{
			Code: finding.LeftoversNotRemoved, Object: finding.Node(m.config.NodeName), Severity: finding.Unready,
			Cause:  "remove leftover pins: " + oneLine(m.sweepErr),
			Remedy: fmt.Sprintf("make %s and %s writable, or remove the named files there", m.config.PinDir, OriginalsIn(m.config.RunDir).Dir),
		})
	}
	return list
}

// errorOf returns the reason why the named device is not a working port, or the zero value.
func (m *Manager) errorOf(name string) finding.Detail {
	if f := m.retry[name]; f != nil {
		d := m.failed(name, f).Detail()
		if d.Object == tables.PortRef(f.key) {
			d.Device = name
		}
		return d
	}
	if _, missing := m.missing[name]; missing {
		return m.missingDevice(name).Detail()
	}
	return finding.Detail{}
}

// withPosition adds the file and line to a finding about an endpoint that comes from a manifest.
func (m *Manager) withPosition(f finding.Finding) finding.Finding {
	if at, ok := m.source.Positions[f.Object]; ok {
		f.Cause = at.String() + ": " + f.Cause
	}
	return f
}

func (m *Manager) missingDevice(name string) finding.Finding {
	return m.withPosition(Missing(m.missing[name], name))
}

// Missing returns the finding for an endpoint whose device does not exist. Any goroutine may call it.
func Missing(key model.EndpointKey, name string) finding.Finding {
	severity := finding.Problem
	if cniapi.IsDeviceName(name) {
		severity = finding.Workload // a pod with NET_ADMIN can delete its veth pair
	}
	return finding.Finding{
		Code: finding.PortDeviceMissing, Object: tables.PortRef(key), Severity: severity,
		Cause:  "device " + name + " does not exist",
		Remedy: "create it, or name another device in spec.interface",
	}
}

func (m *Manager) full(severity finding.Severity) finding.Finding {
	return finding.Finding{
		Code: finding.NodeFull, Object: finding.Node(m.config.NodeName), Severity: severity,
		Cause:  fmt.Sprintf("the node is full with %d ports, so no further pod gets an interface", m.config.MaxPorts),
		Remedy: "raise --max-ports, or move pods to other nodes",
	}
}

// failed returns the finding for the last failed attempt on the named device.
func (m *Manager) failed(name string, last *failure) finding.Finding {
	if errors.Is(last.Err(), fastpath.ErrFull) {
		return m.full(finding.Unready)
	}
	if errors.Is(last.Err(), memlimit.ErrNoRoom) {
		return m.outOfMemory(last.Err(), finding.Problem)
	}
	if a := m.attached[name]; a != nil && a.key == last.key && !a.closing.IsZero() {
		return finding.Finding{
			Code: finding.PortNotClosed, Object: tables.PortRef(a.key), Severity: finding.Unready,
			Cause:  "close interface " + name + ": " + oneLine(last.Err()),
			Remedy: "delete the device, or wait until the agent restarts to close it",
		}
	}
	return m.withPosition(Failed(last.key, name, last.Err()))
}

// Failed returns the finding for an error that keeps the named device from being an endpoint's port. Any goroutine
// may call it.
func Failed(key model.EndpointKey, name string, err error) finding.Finding {
	f := finding.Finding{Object: tables.PortRef(key), Severity: finding.Unready, Cause: oneLine(err)}
	switch refusal, refused := errors.AsType[*device.WorkloadError](err); {
	case refused:
		// An unsuitable device is the endpoint's fault, so the node stays ready.
		f.Code = finding.PortDeviceRefused
		f.Severity = finding.Problem
		f.Cause = device.ErrWorkload.Error() + ", because " + refusal.Reason
		f.Remedy = "correct spec.interface, and " + device.WorkloadRemedy
	case errors.Is(err, xdp.ErrForeignProgram):
		f.Code = finding.PortForeignProgram
		f.Remedy = "remove the program with its owner's tool"
		if foreign, ok := errors.AsType[*xdp.ForeignProgramError](err); ok {
			f.Cause = foreign.Cause
			f.Remedy = foreign.Remedy
		}
	case errors.Is(err, unix.EBUSY):
		f.Code = finding.PortQueueBusy
		f.Remedy = "stop the process that has an AF_XDP socket on the device; picot doctor names it"
	case errors.Is(err, errNotProgrammed):
		f.Code = finding.PortFailed
		f.Remedy = "fix that Network first"
	case device.OutOfFiles(err):
		f.Code = finding.PortFailed
		f.Remedy = "raise the agent's limit of open files"
	default:
		f.Code = finding.PortFailed
		f.Remedy = "remove this cause, or recreate the device; the agent keeps retrying"
	}
	f.Cause = "interface " + name + ": " + f.Cause
	return f
}

// outage returns the finding for a workload's port that is attached without errors but still loses traffic.
func (m *Manager) outage(name string, a *port) (f finding.Finding, ok bool) {
	if m.retry[name] != nil || a.key.IsExternal() {
		return f, false
	}
	f.Object = tables.PortRef(a.key)
	f.Severity = finding.Problem
	shouldBeUp := a.sockets && !a.needsUp && !a.awaitsUp
	switch l := m.links.Get(name); {
	case shouldBeUp && l.Index == a.link.Index && !l.Admin:
		f.Code = finding.PortDown
		f.Cause = "port " + name + " is set down"
		f.Remedy = "ip link set dev " + usertext.Shell(name) + " up"
	case a.refusal.err != nil:
		f.Code = finding.PortMTUUnsupported
		f.Cause, f.Remedy = a.refusedMTU()
	case !a.needsUp && l.Index == a.link.Index && l.Admin && !l.Up:
		f.Code = finding.PortNoCarrier
		f.Severity = finding.Note
		f.Cause = "port " + name + " has no carrier"
		f.Remedy = "check that the pod or VM runs, and that its interface is up"
	}
	return f, f.Code != ""
}

// oneLine returns the text of an error that may join several errors.
func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
