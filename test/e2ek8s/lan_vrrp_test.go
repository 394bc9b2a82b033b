// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
)

// virtualRouter is a VRRP instance whose master is a guest.
type virtualRouter struct {
	id      int
	address netip.Addr
	option  string
	master  *lanGuest
}

// Guests on node2 run keepalived, and a physical host is their backup.
func (l *lanLab) membersFollowVRRP() {
	l.grant("vmac", `"portSecurity": "None"`)
	plain := l.leasedGuest(l.N2, "plain")
	vmac := l.leasedGuest(l.N2, "vmac")
	backup := l.host("backup", 30)
	routers := []virtualRouter{
		{1, lanAddress(31), "", plain},
		{2, netip.MustParseAddr(lanPrefix6 + "31"), "", plain},
		{3, lanAddress(32), "use_vmac", vmac},
		{4, netip.MustParseAddr(lanPrefix6 + "32"), "use_vmac", vmac},
	}
	clients := []*lab.Pod{l.host("desktop", 33), l.leasedGuest(l.N1, "client").Pod}
	for _, c := range clients {
		l.trustCache(c) // so it must get the announcements
	}
	wantAnswers := func(when string, fromBackup bool) {
		l.T.Helper()
		began := time.Now()
		for _, r := range routers {
			want := r.master.Name
			if fromBackup {
				want = backup.Name
			}
			for _, c := range clients {
				l.Eventually(fmt.Sprintf("%s: %s reaches %s at %s", when, c.Name, want, r.address), func() error { return answersAs(c, r.address, want) })
			}
		}
		l.T.Logf("%s: all have followed after %v", when, time.Since(began).Round(100*time.Millisecond))
	}
	setGuests := func(state string) {
		l.Sh(plain, "ip link set eth0 "+state)
		l.Sh(vmac, "ip link set eth0 "+state)
	}
	l.keepalived(plain.Pod, 150, routers[:2])
	l.keepalived(vmac.Pod, 150, routers[2:])
	wantAnswers("at the start", false)
	l.keepalived(backup, 100, routers)

	for _, failure := range []struct {
		name  string
		begin func() (end func())
	}{
		{"the guests fail", func() func() { return func() {} }},
		{"their node dies", func() func() { return l.powerOff(l.N2) }},
	} {
		for _, r := range routers {
			l.waitBound(r.address)
		}
		func() {
			end := failure.begin()
			defer end()
			setGuests("down")
			wantAnswers(failure.name, true)
		}()
		setGuests("up")
		wantAnswers(failure.name+", and they return", false)
	}
}

// powerOff ends a node without notice.
func (l *lanLab) powerOff(n *lab.Node) (powerOn func()) {
	if !l.control {
		testkit.Must(l.T, n.Kill())
	}
	testkit.Must(l.T, l.sw.Unplug(n.RouterIf))
	return func() {
		testkit.Must(l.T, l.sw.Plug(n.RouterIf))
		if !l.control {
			testkit.Must(l.T, n.Start(testkit.Context(l.T)))
		}
		l.finds(l.near, l.far.IP4())
		l.finds(l.laptop, l.far.IP4())
	}
}

// keepalived runs keepalived with its default timers in a host, and a TCP server that sends the host's name.
func (l *lanLab) keepalived(h *lab.Pod, priority int, routers []virtualRouter) {
	const instance = `vrrp_instance i%[1]d {
  interface eth0
  virtual_router_id %[1]d
  priority %[2]d
  %[3]s
  virtual_ipaddress {
    %[4]s
  }
}
`
	testkit.RequireTool(l.T, "keepalived")
	var text []byte
	for _, r := range routers {
		text = fmt.Appendf(text, instance, r.id, priority, r.option, r.address)
	}
	config := filepath.Join(l.T.TempDir(), "config")
	testkit.Must(l.T, os.WriteFile(config, text, 0o600))
	serve(l.Cluster, h, "unshare", "--pid", "--kill-child", "--mount-proc",
		"keepalived", "--dont-fork", "--log-console", "--no-syslog", "--vrrp", "-f", config, "-p", config+".pid", "-r", config+"-vrrp.pid")
	serve(l.Cluster, h, "socat", "TCP6-LISTEN:7,fork", "SYSTEM:printf "+h.Name)
}

// answersAs returns an error unless the server at an address sends the wanted name.
func answersAs(client *lab.Pod, address netip.Addr, want string) error {
	return client.Do(func() error {
		conn, err := net.DialTimeout("tcp", netip.AddrPortFrom(address, 7).String(), time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
			return err
		}
		got, err := io.ReadAll(conn)
		if err == nil && string(got) != want {
			return fmt.Errorf("%q has answered", got)
		}
		return err
	})
}
