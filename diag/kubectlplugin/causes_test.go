// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
)

func wantMatch(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("got %q, want %q", got, pattern)
	}
}

func warning(kind, name, reason, message string) corev1.Event {
	return corev1.Event{InvolvedObject: corev1.ObjectReference{Kind: kind, Name: name}, Reason: reason, Message: message, LastTimestamp: metav1.Now()}
}

// For a pod that cannot start, status prints the kubelet's Event or the container's own message.
func TestStatusNamesWhyAPodDoesNotStart(t *testing.T) {
	pull := &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff", Message: `Back-off pulling image "picot": ErrImagePull: 401 Unauthorized`}
	for _, x := range []struct {
		events      warnings
		waits       *corev1.ContainerStateWaiting
		ended, want string
	}{
		{events: warnings{warning("Pod", "a", "FailedMount", `MountVolume.SetUp failed for volume "cni-conf" : /etc/cni/net.d is not a directory`)},
			want: `FailedMount: .*not a directory: set the chart's value platform`},
		{events: warnings{warning("Pod", "other", "FailedMount", "x"), warning("Pod", "a", "FailedCreatePodSandBox", "no pause image")},
			want: `FailedCreatePodSandBox: no pause image: remove`},
		{events: warnings{warning("Pod", "a", "Failed", "Error: ImagePullBackOff")}, waits: pull,
			want: `401 Unauthorized: correct the chart's values image`},
		{ended: "starting\npicot: disk full\n", want: `container install-cni of pod a ended with status 1: picot: disk full: `},
		{ended: `picot: write to volume "cni-conf": disk full`, want: `disk full: remove this cause`},
		{events: warnings{warning("Pod", "a", "FailedCreatePodSandBox", `failed to pull image "pause"`)}, want: `"pause": remove this cause`},
	} {
		p := pod("a", "node1", corev1.PodPending, "PodInitializing")
		p.Spec.Volumes = []corev1.Volume{{Name: "cni-conf"}}
		p.Status.InitContainerStatuses = []corev1.ContainerStatus{{Name: "install-cni", State: corev1.ContainerState{Waiting: x.waits}}}
		if x.ended != "" {
			p.Status.InitContainerStatuses = []corev1.ContainerStatus{{
				Name: "install-cni", LastTerminationState: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 1, Message: x.ended}},
			}}
		}
		f := facts{agentPods: []corev1.Pod{p}, warnings: x.events}
		a := agentsOf(f.agentPods)[0]
		wantMatch(t, f.silentAgent(a, errors.New(a.problem)).Text(), x.want)
		c := cluster{warnings: x.events}
		wantMatch(t, c.whyNoController(finding.Finding{}, f.agentPods).Text(), x.want)
	}
}

// A node without a pod network is never Ready, so that state must not hide why its agent is silent.
func TestStatusBlamesTheNodeOnlyIfItCannotRunAnAgent(t *testing.T) {
	for message, want := range map[string]finding.Code{
		"container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady": finding.AgentNotRunning,
		"[container runtime is down, container runtime network not ready: NetworkReady=false]": finding.NodeNotReady,
		"Kubelet stopped posting node status.":                                                 finding.NodeNotReady,
	} {
		node := corev1.Node{Name: "node1"}
		node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionFalse, Message: message}}
		f := facts{nodes: []corev1.Node{node}, agentPods: []corev1.Pod{pod("a", "node1", corev1.PodPending, "ImagePullBackOff")}}
		a := agentsOf(f.agentPods)[0]
		if got := f.silentAgent(a, errors.New(a.problem)); got.Code != want {
			t.Errorf("%s: got %s, want %s", message, got.Code, want)
		}
	}
}

func TestStatusNamesWhyPodsAreNotCreated(t *testing.T) {
	const refusal = `Error creating: pods "x" is forbidden: violates PodSecurity "baseline:latest"`
	const want = `cannot create pods: pods .*violates PodSecurity.*enforce=privileged`
	c := testOn(t, func(w http.ResponseWriter, _ *http.Request) {
		answerWith(w, json.RawMessage(`{"items": [{"metadata": {"name": "picot-agent"}, "status": {"desiredNumberScheduled": 2, "updatedNumberScheduled": 1}}]}`))
	}).cluster
	c.warnings = warnings{warning("DaemonSet", "picot-agent", "FailedCreate", refusal), warning("ReplicaSet", "picot-controller-1", "FailedCreate", refusal)}
	wantMatch(t, c.noPods("picot-agent").Error(), want)
	wantMatch(t, c.whyNoController(finding.Finding{}, nil).Text(), want)
	wantMatch(t, strings.Join(c.podsNotCreated(t.Context(), "picot-agent", c.pods).Strings(), ""), want)
	c.pods = []corev1.Pod{{CreationTimestamp: metav1.NewTime(time.Now().Add(time.Minute))}}
	if list := c.podsNotCreated(t.Context(), "picot-agent", c.pods); len(list) > 0 {
		t.Errorf("a refusal that has ended is reported: %v", list)
	}
}

// If a program can write neither its Lease nor Events, only its log has the cause.
func TestStatusNamesTheLogOfASilentProgram(t *testing.T) {
	var f facts
	silent := agent{node: "node1", namespace: "network", pod: "a"}
	wantMatch(t, f.silentAgent(silent, errors.New("no renewal")).Remedy, "kubectl -n network logs a -c agent$")

	var c cluster
	replica := readyAgent("c", "node1")
	replica.Namespace = "network"
	wantMatch(t, c.whyNoController(finding.Finding{}, []corev1.Pod{replica}).Remedy, "kubectl -n network logs c")
}

// The kubelet gives a cached image only to a pod whose own namespace has the credentials with which it was pulled.
func TestTestPodsGetTheAgentsPullSecrets(t *testing.T) {
	secrets := map[string]corev1.Secret{"picot-system/registry": {Type: corev1.SecretTypeDockerConfigJson, Data: map[string][]byte{"key": []byte("secret")}}}
	agentPod := pod("agent", "node1", corev1.PodRunning, "")
	agentPod.Namespace = "picot-system"
	agentPod.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: "missing"}, {Name: "registry"}}
	pulled := 0
	test := testOn(t, func(w http.ResponseWriter, r *http.Request) {
		parts := strings.Split(strings.TrimPrefix(r.URL.Path, "/api/v1/namespaces/"), "/")
		var p corev1.Pod
		var s corev1.Secret
		switch request := r.Method + " " + path.Join(parts[1:]...); request {
		case "GET pods/agent":
			answerWith(w, agentPod)
			return
		case "GET secrets/missing":
			http.NotFound(w, r)
			return
		case "GET secrets/registry":
			answerWith(w, secrets[parts[0]+"/registry"])
			return
		case "POST secrets":
			_ = json.NewDecoder(r.Body).Decode(&s)
			secrets[parts[0]+"/"+s.Name] = s
		case "POST pods":
			_ = json.NewDecoder(r.Body).Decode(&p)
			for _, ref := range p.Spec.ImagePullSecrets {
				s = secrets[parts[0]+"/"+ref.Name]
				if s.Type == corev1.SecretTypeDockerConfigJson && string(s.Data["key"]) == "secret" {
					pulled++
				}
			}
		}
		answerWith(w, struct{}{})
	})
	test.nodes = []string{"node1"}
	test.timeout = 0
	if err := test.start(t.Context()); err != nil || pulled != 3 {
		t.Errorf("%d of 3 pods can pull their image: %v", pulled, err)
	}
	test.name = "tenant"
	test.guest = "id"
	test.pullSecrets(t.Context(), &agentPod)
	if _, copied := secrets["tenant/registry"]; copied {
		t.Error("the Secret was copied into a tenant's namespace")
	}
}
