// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/diag/show"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// execRecorder is an API server with two agents, and the pod web in the Network red. It records each command for an
// agent's pod, and refuses to run it.
type execRecorder struct {
	mu       sync.Mutex
	commands []string
}

func (e *execRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.URL.Path
	switch {
	case strings.HasSuffix(path, "/exec"):
		e.mu.Lock()
		defer e.mu.Unlock()
		e.commands = append(e.commands, strings.Join(r.URL.Query()["command"], " "))
		http.Error(w, "refused", http.StatusForbidden)
	case r.URL.Query().Get("labelSelector") == agentLabel:
		answerWith(w, corev1.PodList{Items: []corev1.Pod{runningPod("agent1", "node1"), runningPod("agent2", "node2")}})
	case strings.HasSuffix(path, "/pods/web"):
		answerWith(w, runningPod("web", "node1"))
	case strings.HasSuffix(path, "/networks"):
		red := v1alpha1.Network{Name: "red"}
		answerWith(w, v1alpha1.NetworkList{Items: []v1alpha1.Network{red}})
	case strings.HasSuffix(path, "/default/networkendpoints"):
		endpoint := v1alpha1.NetworkEndpoint{Namespace: "default", Name: "web.net1"}
		endpoint.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "web", Controller: new(true)}}
		endpoint.Spec.Network = "red"
		endpoint.Spec.NodeName = "node1"
		answerWith(w, v1alpha1.NetworkEndpointList{Items: []v1alpha1.NetworkEndpoint{endpoint}})
	default:
		answerWith(w, metav1.List{})
	}
}

func runningPod(name, node string) corev1.Pod {
	return corev1.Pod{
		Namespace: "default", Name: name,
		Spec:   corev1.PodSpec{NodeName: node},
		Status: corev1.PodStatus{Phase: corev1.PodRunning},
	}
}

// runPlugin runs kubectl picot against an execRecorder. It returns the output, and the commands for the agents' pods.
func runPlugin(t *testing.T, args ...string) (output string, commands []string, err error) {
	t.Helper()
	t.Setenv("KUBECONFIG", os.DevNull)
	recorder := &execRecorder{}
	server := httptest.NewServer(recorder)
	var out strings.Builder
	c := Command()
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(SpellOutLogLevel(append([]string{"--server=" + server.URL}, args...)))
	err = c.ExecuteContext(t.Context())
	server.Close()
	return out.String(), slices.Compact(recorder.commands), err
}

func TestFlagsReachTheNodes(t *testing.T) {
	for line, want := range map[string]string{
		"show fdb --network red":                         "show fdb --network=red --output=table",
		"show fdb --network red -o yaml":                 "show fdb --network=red --output=json",
		"show --nodes node2 ports --sort rx -o wide":     "show ports --sort=rx --output=wide",
		"doctor -q --transport native --uplink eth1,en*": "doctor --quiet=true --transport=native --uplink=eth1,en* --output=table",
		"doctor --cpus 1,2 --workers auto -o yaml":       "doctor --cpus=1,2 --workers=auto --output=json",
		"observe -A":                            "observe --output=json",
		"show drops -n shop --sort frames":      "show status --output=json",
		"show nodes -n shop":                    "show nodes --output=table",
		"show drops --namespace=":               "show drops --output=table",
		"doctor -n shop":                        "doctor --output=table",
		"observe -A -n shop":                    "observe --output=json",
		"observe --namespace=":                  "observe --output=json",
		"pcap -n shop default/web -w -":         "pcap --heartbeats --port default/web.net1",
		"show moves -n shop":                    "show moves --output=json",
		"pcap web --dropped --duration 1m -w -": "pcap --heartbeats --port default/web.net1 --dropped=true --duration=1m0s",
	} {
		t.Run(line, func(t *testing.T) {
			_, got, err := runPlugin(t, strings.Fields(line)...)
			if !slices.Equal(got, []string{"/picot " + want}) {
				t.Errorf("the nodes got %q, want %q (error: %v)", got, want, err)
			}
		})
	}
}

func TestPluginPrintsYAML(t *testing.T) {
	for line, key := range map[string]string{"status": "ready", "version": "client", "show fdb": "nodes", "doctor": "nodes"} {
		t.Run(line, func(t *testing.T) {
			out, _, err := runPlugin(t, strings.Fields(line+" -o yaml")...)
			if err != nil && !errors.Is(err, ErrReported) {
				t.Fatal(err)
			}
			var document map[string]any
			if err := yaml.Unmarshal([]byte(out), &document); err != nil {
				t.Fatal(err)
			}
			if document[key] == nil || strings.HasPrefix(out, "{") {
				t.Errorf("want YAML with the key %s, got\n%s", key, out)
			}
		})
	}
}

func TestATypoGetsOneError(t *testing.T) {
	for line, want := range map[string]string{
		"show ports -o jsno":       `--output "jsno": give table, wide, json or yaml`,
		"status -o yml":            `--output "yml": give table, json or yaml`,
		"doctor -o wide":           `--output "wide": give table, json or yaml`,
		"show prots -o json":       "did you mean drops or ports?",
		"show neigh --address web": "give an IP address or a MAC",
		"show fdb red":             `unknown command "red"`,
		"show fdb --netwrok red":   "did you mean --network?",
		"show fdb --network rde":   "Network rde does not exist: did you mean red?",
		"show nodes --network red": "the view nodes has no rows of networks",
		"show ports --watch":       "--watch: it works on a node only",
		"show ports --sort rxx":    "all 2 nodes: ",
		"doctor --uplnk eth0":      "did you mean --uplink?",
		"doctor --max-ports 1k":    "must be an integer",
		"pcap web --droped":        "did you mean --dropped?",
		"pcap web --ip=":           "--ip is given, but empty",
		"pcap --dropped":           "name one pod",
		"page":                     "name one node",
		"status --ouptut yaml":     "did you mean --output?",
	} {
		t.Run(line, func(t *testing.T) {
			out, _, err := runPlugin(t, strings.Fields(line)...)
			if out != "" || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got the output %q and the error %v, want only the error %s", out, err, want)
			}
		})
	}
}

func TestAFlagWithoutEffectInACombinationIsRefused(t *testing.T) {
	for line, want := range map[string]string{
		"observe -A --pod web":           "--all-namespaces contradicts",
		"show fdb --node-timeout 0":      "--node-timeout 0s: must be positive",
		"trace web 10.0.0.1 -v -o json":  "--verbose has no effect with -o json",
		"connectivity test --timeout 0":  "--timeout 0s: must be positive",
		"version --client --agents mine": "--agents has no effect with --client",
	} {
		t.Run(line, func(t *testing.T) {
			out, commands, err := runPlugin(t, strings.Fields(line)...)
			if out != "" || len(commands) > 0 || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got the output %q and the error %v, want only the error %s", out, err, want)
			}
		})
	}
}

// The client tells the API server the time limit of each request.
func TestRequestTimeoutAlsoRaisesTheLimit(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if limit := r.URL.Query().Get("timeout"); limit != "" && limit != "5m0s" {
			t.Errorf("%s has the limit %s", r.URL.Path, limit)
		}
		answerWith(w, metav1.List{})
	}))
	defer server.Close()
	_, _, err := runPlugin(t, "status", "--request-timeout=5m", "--server="+server.URL)
	if !strings.Contains(fmt.Sprint(err), "--agents") {
		t.Errorf("got %v, want the error of a cluster without picot", err)
	}
}

func TestUnknownLetterGetsNoHint(t *testing.T) {
	_, _, err := runPlugin(t, "trace", "-x", "yaml")
	if err == nil || strings.Contains(err.Error(), "did you mean") {
		t.Errorf("got %v, want an error without a hint", err)
	}
}

func TestPluginHasTheFlagVersion(t *testing.T) {
	out, _, err := runPlugin(t, "--version")
	want := "kubectl picot " + cli.ReadVersion().String() + "\n"
	if out != want {
		t.Errorf("got %q, want %q (error: %v)", out, want, err)
	}
}

// With --wait, status repeats its requests, and a large cluster has 150,000 pods.
func TestStatusDoesNotListAllPods(t *testing.T) {
	set := appsv1.DaemonSet{Name: "picot-agent"}
	set.Spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateDaemonSet{MaxSurge: new(intstr.FromInt32(1))}
	pod := runningPod("agent1", "node1")
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "DaemonSet", Name: set.Name, Controller: new(true)}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		switch {
		case query.Get("labelSelector") == agentLabel && strings.HasSuffix(r.URL.Path, "/pods"):
			answerWith(w, corev1.PodList{Items: []corev1.Pod{pod}})
		case strings.HasSuffix(r.URL.Path, "/daemonsets"):
			answerWith(w, appsv1.DaemonSetList{Items: []appsv1.DaemonSet{set}})
		case r.URL.Path == "/api/v1/pods" && !query.Has("fieldSelector"):
			t.Errorf("status lists all pods: %s", r.URL)
		default:
			answerWith(w, metav1.List{})
		}
	}))
	defer server.Close()
	_, _, err := runPlugin(t, "status", "--server="+server.URL)
	if !errors.Is(err, ErrReported) {
		t.Errorf("got %v, want the report of a cluster without a controller", err)
	}
}

func TestHelpAndCompletionKnowTheViews(t *testing.T) {
	for _, args := range [][]string{{"show", "--help"}, {"__complete", "show", ""}} {
		out, _, err := runPlugin(t, args...)
		for _, v := range show.Views() {
			if !strings.Contains(out, "Show "+v.Short) {
				t.Errorf("%q lacks the view %s (error: %v)", args, v.Name, err)
			}
		}
	}
	out, _, err := runPlugin(t, "__complete", "show", "fdb", "-o", "")
	if !strings.HasPrefix(out, "table\nwide\njson\nyaml\n") {
		t.Errorf("the formats are completed as %q (error: %v)", out, err)
	}
}
