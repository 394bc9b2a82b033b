// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
	"github.com/gopacket/gopacket/pcapgo"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// dhcpClient is a DHCP client as Debian ships it.
type dhcpClient struct {
	name     string
	program  string // the program that the script needs
	script   string // starts the client on the device lan
	resolver string // the file in which the client stores its name servers
	ipv6     bool   // true if the client speaks DHCPv6
}

// dhcpClients lists the clients. Each script keeps the shell as PID 1, because unshare cannot kill a DHCP client that
// has changed its user ID.
func dhcpClients() []dhcpClient {
	return []dhcpClient{
		// The two dhclients take turns with their script. It reads and then rewrites resolv.conf, so the one for IPv6
		// could otherwise remove the name server that the one for IPv4 has just written.
		{"dhclient", "dhclient", `mkdir /var/lib/dhcp
printf '#!/bin/sh\nexec flock --close /run/configure.lock /sbin/dhclient-script\n' >/run/configure
chmod +x /run/configure
dhclient -4 -d -sf /run/configure lan & dhclient -6 -d -sf /run/configure lan & wait`, "etc/resolv.conf", true},
		{"dhcpcd", "dhcpcd", `mkdir /var/lib/dhcpcd; dhcpcd --nobackground --nodelay lan & wait`, "etc/resolv.conf", true},
		{"networkd", "/lib/systemd/systemd-networkd", `mkdir -p /run/systemd/netif /etc/systemd/network; chown systemd-network /run/systemd/netif
printf '[Match]\nName=lan\n[Network]\nDHCP=ipv4\n[DHCPv4]\nUseMTU=yes\nUseDomains=yes\n' >/etc/systemd/network/lan.network
SYSTEMD_LOG_TARGET=console /lib/systemd/systemd-networkd & wait`, "run/systemd/netif/state", true},
		// udhcpc runs a script to configure the interface. udhcpc treats a short lease as two minutes long, so the test
		// sends a signal to make udhcpc renew earlier.
		{"udhcpc", "busybox", `cat >/run/configure <<'END'
#!/bin/sh
[ "$1" = bound ] || [ "$1" = renew ] || exit 0
ip link set lan mtu $mtu
ip address replace $ip/$mask dev lan valid_lft $lease preferred_lft $lease
set -- ${staticroutes:-${router:+default $router}}
while [ $# -gt 0 ]; do ip route replace $1 dev lan $([ $2 = 0.0.0.0 ] || echo via $2); shift 2; done
printf 'nameserver %s\nsearch %s\n' "$dns" "$search" >/etc/resolv.conf
END
chmod +x /run/configure
trap '' USR1
busybox udhcpc -f -i lan -O mtu -O staticroutes -O search -s /run/configure &
while sleep 8; do kill -USR1 $!; done`, "etc/resolv.conf", false},
	}
}

// dhcpGuest is a network namespace that simulates a VM. Its device "lan" is a bridge. To migrate the guest, a test
// replaces the bridge's member eth0 (on node1) with eth1 (on node2).
type dhcpGuest struct {
	*lab.Pod
	t       *testing.T
	client  dhcpClient
	options lab.PodOptions
	dir     string // holds the guest's /etc and /run, its log and its capture
}

// addDHCPGuest adds an unconfigured guest on the first node. The guest's addresses end in the given number.
func addDHCPGuest(c *kubelab.Cluster, client dhcpClient, network string, number int) *dhcpGuest {
	name := fmt.Sprint(client.name, number)
	g := &dhcpGuest{t: c.T, client: client, dir: c.T.TempDir(), options: lab.PodOptions{
		Name: name, Node: c.N1, Network: network, MAC: fmt.Sprintf("02:00:00:00:01:%02d", number),
		Addresses: []string{fmt.Sprint("10.0.0.", number), fmt.Sprint("fd00:10::", number)},
		Spec: fmt.Sprintf(`instanceID: %s
hostname: %[1]s
autoconfigureIPv6: true
routes: [{to: 10.9.0.0/16, via: 10.0.0.9}, {to: "fd09::/48"}]`, name),
	}}
	var err error
	g.Pod, err = c.AddPod(g.options)
	testkit.Must(c.T, err)
	// The spare veth keeps the bridge's carrier up while the test replaces eth0 with eth1. A real guest does not lose
	// its carrier in a migration either.
	g.shell(`sysctl -w net.ipv6.conf.default.disable_ipv6=1 net.ipv6.conf.eth0.disable_ipv6=1 net.ipv4.conf.all.rp_filter=1
ip address flush eth0
ip link add lan address ` + g.MAC + ` type bridge mcast_snooping 0
ip link add spare master lan up type veth peer name spare-end; ip link set spare-end up
ip link set eth0 master lan; ip link set lan up
sysctl -w net.ipv6.conf.lan.accept_ra_rt_info_max_plen=64 net.ipv6.conf.lan.disable_ipv6=0`)
	g.background("tcpdump", "-U", "--immediate-mode", "-Z", "root", "-i", "lan", "-w", g.capture())
	testkit.Eventually(c.T, "the capture to start", func() error {
		_, err := os.Stat(g.capture())
		return err
	})
	c.T.Cleanup(func() {
		if c.T.Failed() {
			c.T.Logf("log of %s:\n%s", name, kubelab.LastLines(g.read("log"), 40))
		}
	})
	return g
}

// addTarget adds a port for the guest on the second node, as the start of a migration does. The port is dormant: it is
// not in use until the guest moves there.
func addTarget(c *kubelab.Cluster, g *dhcpGuest) string {
	o := g.options
	o.Name = g.Name + "t"
	o.Node = c.N2
	target, err := c.AddPod(o)
	testkit.Must(c.T, err)
	_, err = target.Run(testkit.Context(c.T), "sh", "-ec", "ip link set eth0 down; ip link set eth0 name eth1; ip link set eth1 netns "+g.Netns())
	testkit.Must(c.T, err)
	g.shell("ip link set eth1 up")
	return o.Name
}

func (g *dhcpGuest) shell(script string) string {
	g.t.Helper()
	out, err := g.Run(testkit.Context(g.t), "sh", "-ec", script)
	testkit.Must(g.t, err)
	return out
}

// background runs a command in the guest's network namespace until the test ends.
func (g *dhcpGuest) background(name string, args ...string) {
	testkit.RequireTool(g.t, name)
	log, err := os.OpenFile(filepath.Join(g.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	testkit.Must(g.t, err)
	defer log.Close()
	cmd := g.Command(g.t.Context(), name, args...)
	cmd.Stdout = log
	cmd.Stderr = log
	testkit.Must(g.t, cmd.Start())
	g.t.Cleanup(func() { _ = cmd.Wait() })
}

// boot starts the guest's client.
func (g *dhcpGuest) boot() { g.background("unshare", g.client.unshareArgs(g.t, g.dir)...) }

// unshareArgs returns the arguments with which unshare runs the client. The client has its own /etc, /run, /var/lib and
// host name, so it cannot change those of the machine. /sys is read-only, so the client does not wait for udev.
func (c dhcpClient) unshareArgs(t *testing.T, dir string) []string {
	testkit.RequireTool(t, c.program)
	return []string{"--mount", "--uts", "--pid", "--mount-proc", "--kill-child", "sh", "-ec", `cd "$0"; mkdir etc run
for f in passwd group nsswitch.conf alternatives dhcp dhcpcd.conf; do cp -a /etc/$f etc; done
printf '%032x\n' 7 >etc/machine-id; : >etc/resolv.conf; : >etc/fstab
mount -n --bind etc /etc; mount -n --bind run /run; mount -n -t tmpfs none /var/lib
mount -n -t sysfs none /sys; mount -n -o remount,bind,ro /sys; cd /
` + c.script, dir}
}

func (g *dhcpGuest) read(file string) string {
	text, _ := os.ReadFile(filepath.Join(g.dir, file))
	return string(text)
}

func (g *dhcpGuest) capture() string { return filepath.Join(g.dir, "lan.pcap") }

// packets returns the frames that the guest has sent and received since the given time.
func (g *dhcpGuest) packets(since time.Time) (all []gopacket.Packet) {
	r, err := pcapgo.NewReader(strings.NewReader(g.read("lan.pcap")))
	for err == nil {
		var frame []byte
		var info gopacket.CaptureInfo
		frame, info, err = r.ReadPacketData()
		if err == nil && info.Timestamp.After(since) {
			p := gopacket.NewPacket(frame, layers.LayerTypeEthernet, gopacket.Default)
			p.Metadata().CaptureInfo = info
			all = append(all, p)
		}
	}
	return all
}

// expiry returns when the guest's kernel will remove an address. It returns the zero time if the guest does not have
// that address.
func (g *dhcpGuest) expiry(a netip.Addr) time.Time {
	var links []struct {
		Addresses []struct {
			Local   netip.Addr `json:"local"`
			Seconds int        `json:"valid_life_time"`
		} `json:"addr_info"`
	}
	now := time.Now()
	testkit.Must(g.t, json.Unmarshal([]byte(g.shell("ip -json address show lan")), &links))
	for _, x := range links[0].Addresses {
		if x.Local == a {
			return now.Add(time.Duration(x.Seconds) * time.Second)
		}
	}
	return time.Time{}
}
