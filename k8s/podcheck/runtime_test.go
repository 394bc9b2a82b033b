// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/types"
	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
	cniapi "picot.dev/picot/k8s/cni/api"
)

// containerRuntime runs the real CNI plugins in network namespaces, for the agent of a rig. A rig's clock stands still
// while one of its goroutines waits for a process or a socket, so the runtime's goroutines are outside the rig.
type containerRuntime struct {
	cni    *libcni.CNIConfig
	runDir string
	// sandboxes counts the sandboxes. Each has its own ID, because the kernel removes the devices of the last one later.
	sandboxes int
	// These channels lead into and out of the rig.
	jobs     chan func() error
	results  chan error
	requests chan *http.Request
	answers  chan *httptest.ResponseRecorder
}

// newContainerRuntime must be called outside a rig.
func newContainerRuntime(t *testing.T) *containerRuntime {
	testkit.SkipInCore(t, "the reference CNI plugins")
	testkit.RequireRoot(t)
	reference := testkit.RequireCached(t, "cni-plugins", "scripts/build-tool", "cni-plugins")
	dir := t.TempDir()
	t.Setenv("PICOT_RUN_DIR", dir)
	testkit.Must(t, os.Symlink(testkit.Program(t, "picot-cni"), filepath.Join(dir, "picot")))
	node, err := netns.New()
	testkit.Must(t, err)
	listener, err := net.Listen("unix", control.Socket(dir))
	testkit.Must(t, err)
	x := &containerRuntime{
		cni: libcni.NewCNIConfigWithCacheDir([]string{dir, reference}, t.TempDir(), nil), runDir: dir,
		jobs: make(chan func() error), results: make(chan error),
		requests: make(chan *http.Request), answers: make(chan *httptest.ResponseRecorder),
	}
	go func() { _ = http.Serve(listener, x) }() // ends with the listener
	go func() {
		for job := range x.jobs {
			x.results <- node.Do(job)
		}
	}()
	t.Cleanup(func() {
		close(x.jobs)
		testkit.Must(t, listener.Close(), node.Close())
	})
	return x
}

// ServeHTTP passes a request of the plugin into the rig.
func (x *containerRuntime) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	body, err := io.ReadAll(request.Body)
	if err != nil {
		return // the plugin has given up
	}
	x.requests <- httptest.NewRequest(request.Method, request.URL.Path, bytes.NewReader(body))
	answer := <-x.answers
	w.WriteHeader(answer.Code)
	_, _ = answer.Body.WriteTo(w) // the plugin reports a missing answer
}

// do runs a job in the node's network namespace, and lets the rig's agent answer the plugin meanwhile.
func (x *containerRuntime) do(r *rig, job func() error) error {
	defer time.Sleep(time.Second)
	x.jobs <- job
	for {
		select {
		case request := <-x.requests:
			x.answers <- r.Serve(request)
		case err := <-x.results:
			return err
		}
	}
}

// cniCall is one configuration list that the runtime or Multus runs for a pod.
type cniCall struct {
	list, ifname string
	ips          []string
	mac          string
}

// start returns the error with which a pod fails to start. Like the kubelet it tries again with a new sandbox, up to
// the given number of attempts. host-local then offers its next address.
func (x *containerRuntime) start(r *rig, pod *corev1.Pod, attempts int, calls ...cniCall) (err error) {
	r.API.Put(pod.DeepCopy())
	testkit.Must(r.T, os.RemoveAll(cniapi.LeaseDir(x.runDir)))
	for {
		x.sandboxes++
		err = x.do(r, func() error { return x.add(pod, calls) })
		// The plugin waits only seconds for its first answer, which a busy machine can exceed.
		if failure, ok := errors.AsType[*types.Error](err); !ok || !strings.HasPrefix(failure.Msg, "ask the agent of this node") {
			attempts--
		}
		if err == nil || attempts == 0 {
			return err
		}
		_ = x.do(r, func() error { return x.del(pod, calls) }) // host-local also fails DEL for an invalid range
	}
}

// add creates a sandbox with the pod's eth0, and runs ADD for each call. The sandbox ends with it.
func (x *containerRuntime) add(pod *corev1.Pod, calls []cniCall) error {
	sandbox, err := netns.New()
	if err != nil {
		return err
	}
	defer sandbox.Close()
	eth0 := &netlink.Veth{Name: "eth0", PeerName: "cluster0"}
	address := &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(pod.Status.PodIPs[0].IP))}
	if err := errors.Join(sandbox.Netlink().LinkAdd(eth0), sandbox.Netlink().AddrAdd(eth0, address)); err != nil {
		return err
	}
	for _, call := range calls {
		list, err := libcni.NetworkConfFromBytes([]byte(call.list))
		if err == nil {
			_, err = x.cni.AddNetworkList(context.Background(), list, x.runtimeConf(call, pod, sandbox.Path()))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// del runs DEL of picot, the only plugin that leaves something outside a sandbox.
func (x *containerRuntime) del(pod *corev1.Pod, calls []cniCall) (errs error) {
	for _, call := range calls {
		list, err := libcni.NetworkConfFromBytes([]byte(call.list))
		if err == nil {
			list.Plugins = list.Plugins[:1]
			err = x.cni.DelNetworkList(context.Background(), list, x.runtimeConf(call, pod, ""))
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

// runtimeConf passes a pod's requests as Multus does: as capabilities, and also in CNI_ARGS.
func (x *containerRuntime) runtimeConf(c cniCall, pod *corev1.Pod, sandbox string) *libcni.RuntimeConf {
	conf := &libcni.RuntimeConf{
		ContainerID: fmt.Sprint("sandbox", x.sandboxes), NetNS: sandbox, IfName: c.ifname,
		CapabilityArgs: map[string]any{cniapi.PodAnnotations: pod.Annotations},
		Args:           [][2]string{{"IgnoreUnknown", "1"}, {"K8S_POD_NAMESPACE", pod.Namespace}, {"K8S_POD_NAME", pod.Name}},
	}
	if len(c.ips) > 0 {
		conf.CapabilityArgs["ips"] = c.ips
		conf.Args = append(conf.Args, [2]string{"IP", strings.Join(c.ips, ",")})
	}
	if c.mac != "" {
		conf.CapabilityArgs["mac"] = c.mac
		conf.Args = append(conf.Args, [2]string{"MAC", c.mac})
	}
	return conf
}
