// SPDX-License-Identifier: Apache-2.0

package kubelab

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/labstore"
	"picot.dev/picot/test/lab/testnet"
)

// Cluster is an API server and two nodes. Each node runs a replica of the controller, and an agent that authenticates
// with the token of that node.
type Cluster struct {
	*lab.Lab
	T         *testing.T
	Server    *apitest.Server
	Proxies   Proxies        // proxies to the API server, used by all clients except the field API
	API       *client.Client // a client with administrator rights
	ConfigDir string         // the directory of the kubeconfig files
	N1, N2    *lab.Node

	KeepsLogs bool // true if the test saves the nodes' logs itself, so that a failure does not print them
}

// Proxies are proxies to the API server. A test can cut a proxy to simulate an outage. The lab's kubeconfig names the proxy
// at index 0, and node i uses the proxy at index i.
type Proxies []*apitest.Proxy

// Cut disconnects all clients from the API server.
func (w Proxies) Cut() {
	for _, p := range w {
		p.Cut()
	}
}

// Restore ends the outage that Cut began.
func (w Proxies) Restore() {
	for _, p := range w {
		p.Restore()
	}
}

// New creates the API server and the nodes. It does not start the agents.
func New(t *testing.T) *Cluster {
	t.Helper()
	return NewWith(t, apitest.Options{})
}

// NewWith is like New, but takes options for the API server and arguments for the agents.
func NewWith(t *testing.T, o apitest.Options, args ...string) *Cluster {
	t.Helper()
	return NewOn(t, lab.Options{Transport: model.Transport(os.Getenv("PICOT_TRANSPORT"))}, o, args...)
}

// NewOn is NewWith for a test that chooses its underlay and transport.
func NewOn(t *testing.T, underlay lab.Options, o apitest.Options, args ...string) *Cluster {
	t.Helper()
	testkit.RequireRoot(t)
	testkit.RequireTime(t)
	testkit.RequireTool(t, "arping")
	testkit.RequireTool(t, "ping")
	c := &Cluster{T: t, ConfigDir: t.TempDir()}
	if reflect.ValueOf(o).IsZero() {
		c.Server = Servers.Get(t)
	} else {
		o.AuditPolicy = cmp.Or(o.AuditPolicy, auditPolicy)
		c.Server = apitest.Start(t, o)
	}
	c.API = c.Server.Client(t)
	c.Proxies = Proxies{c.Server.Proxy(t)}
	admin := filepath.Join(c.ConfigDir, "admin.kubeconfig")
	WriteKubeconfig(t, admin, c.Proxies[0].Config(c.Server.Config()))
	underlay.AFPacket = os.Getenv("PICOT_DRIVER") == "af_packet"
	underlay.Picot = picot
	underlay.PreviousBuild = os.Getenv("PICOT_PREVIOUS_BUILD")
	underlay.API = labstore.New(admin, c.API)
	var err error
	c.Lab, err = lab.New(context.Background(), underlay)
	testkit.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() && !c.KeepsLogs {
			for _, n := range c.Nodes() {
				t.Logf("log of %s:\n%s", n.Name, LastLines(n.Log(), 80))
				if n.Controller != nil {
					t.Logf("log of the controller on %s:\n%s", n.Name, LastLines(n.Controller.Log(), 30))
				}
			}
		}
		if err := c.Close(); err != nil {
			t.Errorf("closing the lab: %v", err)
		}
	})
	c.N1, c.N2 = c.NewNode(lab.NodeOptions{Args: args}), c.NewNode(lab.NodeOptions{Args: args})
	return c
}

// NewNode adds a node whose agent has its own token and its own proxy to the API server.
func (c *Cluster) NewNode(o lab.NodeOptions) *lab.Node {
	c.T.Helper()
	o.Name = fmt.Sprintf("node%d", len(c.Nodes())+1)
	o.Kubeconfig = filepath.Join(c.ConfigDir, o.Name+".kubeconfig")
	own := c.Server.Proxy(c.T)
	c.Proxies = append(c.Proxies, own)
	WriteKubeconfig(c.T, o.Kubeconfig, own.Config(c.Server.AgentConfig(c.T, o.Name)))
	n, err := c.AddNode(o)
	testkit.Must(c.T, err)
	return n
}

// LastLines returns the last n lines of s.
func LastLines(s string, n int) string {
	all := strings.Split(strings.TrimRight(s, "\n"), "\n")
	return strings.Join(all[max(0, len(all)-n):], "\n")
}

// WriteKubeconfig writes the server address and the credentials of config to a kubeconfig file.
func WriteKubeconfig(t *testing.T, file string, config *rest.Config) {
	t.Helper()
	k := clientcmdapi.NewConfig()
	k.Clusters["lab"] = &clientcmdapi.Cluster{Server: config.Host,
		CertificateAuthority: config.CAFile, CertificateAuthorityData: config.CAData}
	k.AuthInfos["agent"] = &clientcmdapi.AuthInfo{Token: config.BearerToken,
		ClientCertificateData: config.CertData, ClientKeyData: config.KeyData}
	k.Contexts["lab"] = &clientcmdapi.Context{Cluster: "lab", AuthInfo: "agent"}
	k.CurrentContext = "lab"
	testkit.Must(t, clientcmd.WriteToFile(*k, file))
}

// StartAgents starts all agents, and waits until each is ready with the given number of ports.
func (c *Cluster) StartAgents(ports int) {
	c.T.Helper()
	for _, n := range c.Nodes() {
		testkit.Must(c.T, n.Start(testkit.Context(c.T)))
	}
	for _, n := range c.Nodes() {
		testkit.Must(c.T, n.WaitReady(testkit.Context(c.T), ports))
	}
}

// AddRed adds the Network "red", which most tests use.
func (c *Cluster) AddRed() {
	c.T.Helper()
	testkit.Must(c.T, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
}

// AddOpenRed is like AddRed, but the Network has no port security. So its endpoints need no MAC, and picot learns the
// hosts behind them.
func (c *Cluster) AddOpenRed() {
	c.T.Helper()
	testkit.Must(c.T, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portSecurity: None"))
}

// NewPod adds a pod to the Network red. By default the MAC and the addresses are derived from the pod's name. In that
// case the name must be a letter from a to f.
func (c *Cluster) NewPod(n *lab.Node, name string, change ...func(*lab.PodOptions)) *lab.Pod {
	c.T.Helper()
	o := lab.PodOptions{
		Name: name, Node: n, Network: "red", MAC: "02:00:00:00:00:0" + name,
		Addresses: []string{fmt.Sprintf("10.0.0.%d", 10+name[0]-'a'), "fd00:10::" + name},
	}
	for _, f := range change {
		f(&o)
	}
	p, err := c.AddPod(o)
	testkit.Must(c.T, err)
	return p
}

// Reaches waits until the first pod can ping every address of the second pod.
func (c *Cluster) Reaches(from, to *lab.Pod) {
	c.T.Helper()
	for _, a := range to.Addresses {
		c.Eventually(fmt.Sprintf("%s reaches %s at %s", from.Name, to.Name, a), func() error {
			_, err := from.Run(testkit.Context(c.T), "ping", "-c", "1", "-W", "2", a.String())
			return err
		})
	}
}

// Eventually calls f until it returns nil, and fails the test if the time limit passes first.
func (c *Cluster) Eventually(what string, f func() error) {
	c.T.Helper()
	testkit.Eventually(c.T, what, f)
}

// Sh runs shell commands in a namespace of the lab, and returns their output.
func (c *Cluster) Sh(where testnet.Commander, commands ...string) string {
	c.T.Helper()
	out, err := netns.Output(where.Command(testkit.Context(c.T), "sh", "-ec", strings.Join(commands, "\n")))
	testkit.Must(c.T, err)
	return out
}

// DeviceMAC returns the MAC of a pod's interface.
func (c *Cluster) DeviceMAC(p *lab.Pod) (mac net.HardwareAddr) {
	c.T.Helper()
	testkit.Must(c.T, p.Do(func() error {
		dev, err := net.InterfaceByName(lab.PodDevice)
		if err == nil {
			mac = dev.HardwareAddr
		}
		return err
	}))
	return mac
}

// Repeatedly calls f every millisecond until f fails. The returned function stops the calls, and returns f's error.
func Repeatedly(t *testing.T, f func() error) (stop func() error) {
	done, result := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			if err := f(); err != nil {
				result <- err
				return
			}
			select {
			case <-done:
				result <- nil
				return
			case <-time.After(time.Millisecond):
			}
		}
	}()
	stop = sync.OnceValue(func() error {
		close(done)
		return <-result
	})
	t.Cleanup(func() { _ = stop() })
	return stop
}
