// SPDX-License-Identifier: Apache-2.0

package xdp

import (
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/usertext"
)

// NativeRemedy returns the usual remedies for [ErrNotNative] on the named device.
func NativeRemedy(name string) string {
	return fmt.Sprintf("many drivers allow XDP only with a lower MTU (ip link set dev %[1]s mtu 1500) "+
		"or another number of channels (ethtool -L %[1]s), and dmesg may name the limit", usertext.Shell(name))
}

// explainRefusal adds [ErrLinkReset] or the kernel's message to a driver's refusal of a program. before is the device as
// it was before the attempt.
func explainRefusal(refusal error, before *device, program *ebpf.Program) error {
	after, err := queryDevice(before.index)
	lostCarrier := err == nil && after.carrierLosses != before.carrierLosses
	// A driver allocates its queues only after it has stopped the device, which may not have had a carrier yet.
	if lostCarrier || errors.Is(refusal, unix.ENOMEM) {
		return fmt.Errorf("%w: %w", ErrLinkReset, refusal)
	}
	return withKernelMessage(refusal, before.index, program)
}

// withKernelMessage adds the kernel's explanation to its refusal of a program in native mode. A BPF link returns only an
// errno, so this repeats the request over netlink, whose answer has a text.
func withKernelMessage(refusal error, ifindex int, program *ebpf.Program) error {
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{Strict: true})
	if err != nil {
		return refusal
	}
	defer conn.Close()
	const none = -1
	err = replaceNative(conn, ifindex, none, program.FD())
	if err == nil {
		// The cause has just ended. No BPF link owns this program, so it must not stay.
		return errors.Join(refusal, replaceNative(conn, ifindex, program.FD(), none))
	}
	var answer *netlink.OpError
	if !errors.As(err, &answer) || answer.Message == "" {
		return refusal
	}
	return fmt.Errorf("%s (%w)", answer.Message, refusal)
}

// replaceNative replaces a device's native program. The kernel refuses if the device has another program than oldFD.
func replaceNative(conn *netlink.Conn, ifindex, oldFD, newFD int) error {
	header := nl.NewIfInfomsg(unix.AF_UNSPEC)
	header.Index = int32(ifindex)
	change := nl.NewRtAttr(unix.IFLA_XDP|unix.NLA_F_NESTED, nil)
	change.AddRtAttr(unix.IFLA_XDP_FD, nl.Uint32Attr(uint32(newFD)))
	change.AddRtAttr(unix.IFLA_XDP_EXPECTED_FD, nl.Uint32Attr(uint32(oldFD)))
	change.AddRtAttr(unix.IFLA_XDP_FLAGS, nl.Uint32Attr(unix.XDP_FLAGS_DRV_MODE|unix.XDP_FLAGS_REPLACE))
	_, err := conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.RTM_SETLINK, Flags: netlink.Request | netlink.Acknowledge},
		Data:   append(header.Serialize(), change.Serialize()...),
	})
	return err
}
