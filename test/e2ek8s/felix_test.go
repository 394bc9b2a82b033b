// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/agent/lifecycle/checkpoint"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const felixCRD = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: felixconfigurations.crd.projectcalico.org}
spec:
  group: crd.projectcalico.org
  scope: Cluster
  names: {plural: felixconfigurations, kind: FelixConfiguration}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`

const felixPath = "/apis/crd.projectcalico.org/v1/felixconfigurations"

// addFelixConfiguration creates a FelixConfiguration, as soon as the API server serves that kind.
func addFelixConfiguration(c *kubelab.Cluster, name, spec string) {
	c.T.Helper()
	object := fmt.Sprintf(`{"apiVersion": "crd.projectcalico.org/v1", "kind": "FelixConfiguration", "metadata": {"name": %q}, "spec": %s}`, name, spec)
	c.Eventually("FelixConfiguration "+name, func() error {
		code, answer := c.Request(c.Server.Config(), http.MethodPost, felixPath, object)
		if code != http.StatusCreated {
			return fmt.Errorf("status %d: %s", code, answer)
		}
		return nil
	})
}

// felixRemovesXDP runs the commands with which Felix finds and removes the XDP programs that are not its own
// (GetXDPIfaces and RemoveXDP in Calico's felix/bpf/bpf.go). It returns the devices that had one. Felix does this
// once when it starts with xdpEnabled false. With xdpEnabled true it repeats it 20 times in each update, for as long
// as a program remains.
func felixRemovesXDP(c *kubelab.Cluster, n *lab.Node) (devices []string) {
	c.T.Helper()
	for _, match := range regexp.MustCompile(`(?m)^\d+: ([^:@]+)`).FindAllStringSubmatch(c.Sh(n, "ip link show"), -1) {
		device := match[1]
		if !strings.Contains(c.Sh(n, "ip link show dev "+device), "prog/xdp id") {
			continue
		}
		devices = append(devices, device)
		for _, mode := range []string{"xdpoffload", "xdpdrv", "xdpgeneric"} {
			c.Sh(n, "ip link set dev "+device+" "+mode+" off || true")
		}
	}
	return devices
}

// wantBesideFelix waits until a pod's port has the given driver. Only with af_packet must Felix find no XDP program,
// and a note name xdpEnabled.
func wantBesideFelix(c *kubelab.Cluster, p *lab.Pod, driver string) {
	c.T.Helper()
	avoidsXDP := driver == status.DriverPacket
	_, err := p.Node.WaitStatus(testkit.Context(c.T), func(s status.Status) error {
		works := slices.ContainsFunc(s.Ports, func(x status.Port) bool { return x.Device == p.Device && x.Up && x.Driver == driver })
		noted := slices.ContainsFunc(s.Findings.Only(finding.Note), func(f finding.Finding) bool { return strings.Contains(f.Remedy, "xdpEnabled") })
		if !works || noted != avoidsXDP {
			return fmt.Errorf("ports %+v and findings %q, want the driver %s", s.Ports, s.Findings, driver)
		}
		return nil
	})
	testkit.Must(c.T, err)
	if found := felixRemovesXDP(c, p.Node); (len(found) == 0) != avoidsXDP {
		c.T.Errorf("with %s, Felix finds XDP programs on %q", driver, found)
	}
}

// Felix finds no XDP program to remove, whether Calico is installed after picot or before it.
func TestFelixHasNoExtraWork(t *testing.T) {
	t.Parallel()
	c := kubelab.NewOn(t, lab.Options{Transport: model.UDP}, apitest.Options{})
	testkit.Must(t, c.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, "portDriver: Auto"))
	a, b := c.NewPod(c.N1, "a"), c.NewPod(c.N2, "b")
	c.StartAgents(1)
	wantBesideFelix(c, a, status.DriverXDP)

	c.Server.Apply(t, felixCRD)
	addFelixConfiguration(c, "default", `{"logSeverityScreen": "Info"}`)
	wantBesideFelix(c, a, status.DriverPacket)
	wantBesideFelix(c, b, status.DriverPacket)
	c.Reaches(a, b)

	// An agent that starts without the API server knows Felix from its checkpoint.
	c.Eventually("Felix in the checkpoint", func() error {
		s, _, err := checkpoint.New(c.N1.RunDir(), c.N1.Name).Load()
		if err == nil && len(s.Felix) == 0 {
			return errors.New("it is missing")
		}
		return err
	})
	testkit.Must(t, c.N1.Kill())
	c.Proxies[1].Cut()
	testkit.Must(t, c.N1.Start(testkit.Context(t)))
	wantBesideFelix(c, a, status.DriverPacket)
	c.Proxies[1].Restore()

	// An agent without a checkpoint, as after a reboot, does not begin with XDP either.
	testkit.Must(t, c.N2.Kill())
	testkit.Must(t, os.Remove(checkpoint.Path(c.N2.RunDir())))
	const attachedWithXDP = "driver=" + status.DriverXDP
	before := strings.Count(c.N2.Log(), attachedWithXDP)
	testkit.Must(t, c.N2.Start(testkit.Context(t)))
	wantBesideFelix(c, b, status.DriverPacket)
	if log := c.N2.Log(); strings.Count(log, attachedWithXDP) != before || before == 0 {
		t.Errorf("the log had %d ports with af_xdp, and must have no further one:\n%s", before, kubelab.LastLines(log, 20))
	}

	// The last attempt of a Felix that restarts with xdpEnabled false does not harm the port.
	addFelixConfiguration(c, "node."+c.N1.Name, `{"xdpEnabled": false}`)
	wantBesideFelix(c, a, status.DriverXDP)
	wantBesideFelix(c, b, status.DriverPacket)
	c.Reaches(a, b)

	c.Server.Delete(t, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/felixconfigurations.crd.projectcalico.org")
	wantBesideFelix(c, b, status.DriverXDP)
}
