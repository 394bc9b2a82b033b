// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/finding"
)

// The kernel does not report the owner of a BPF program or an AF_XDP socket, so doctor searches /proc for the
// processes that have a file descriptor for it.

// readHolders names the processes behind the findings about foreign programs, sockets and ports. The agent does
// not search for them, because that takes long on a node with many processes.
func readHolders(c *Config, f *Facts) (out []string) {
	if len(f.Reported.WithCode(finding.UplinkHasForeignProgram, finding.PortForeignProgram)) > 0 {
		for _, d := range f.Devices {
			if d.Faulty && d.Program != 0 {
				out = append(out, fmt.Sprintf("XDP program %d of %s is held by %s", d.Program, d.Name, programHolders(d.Program)))
			}
		}
	}
	if len(f.Reported.WithCode(finding.UplinkQueueBusy, finding.PortQueueBusy)) > 0 {
		out = append(out, "AF_XDP sockets are held by "+xskHolders())
	}
	if len(f.Reported.WithCode(finding.UDPPortUnavailable)) > 0 {
		if holder := portHolder(c.UDPPort); holder != "" {
			out = append(out, fmt.Sprintf("UDP port %d is held by %s", c.UDPPort, holder))
		}
	}
	if sockets := markTappedPorts(f); len(sockets) > 0 {
		out = append(out, "packet sockets on ports are held by "+cmp.Or(socketHolders(sockets), "no process that is visible from here"))
	}
	return out
}

// markTappedPorts sets Device.Tapped, and returns the foreign sockets. Only a socket for all protocols gets a frame
// before the bridge that closes the port.
func markTappedPorts(f *Facts) (sockets []string) {
	text, _ := os.ReadFile("/proc/thread-self/net/packet")
	ofAgent := map[string]bool{}
	fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", f.Agent.PID))
	for _, fd := range fds {
		if target, err := os.Readlink(fd); err == nil {
			ofAgent[target] = true
		}
	}
	if f.Agent.Runs && len(ofAgent) == 0 {
		return nil // buildCheck reports that the agent's process is not visible
	}
	for line := range strings.Lines(string(text)) {
		// Fields 3, 4 and 8 are the protocol, the device and the inode (packet_seq_show in net/packet/af_packet.c).
		fields := strings.Fields(line)
		if len(fields) < 9 || fields[3] != fmt.Sprintf("%04x", unix.ETH_P_ALL) {
			continue
		}
		socket := "socket:[" + fields[8] + "]"
		i := slices.IndexFunc(f.Devices, func(d Device) bool { return d.Closed && strconv.Itoa(d.Index) == fields[4] })
		if i >= 0 && !ofAgent[socket] {
			f.Devices[i].Tapped = true
			sockets = append(sockets, socket)
		}
	}
	return sockets
}

// holders returns the other processes that have a matching file descriptor open, each as "name[pid]". The
// callback decides whether a descriptor matches, given its paths in /proc/PID/fd and /proc/PID/fdinfo.
func holders(is func(fd, info string) bool) []string {
	var found []string
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, p := range processes {
		pid, err := strconv.Atoi(filepath.Base(p))
		if err != nil || pid == os.Getpid() {
			continue
		}
		fds, err := os.ReadDir(p + "/fd")
		if err != nil {
			continue // skip a process that has exited or whose file descriptors doctor may not read
		}
		if slices.ContainsFunc(fds, func(e os.DirEntry) bool { return is(p+"/fd/"+e.Name(), p+"/fdinfo/"+e.Name()) }) {
			name, _ := os.ReadFile(p + "/comm")
			found = append(found, fmt.Sprintf("%s[%d]", strings.TrimSpace(string(name)), pid))
		}
	}
	return found
}

// programHolders describes the processes that have a BPF program, or the bpf_link that attaches it, open.
func programHolders(id uint32) string {
	found := holders(func(fd, info string) bool {
		target, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(target, "anon_inode:bpf") {
			return false
		}
		text, err := os.ReadFile(info)
		return err == nil && strings.TrimSpace(lineOf(string(text), "prog_id:")) == fmt.Sprint(id)
	})
	return cmp.Or(strings.Join(found, ", "), "no process that is visible from here")
}

// xskHolders describes all processes that have an AF_XDP socket. It does not select them by device, because
// only a kernel with CONFIG_XDP_SOCKETS_DIAG reports a socket's device.
func xskHolders() string {
	found := holders(func(fd, _ string) bool {
		target, err := os.Readlink(fd)
		if err != nil || !strings.HasPrefix(target, "socket:") {
			return false
		}
		var name [32]byte
		n, err := unix.Getxattr(fd, "system.sockprotoname", name[:])
		return err == nil && n > 0 && unix.ByteSliceToString(name[:n]) == "XDP"
	})
	return cmp.Or(strings.Join(found, ", "), "no process that is visible from here")
}

// portHolder describes the processes that have a UDP socket on a port, or returns "" if the port is free. It
// reads the kernel's socket lists, because binding the port could keep a starting agent from using it.
func portHolder(port uint16) string {
	var sockets []string
	for _, file := range []string{"udp", "udp6"} {
		text, _ := os.ReadFile("/proc/thread-self/net/" + file) // a kernel without IPv6 has no file udp6
		for line := range strings.Lines(string(text)) {
			// Field 1 is the local address and port in hexadecimal, and field 9 is the socket's inode
			// (udp4_format_sock in net/ipv4/udp.c).
			if fields := strings.Fields(line); len(fields) > 9 && strings.HasSuffix(fields[1], fmt.Sprintf(":%04X", port)) {
				sockets = append(sockets, "socket:["+fields[9]+"]")
			}
		}
	}
	if len(sockets) == 0 {
		return ""
	}
	return cmp.Or(socketHolders(sockets), "a tunnel of the kernel, or a process that is not visible from here")
}

// socketHolders lists the processes that have one of the sockets, each of which has the form "socket:[inode]".
func socketHolders(sockets []string) string {
	found := holders(func(fd, _ string) bool {
		target, err := os.Readlink(fd)
		return err == nil && slices.Contains(sockets, target)
	})
	return strings.Join(found, ", ")
}
