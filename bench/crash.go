// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"picot.dev/picot/agent/lifecycle/supervise"
	"picot.dev/picot/test/lab"
)

const (
	// crashPorts is the number of ports in the benchmark "crash".
	crashPorts = 200
	// probeEvery is the interval at which a port that does not work yet is tried again.
	probeEvery = 20 * time.Millisecond
)

// These are the rows of the benchmark "crash", and the indexes of an outage.
const (
	crashFirst = iota
	crashLast
	orderlyStop
	coldStartLast
	outageRows
)

// outage holds the seconds that one round has measured.
type outage [outageRows]float64

// crashVariant is a configuration of the agent in the benchmark "crash".
type crashVariant struct {
	portDriver string // the value of the Network's field
	workers    int
	suffix     string // ends the names of the rows
}

// crashVariants includes af_packet with two workers, because such a port then has several sockets.
func crashVariants() []crashVariant {
	return []crashVariant{{"", 1, ""}, {"AFPacket", 2, ", af_packet"}}
}

func (v crashVariant) rowNames() [outageRows]string {
	names := [...]string{
		crashFirst: "SIGKILL until the first frame", crashLast: "SIGKILL until the last port works",
		orderlyStop: "SIGTERM until the agent has ended", coldStartLast: "start until the last port works",
	}
	for i := range names {
		names[i] += v.suffix
	}
	return names
}

// benchCrash measures how long the ports of a supervised agent are out of service after a crash, and in a restart.
func benchCrash(ctx context.Context, s *session) error {
	s.setup("crash: an agent with %d ports under picot's supervisor, with manifests in place of an API server; "+
		"each port is tried every %v with a frame from another port; two workers with af_packet", s.crashPorts, probeEvery)
	for _, v := range crashVariants() {
		if err := s.addOutages(ctx, v); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) addOutages(ctx context.Context, v crashVariant) error {
	ours, err := s.outages(ctx, v)
	if err != nil {
		return err
	}
	var previous [outageRows][]float64
	if s.Previous != "" {
		previous, err = s.previousBuild().outages(ctx, v)
		if err != nil {
			return err
		}
	}
	for i, name := range v.rowNames() {
		r := single("crash", name, "s", spreadOf(ours[i]))
		if s.Previous != "" {
			r = compared("crash", name+" / "+previousName, "s", ours[i], previous[i])
			r.AgainstPrevious = true
		}
		s.add(r)
	}
	return nil
}

// outages runs s.Pairs rounds, and returns the results for each row.
func (s *session) outages(ctx context.Context, v crashVariant) (rows [outageRows][]float64, err error) {
	a, err := newLiveAgent(s, s.crashPorts, "--workers", strconv.Itoa(v.workers))
	if err != nil {
		return rows, err
	}
	defer func() { err = errors.Join(err, a.close()) }()
	if err := a.setPortDriver(v.portDriver); err != nil {
		return rows, err
	}
	self, err := os.Executable()
	if err != nil {
		return rows, err
	}
	a.Agent = lab.NewAgent(lab.AgentOptions{
		Name: "node", Picot: self, Namespace: a.host, RunDir: a.RunDir(), LogFile: a.LogFile(),
		Args: append([]string{string(roleSupervise), s.Binary}, a.Args()...),
	})
	if err := a.startReady(ctx); err != nil {
		return rows, err
	}
	for range s.Pairs {
		var o outage
		if err := atNormalPriority(func() error { return a.measureOutage(ctx, &o) }); err != nil {
			return rows, fmt.Errorf("%w; the agent's log: %s", err, a.LogTail())
		}
		for i, seconds := range o {
			rows[i] = append(rows[i], seconds)
		}
	}
	return rows, nil
}

// setPortDriver sets that field in the manifest of the agent's Network, unless driver is empty.
func (a *liveAgent) setPortDriver(driver string) error {
	path := filepath.Join(a.dir, "manifests", manifestName)
	manifest, err := os.ReadFile(path)
	if err != nil || driver == "" {
		return err
	}
	// The Network is the first object.
	return os.WriteFile(path, []byte(strings.Replace(string(manifest), "spec: {", "spec: {portDriver: "+driver+", ", 1)), 0o600)
}

// measureOutage kills the agent, and then restarts its supervisor, which would pause after a second crash.
func (a *liveAgent) measureOutage(ctx context.Context, o *outage) (err error) {
	if err := a.WaitReady(ctx, a.ports); err != nil {
		return err
	}
	child, err := childOf(a.PID())
	if err != nil {
		return err
	}
	o[crashFirst], o[crashLast], err = a.untilPortsWork(ctx, func() error { return unix.Kill(child, unix.SIGKILL) })
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	began := time.Now()
	if err := a.Stop(limited); err != nil {
		return err
	}
	o[orderlyStop] = time.Since(began).Seconds()
	_, o[coldStartLast], err = a.untilPortsWork(ctx, func() error { return a.Launch(ctx) })
	return err
}

// childOf returns the only child of a process.
func childOf(parent int) (int, error) {
	processes, _ := filepath.Glob("/proc/[0-9]*/status") // the pattern is valid
	for _, path := range processes {
		status, _ := os.ReadFile(path) // the process may have ended
		if strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", parent)) {
			return strconv.Atoi(filepath.Base(filepath.Dir(path)))
		}
	}
	return 0, fmt.Errorf("process %d has no child", parent)
}

// untilPortsWork calls begin, and returns the seconds until the first port and the last port have received a frame
// from their partners. It sends no frame before begin has returned.
func (a *liveAgent) untilPortsWork(ctx context.Context, begin func() error) (first, last float64, err error) {
	missing, err := a.probes()
	if err != nil {
		return 0, 0, err
	}
	var fd int
	err = a.pods.Do(func() (err error) {
		fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(bits.ReverseBytes16(unix.ETH_P_IP)))
		return err
	})
	if err != nil {
		return 0, 0, fmt.Errorf("open a packet socket: %w", err)
	}
	defer unix.Close(fd)
	began := time.Now()
	if err := begin(); err != nil {
		return 0, 0, err
	}
	for len(missing) > 0 {
		if time.Since(began) > patience {
			return 0, 0, fmt.Errorf("%d ports get no frames", len(missing))
		}
		if err := sleep(ctx, probeEvery); err != nil {
			return 0, 0, err
		}
		for _, from, err := unix.Recvfrom(fd, nil, 0); err == nil; _, from, err = unix.Recvfrom(fd, nil, 0) {
			delete(missing, from.(*unix.SockaddrLinklayer).Ifindex)
			last = time.Since(began).Seconds()
			if first == 0 {
				first = last
			}
		}
		for _, p := range missing {
			_ = unix.Sendto(fd, p.frame, 0, &unix.SockaddrLinklayer{Ifindex: p.from}) // a port without an agent may refuse it
		}
	}
	return first, last, nil
}

// probe is a frame for a port, and the index of the device behind the port's partner.
type probe struct {
	frame []byte
	from  int
}

// probes returns a probe for each port, by the index of the device behind the port.
func (a *liveAgent) probes() (map[int]probe, error) {
	probes := map[int]probe{}
	for i := range a.ports {
		o, frameErr := portFrames(partner(i), i)
		from, fromErr := a.pods.Index(portName(partner(i)))
		to, toErr := a.pods.Index(portName(i))
		if err := errors.Join(frameErr, fromErr, toErr); err != nil {
			return nil, err
		}
		probes[to] = probe{o.Frame, from}
	}
	return probes, nil
}

// superviseProgram runs a command under the supervisor of an agent's pod, which "picot agent" itself starts only with
// an API server. The supervisor starts this program again, which then becomes the command.
func superviseProgram(command []string) error {
	if supervise.IsChild() {
		return syscall.Exec(command[0], command, os.Environ())
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	return supervise.Run(ctx, slog.Default())
}
