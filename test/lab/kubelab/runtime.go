// SPDX-License-Identifier: Apache-2.0

package kubelab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/invoke"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// Runtime simulates the CNI calls of one node's container runtime.
type Runtime struct {
	Cluster *Cluster
	Node    *lab.Node
	CNI     *libcni.CNIConfig
}

// Runtime returns a container runtime for a node.
func (c *Cluster) Runtime(n *lab.Node) *Runtime {
	requireReferencePlugins(c.T)
	plugins := patientExec{&invoke.DefaultExec{RawExec: &invoke.RawExec{Stderr: os.Stderr}}, c.T, n.RunDir()}
	return &Runtime{c, n, libcni.NewCNIConfigWithCacheDir([]string{pluginDir}, filepath.Join(c.T.TempDir(), "cache"), plugins)}
}

// patientExec calls the plugin again if the agent did not answer the plugin's first request within 3 s, as happens
// on a busy machine. The retry is safe, because the plugin has changed nothing by then. All other errors are returned.
type patientExec struct {
	invoke.Exec
	t      *testing.T
	runDir string // the run directory of the node's agent
}

var agentWasSlow = regexp.MustCompile(`^ask the agent of this node: agent at .*(context deadline exceeded|i/o timeout)$`)

func (e patientExec) ExecPlugin(ctx context.Context, path string, stdin []byte, environ []string) ([]byte, error) {
	for end := time.Now().Add(testkit.Patience); ; {
		out, err := e.Exec.ExecPlugin(ctx, path, stdin, append(environ, "PICOT_RUN_DIR="+e.runDir))
		if err == nil || !agentWasSlow.MatchString(err.Error()) || time.Now().After(end) {
			return out, err
		}
		e.t.Logf("calling the plugin again: %v", err)
	}
}

// Sandbox is a pod as the container runtime sees it: a Pod object and a network namespace.
type Sandbox struct {
	*testnet.NS
	Conf    *libcni.RuntimeConf
	PodName string
}

// PodManifest is the format of a Pod. Its arguments are the name, the annotations and the node.
const PodManifest = `apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: default, annotations: {%s}}
spec: {nodeName: %s, containers: [{name: c, image: none}]}
`

// NewSandbox makes a pod without interfaces.
func (r *Runtime) NewSandbox(name, annotations string) *Sandbox {
	r.Cluster.T.Helper()
	r.Cluster.Server.Apply(r.Cluster.T, fmt.Sprintf(PodManifest, name, annotations, r.Node.Name))
	ns := testnet.New(r.Cluster.T, name)
	passed := map[string]string{} // containerd passes the pod's annotations to the plugin
	testkit.Must(r.Cluster.T, yaml.Unmarshal([]byte("{"+annotations+"}"), &passed))
	return &Sandbox{ns, &libcni.RuntimeConf{
		ContainerID: "container-of-" + name, NetNS: ns.Path(), IfName: "net1", CapabilityArgs: map[string]any{cniapi.PodAnnotations: passed},
		Args: [][2]string{{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", "default"}, {"K8S_POD_NAME", name}},
	}, name}
}

// Config returns a CNI configuration whose only plugin is picot, with the given additional JSON fields.
func (r *Runtime) Config(version, fields string) *libcni.NetworkConfigList {
	r.Cluster.T.Helper()
	l, err := libcni.NetworkConfFromBytes([]byte(fmt.Sprintf(
		`{"cniVersion": %q, "name": "lab", "plugins": [{"type": "picot", "capabilities": {"ips": true, "mac": true, "bandwidth": true}, %s}]}`,
		version, fields)))
	testkit.Must(r.Cluster.T, err)
	return l
}

// Add executes ADD in the node's network namespace.
func (r *Runtime) Add(l *libcni.NetworkConfigList, s *Sandbox) (result *current.Result, err error) {
	err = r.Node.Do(func() error {
		raw, err := r.CNI.AddNetworkList(context.Background(), l, s.Conf)
		if err == nil {
			result, err = current.NewResultFromResult(raw)
		}
		return err
	})
	return result, err
}

// Del executes DEL in the node's network namespace.
func (r *Runtime) Del(l *libcni.NetworkConfigList, s *Sandbox) error {
	return r.Node.Do(func() error { return r.CNI.DelNetworkList(context.Background(), l, s.Conf) })
}

// GC executes the CNI command GC, and passes the given sandboxes as the pods that still exist.
func (r *Runtime) GC(l *libcni.NetworkConfigList, known ...*Sandbox) error {
	args := &libcni.GCArgs{}
	for _, s := range known {
		args.ValidAttachments = append(args.ValidAttachments, types.GCAttachment{ContainerID: s.Conf.ContainerID, IfName: s.Conf.IfName})
	}
	return r.Node.Do(func() error { return r.CNI.GCNetworkList(context.Background(), l, args) })
}

// Check executes CHECK in the node's network namespace. Only other plugins can fail it: see [Runtime.Configured].
func (r *Runtime) Check(l *libcni.NetworkConfigList, s *Sandbox) error {
	return r.Node.Do(func() error { return r.CNI.CheckNetworkList(context.Background(), l, s.Conf) })
}

// AddressesOf returns the addresses of a CNI result, with their prefix lengths.
func AddressesOf(r *current.Result) (list []string) {
	for _, ip := range r.IPs {
		list = append(list, ip.Address.String())
	}
	return list
}

// Status executes the CNI command STATUS.
func (r *Runtime) Status(l *libcni.NetworkConfigList) error {
	return r.Node.Do(func() error { return r.CNI.GetStatusNetworkList(r.Cluster.T.Context(), l) })
}
