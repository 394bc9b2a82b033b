// SPDX-License-Identifier: Apache-2.0

package finding

// These are the codes of the agent's tables, ports, external ports and next hops.
const (
	// NotProgrammed means that a valid object does not fit into the forwarding tables, for example because
	// another object has its ID.
	NotProgrammed Code = "NotProgrammed"
	// WorkerStuck means that a worker does not switch to the newest forwarding tables. The agent exits after 30
	// seconds.
	WorkerStuck Code = "WorkerStuck"
	// PortDeviceMissing means that the device in a NetworkEndpoint's spec.interface does not exist on its node.
	PortDeviceMissing Code = "PortDeviceMissing"
	// PortDeviceRefused means that the device in a NetworkEndpoint's spec.interface may not be a port, for example
	// because the node itself uses it.
	PortDeviceRefused Code = "PortDeviceRefused"
	// PortForeignProgram means that an endpoint's device runs the XDP program of other software.
	PortForeignProgram Code = "PortForeignProgram"
	// PortQueueBusy means that another process has an AF_XDP socket on an endpoint's device.
	PortQueueBusy Code = "PortQueueBusy"
	// PortFailed means that the agent could not attach or repair a port for another reason, which the cause names.
	PortFailed Code = "PortFailed"
	// PortNotClosed means that the agent could not detach a port. It exits after 30 seconds, so that the kernel
	// closes the port.
	PortNotClosed Code = "PortNotClosed"
	// PortDown means that another program has set a port's device down.
	PortDown Code = "PortDown"
	// PortNoCarrier means that the workload's end of a port is down, or no process has its tap open.
	PortNoCarrier Code = "PortNoCarrier"
	// PortsAvoidXDP is a note: pods get the driver af_packet, because Calico's Felix has xdpEnabled on.
	PortsAvoidXDP Code = "PortsAvoidXDP"
	// KernelXDPUnsafe is a note: all ports get the driver af_packet, because AF_XDP could crash this kernel.
	KernelXDPUnsafe Code = "KernelXDPUnsafe"
	// KernelLacksXDP is a note: all ports get the driver af_packet, because this kernel cannot run picot's XDP
	// programs.
	KernelLacksXDP Code = "KernelLacksXDP"
	// KernelLacksLockedPorts is a note: pods can reach the node if another program sets picot's bridge up, until an
	// agent sets it down again.
	KernelLacksLockedPorts Code = "KernelLacksLockedPorts"
	// PortMTUUnsupported means that a representor refuses the MTU of its Network.
	PortMTUUnsupported Code = "PortMTUUnsupported"
	// MemoryLimitReached means that the agent refuses further ports, because its memory limit leaves no room for
	// them. Open ports keep working. The agent is unready only if a running workload has lost its port.
	MemoryLimitReached Code = "MemoryLimitReached"
	// FlowTableSmall means that a port with a policy has only a small flow table, which a restart of the agent
	// empties. The agent's memory limit or its run directory leaves no room for the usual one.
	FlowTableSmall Code = "FlowTableSmall"
	// NodeFull means that a node has as many ports as --max-ports allows. The agent is unready if an endpoint got
	// no port for that reason.
	NodeFull Code = "NodeFull"
	// LeftoversNotRemoved means that the agent could not remove unused BPF pins, or restore the settings of a
	// former port's device.
	LeftoversNotRemoved Code = "LeftoversNotRemoved"
	// ExternalPortUnusable means that a selected node cannot open a Network's external port on its device.
	// Its members lose the LAN, and no VM migrates there.
	ExternalPortUnusable Code = "ExternalPortUnusable"
	// ExternalPortUnguarded means that workloads and outside hosts can reach the node through the device of an
	// external port.
	ExternalPortUnguarded Code = "ExternalPortUnguarded"
	// ExternalHeartbeatsDropped means that an external port has lately dropped heartbeats, such as those of VRRP,
	// because hosts on the LAN exceed their rate limit.
	ExternalHeartbeatsDropped Code = "ExternalHeartbeatsDropped"
	// ExternalPortBigTCP means that a device of an external port allows packets above 64 KiB (BIG TCP). picot drops
	// these, so TCP to the members is slow.
	ExternalPortBigTCP Code = "ExternalPortBigTCP"
	// NoNextHop means that a route of a Network has no next hop that is alive. For the routers of spec.nat, it is a
	// problem only if one of them has worked and then failed, because a tenant can keep them from starting.
	NoNextHop Code = "NoNextHop"
	// NextHopRefused means that the address of a route's next hop belongs to an endpoint that may not be a router. For
	// an address of spec.nat, it has the severity workload.
	NextHopRefused Code = "NextHopRefused"
)
