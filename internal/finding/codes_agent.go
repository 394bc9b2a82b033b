// SPDX-License-Identifier: Apache-2.0

package finding

// These codes concern the agent's process and its settings.
const (
	// Starting means that the agent has not yet read and applied the node's devices and the objects.
	Starting Code = "Starting"
	// Hung means that the event loop or a worker has made no progress for 30 seconds. The liveness probe fails
	// too.
	Hung Code = "Hung"
	// TaskFailed means that a side task, such as DHCP, learning, a capture or a trace, had a panic within the last
	// hour. The task continues with its next input, and the ports stay open.
	TaskFailed Code = "TaskFailed"
	// TakeoverUnconfirmed means that a new agent has replaced the old one, and still waits for answers from half of the
	// nodes that answered the old agent.
	TakeoverUnconfirmed Code = "TakeoverUnconfirmed"
	// PinDirectoryLost means that the directory of the BPF pins is gone and cannot be recreated. Without pins, a
	// new agent cannot take over the XDP programs.
	PinDirectoryLost Code = "PinDirectoryLost"
	// CheckpointNotWritten means that the agent cannot save the objects with which it forwards after a restart
	// without the API server.
	CheckpointNotWritten Code = "CheckpointNotWritten"
	// CPULimitTooLow means that the agent's CPU limit makes the kernel pause its polling workers.
	CPULimitTooLow Code = "CPULimitTooLow"
	// WorkersNotPinned is a note: the workers poll, but have no CPUs of their own.
	WorkersNotPinned Code = "WorkersNotPinned"
	// WorkersKept means that the agent has kept the old agent's number of workers in an upgrade, although "workers: auto"
	// now gives another.
	WorkersKept Code = "WorkersKept"
)
