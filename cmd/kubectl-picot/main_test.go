// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// TestMain lets the test program be the plugin, so that the real kubectl can start it.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "kubectl-picot" {
		main()
		return
	}
	m.Run()
}

// The subtests share one API server, because its start takes longer than they do.
func TestThroughKubectl(t *testing.T) {
	c := startCluster(t)
	t.Run("the plugin reaches an agent wherever kubectl exec does", c.testWays)
	t.Run("each command needs only the verb create for exec", c.testCommands)
	t.Run("the plugin knows all global flags of kubectl", c.testGlobalFlags)
	t.Run("show prints only the rows of a namespace", c.testNamespace)
	t.Run("trace has the exit status of a drop", c.testExitCode)
	t.Run("a silent node times out after the fallback", c.testSilentNode)
	t.Run("the shell completes names", c.testCompletion)
	t.Run("no command advises a tenant to ask for a right", c.testTenant)
	// This one comes last, because it adds pods and endpoints.
	t.Run("trace follows a packet through routers", c.testRouters)
}

const objects = `
{apiVersion: v1, kind: Node, metadata: {name: node1}}
---
{apiVersion: v1, kind: Node, metadata: {name: node2}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: shop}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: operator, namespace: picot-system}}
---
{apiVersion: v1, kind: Pod, metadata: {name: agent, namespace: picot-system, labels: {app.kubernetes.io/name: picot-agent}},
  spec: {nodeName: node1, containers: [{name: agent, image: picot}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: node1, containers: [{name: c, image: i}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: cart, namespace: shop}, spec: {containers: [{name: c, image: i}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: db, namespace: shop}, spec: {clusterIP: None}}
---
{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: red}, spec: {id: 1, prefixes: [10.0.0.0/24], namespaceSelector: {}}}
---
{apiVersion: picot.dev/v1alpha1, kind: NetworkEndpoint, metadata: {name: port}, spec: {network: red, nodeName: node1, mac: "02:00:00:00:00:01"}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: workloads},
  roleRef: {kind: ClusterRole, name: cluster-admin}, subjects: [{kind: Group, name: creators}]}
`

// execRole has the rights that the documents name. Its arguments are a name, the verbs for pods/exec, and a subject.
const execRole = `
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: %[1]s, namespace: picot-system}, rules: [
  {apiGroups: [""], resources: [pods], verbs: [get, list]},
  {apiGroups: [""], resources: [pods/log], verbs: [get]},
  {apiGroups: [""], resources: [pods/exec], verbs: [%[2]s]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: %[1]s, namespace: picot-system},
  roleRef: {kind: Role, name: %[1]s}, subjects: [{%[3]s}]}
`

const (
	asCreator = "--as someone --as-group creators"
	// agentAnswer is the output of each command in the agent's pod.
	agentAnswer = `{"node": "node1", "verdict": "dropped"}` + "\n"
)

// cluster is a real API server with the pod of one agent, and a kubectl that has the plugin.
type cluster struct {
	*apitest.Server
	kubectl, bin string
	execs        atomic.Int32           // the commands that have reached the node
	answer       atomic.Pointer[string] // replaces agentAnswer
	// script, if set, returns the answer for each command line.
	script atomic.Pointer[func(line string) string]
}

func startCluster(t *testing.T) *cluster {
	testkit.SkipInCore(t, "kubectl")
	kubectl := filepath.Join(os.Getenv("KUBERNETES_BIN"), "kubectl")
	if os.Getenv("KUBERNETES_BIN") == "" {
		kubectl = testkit.RequireCached(t, "kubectl", "scripts/build-apiserver", "k8s.io/kubernetes/cmd/kubectl")
	}
	c := &cluster{Server: apitest.Start(t, apitest.Options{}), kubectl: kubectl, bin: t.TempDir()}
	self, err := os.Executable()
	testkit.Must(t, err)
	testkit.Must(t, os.Symlink(self, filepath.Join(c.bin, "kubectl-picot")))
	kubelet := httptest.NewTLSServer(http.HandlerFunc(c.serveKubelet))
	t.Cleanup(kubelet.Close)
	t.Cleanup(kubelet.CloseClientConnections) // the API server still waits for the silent command
	c.Apply(t, objects)
	c.Apply(t, fmt.Sprintf(execRole, "operator", "get, create", "kind: ServiceAccount, name: operator"))
	c.Apply(t, fmt.Sprintf(execRole, "getter", "get", "kind: User, name: getter"))
	c.Apply(t, fmt.Sprintf(execRole, "creators", "create", "kind: Group, name: creators"))
	c.Patch(t, "/api/v1/namespaces/picot-system/pods/agent/status", `{"status": {"phase": "Running"}}`)
	c.Patch(t, "/api/v1/nodes/node1/status", fmt.Sprintf(`{"status": {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
		"daemonEndpoints": {"kubeletEndpoint": {"Port": %d}}}}`, kubelet.Listener.Addr().(*net.TCPAddr).Port))
	testkit.Eventually(t, "the last role to be in force", func() error {
		_, err := c.run(t, "get pods -n picot-system "+asCreator)
		return err
	})
	return c
}

// serveKubelet answers the API server as a kubelet does, but runs no container. It never answers a command that has the
// word "silent".
func (c *cluster) serveKubelet(w http.ResponseWriter, r *http.Request) {
	if !strings.HasPrefix(r.URL.Path, "/exec/") {
		fmt.Fprintln(w, "a line of the log")
		return
	}
	if strings.Contains(r.URL.RawQuery, "silent") {
		<-r.Context().Done()
		return
	}
	if _, err := httpstream.Handshake(r, w, []string{"v4.channel.k8s.io"}); err != nil {
		return
	}
	opened := make(chan httpstream.Stream, 4)
	conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, replied <-chan struct{}) error {
		go func() {
			<-replied
			opened <- s
		}()
		return nil
	})
	if conn == nil {
		return
	}
	defer conn.Close()
	c.execs.Add(1)
	streams := []httpstream.Stream{<-opened} // for the exit status
	for _, name := range []string{corev1.ExecStdinParam, corev1.ExecStdoutParam, corev1.ExecStderrParam} {
		if r.URL.Query().Has(name) {
			streams = append(streams, <-opened)
		}
	}
	answer := *cmp.Or(c.answer.Load(), new(agentAnswer))
	if script := c.script.Load(); script != nil {
		answer = (*script)(strings.Join(r.URL.Query()[corev1.ExecCommandParam], " "))
	}
	for _, s := range streams {
		if s.Headers().Get(corev1.StreamType) == corev1.StreamTypeStdout {
			_, _ = io.WriteString(s, answer)
		}
		_ = s.Close()
	}
	<-conn.CloseChan()
}

// command returns kubectl with the arguments of a line, as the administrator. The words of env override its environment.
func (c *cluster) command(t *testing.T, line string, env ...string) *exec.Cmd {
	cmd := exec.CommandContext(testkit.Context(t), c.kubectl, strings.Fields(line)...)
	cmd.Env = append([]string{
		"PATH=" + c.bin + ":" + filepath.Join(testkit.Root(), "cmd/kubectl-picot") + ":/usr/bin:/bin",
		"HOME=" + c.bin, "KUBECONFIG=" + c.Kubeconfig, "GORACE=atexit_sleep_ms=0",
	}, env...)
	return cmd
}

// run runs kubectl, and returns its standard output. The error includes its standard error.
func (c *cluster) run(t *testing.T, line string, env ...string) (string, error) {
	var stderr strings.Builder
	cmd := c.command(t, line, env...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("kubectl %s: %w: %s%s", line, err, out, &stderr)
	}
	return string(out), err
}

// kubeconfig writes a file with the context "here", whose cluster and user have the same name.
func kubeconfig(t *testing.T, server clientcmdapi.Cluster, user clientcmdapi.AuthInfo) string {
	k := clientcmdapi.NewConfig()
	k.Clusters["here"] = &server
	k.AuthInfos["here"] = &user
	k.Contexts["here"] = &clientcmdapi.Context{Cluster: "here", AuthInfo: "here", Namespace: "shop"}
	k.CurrentContext = "here"
	file := filepath.Join(t.TempDir(), "kubeconfig")
	testkit.Must(t, clientcmd.WriteToFile(*k, file))
	return file
}
