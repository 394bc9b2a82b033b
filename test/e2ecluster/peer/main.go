// SPDX-License-Identifier: Apache-2.0

// Command peer runs in the pods of the cluster tests. It has these subcommands:
//
//   - "serve" answers TCP connections and UDP packets with the pod's name.
//   - "check" reads lines of the form "INTERFACE ADDRESS NAME", and contacts each address through that
//     interface by ping, TCP and UDP. The pod NAME must answer, or no pod if NAME is "-". It prints each
//     wrong answer, and the number of checks.
//   - "stream ADDRESS RATE" sends RATE numbered packets per second until its standard input ends. It prints
//     the number of packets and the achieved rate.
//   - "count" receives such packets until its standard input ends. It prints the numbers of distinct and of
//     duplicate packets. Before that, it answers each line of input with the number of distinct ones.
//   - "await ADDRESS" prints the Unix time in milliseconds when the pod at ADDRESS first answers, and again
//     when it answers after an outage.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	port = "7"
	// socketBuffer is the size of the receive buffer, which holds several seconds of a stream in case this
	// program gets no CPU time. Setting it needs CAP_NET_ADMIN.
	socketBuffer = 256 << 20
	// try is the timeout of one attempt to reach a pod. A packet may be lost, so there are several attempts.
	try = time.Second
	// silent is the number of attempts for an address that must not answer, and patient the number for one that must
	// answer.
	silent, patient = 2, 30
)

func main() {
	var err error
	switch {
	case len(os.Args) == 2 && os.Args[1] == "serve":
		err = serve()
	case len(os.Args) == 2 && os.Args[1] == "check":
		check(os.Stdin)
	case len(os.Args) == 2 && os.Args[1] == "count":
		err = count()
	case len(os.Args) == 4 && os.Args[1] == "stream":
		err = stream(os.Args[2], os.Args[3])
	case len(os.Args) == 3 && os.Args[1] == "await":
		err = await(os.Args[2])
	default:
		err = errors.New("usage: peer serve|check|count|await ADDRESS|stream ADDRESS RATE")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "peer:", err)
		os.Exit(1)
	}
}

func serve() error {
	name, err := os.Hostname()
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", ":"+port)
	if err != nil {
		return err
	}
	u, err := net.ListenPacket("udp", ":"+port)
	if err != nil {
		return err
	}
	go func() {
		for b := make([]byte, 64); ; {
			if n, from, err := u.ReadFrom(b); err == nil {
				_, _ = u.WriteTo(append(b[:n], name...), from)
			}
		}
	}()
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		_, _ = c.Write([]byte(name))
		c.Close()
	}
}

func check(in io.Reader) {
	var wait sync.WaitGroup
	var asked atomic.Int32
	for lines := bufio.NewScanner(in); lines.Scan(); {
		var device, address, name string
		if _, err := fmt.Sscan(lines.Text(), &device, &address, &name); err != nil {
			fmt.Printf("read %q: %v\n", lines.Text(), err)
			continue
		}
		for protocol, ask := range map[string]func(net.Conn) (string, error){"ip:icmp": ping, "tcp": read, "udp": request} {
			wait.Go(func() {
				asked.Add(1)
				if got := answer(protocol, device, address, name, ask); got != name {
					fmt.Printf("%s %s over %s: answer from %s, want %s\n", protocol, address, device, got, name)
				}
			})
		}
	}
	wait.Wait()
	fmt.Println("asked", asked.Load())
}

// answer returns the name of the pod that answers at an address, or "-" if none does.
func answer(protocol, device, address, want string, ask func(net.Conn) (string, error)) string {
	d := net.Dialer{Timeout: try, Control: func(_, _ string, c syscall.RawConn) (err error) {
		return errors.Join(c.Control(func(fd uintptr) { err = syscall.BindToDevice(int(fd), device) }), err)
	}}
	to := net.JoinHostPort(address, port)
	if protocol == "ip:icmp" {
		to = address
		if strings.Contains(address, ":") {
			protocol = "ip6:ipv6-icmp"
		}
	}
	tries := patient
	if want == "-" {
		tries = silent
	}
	for range tries {
		next := time.After(try)
		if conn, err := d.Dial(protocol, to); err == nil {
			_ = conn.SetDeadline(time.Now().Add(try))
			name, err := ask(conn)
			conn.Close()
			switch {
			case err == nil && name == "" && want == "-":
				return "a host"
			case err == nil && name == "":
				return want
			case err == nil:
				return name
			}
		}
		<-next
	}
	return "-"
}

func await(address string) error {
	c, err := net.Dial("udp", net.JoinHostPort(address, port))
	if err != nil {
		return err
	}
	const every, silence = 20 * time.Millisecond, 300 * time.Millisecond
	var last time.Time
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(every) {
		_ = c.SetDeadline(time.Now().Add(every))
		if _, err := request(c); err != nil {
			continue
		}
		if time.Since(last) > silence {
			fmt.Println(time.Now().UnixMilli())
			if !last.IsZero() {
				return nil
			}
		}
		last = time.Now()
	}
	return errors.New("the pod did not come back")
}

func read(c net.Conn) (string, error) {
	b := make([]byte, 64)
	n, err := c.Read(b)
	return string(b[:n]), err
}

func request(c net.Conn) (string, error) {
	if _, err := c.Write([]byte("x")); err != nil {
		return "", err
	}
	answer, err := read(c)
	return strings.TrimPrefix(answer, "x"), err
}

var lastPing atomic.Uint32

// ping sends one ICMP echo request and waits for the reply. It returns an empty name, because the reply comes
// from the pod's kernel.
func ping(c net.Conn) (string, error) {
	id := uint16(lastPing.Add(1))
	request, reply := byte(8), byte(0)
	if strings.Contains(c.RemoteAddr().String(), ":") {
		request, reply = 128, 129
	}
	echo := []byte{request, 0, 0, 0, byte(id >> 8), byte(id), 0, 0}
	// Set the checksum only in an ICMPv4 echo request (type 8). For ICMPv6 the kernel computes the checksum.
	if sum := ^(uint16(request)<<8 + id); request == 8 {
		echo[2] = byte(sum >> 8)
		echo[3] = byte(sum)
	}
	if _, err := c.Write(echo); err != nil {
		return "", err
	}
	for b := make([]byte, 64); ; {
		// Receive the reply with ReadFrom, which removes the IPv4 header. Read would return that header too.
		n, _, err := c.(*net.IPConn).ReadFrom(b)
		if err != nil {
			return "", err
		}
		if n == len(echo) && b[0] == reply && b[4] == echo[4] && b[5] == echo[5] {
			return "", nil
		}
	}
}
