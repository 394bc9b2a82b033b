// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

// connectivity holds the state of one run of "kubectl picot connectivity test". "connectivity perf" uses the same
// namespace, network and pods.
type connectivity struct {
	*cluster
	log     io.Writer
	nodes   []string
	network string
	timeout time.Duration

	chosenNamespace bool // the user has set --namespace

	name   string // the name of the test's namespace; the names of the test's Networks start with it
	pods   []*testPod
	mtu    int  // spec.mtu of the test's Networks, or 0 for the default
	multus bool // whether Multus attaches pods to networks in this cluster
	// guest is set only if the test runs in an existing namespace. It is a random ID in the names and labels of
	// the test's objects.
	guest string

	id      string // the random name of this run
	image   string
	secrets []corev1.LocalObjectReference // the pods' imagePullSecrets

	probesBy time.Time // the deadline for waiting until the agents' probes reveal why a check failed
	logging  sync.Mutex
}

func (t *connectivity) progress(format string, a ...any) {
	t.logging.Lock()
	defer t.logging.Unlock()
	fmt.Fprintln(t.log, cli.OneLine(fmt.Sprintf(format, a...)))
}

// testPod is a pod that the connectivity test creates.
type testPod struct {
	name, node, network string
	endpoint            v1alpha1.NetworkEndpoint
	primary             netip.Addr // the pod's first address in the cluster's primary network
	cpuLimit            string     // a limit that the cluster has added, such as that of a LimitRange
	problem             string     // the reason why the test pod is not ready; empty if it is ready
	gaveUp              bool       // true if the pod failed to start so often that the test no longer waits for it
}

const (
	testLabel = "picot.dev/connectivity-test"
	// The test networks use an IPv4 prefix from the benchmarking range (RFC 2544) and a unique local IPv6
	// prefix.
	testPrefix4, testPrefix6 = "198.18.0.0/20", "fd70:6963:6f74::/64"
)

// useNamespace creates a namespace for the test. If the user has chosen a namespace, or the tested network would not
// admit a new one, the test uses kubectl's current namespace instead.
func (t *connectivity) useNamespace(ctx context.Context, id string) error {
	own := map[string]string{testLabel: "", "pod-security.kubernetes.io/enforce": "restricted", corev1.LabelMetadataName: id}
	if t.network != "" {
		n, err := t.api.Networks().Get(ctx, t.network, metav1.GetOptions{})
		if err != nil {
			return fmt.Errorf("--network: %w", err)
		}
		if t.chosenNamespace || !admits(n, own) {
			ns, err := t.core.Namespaces().Get(ctx, t.namespace, metav1.GetOptions{})
			if err != nil {
				return fmt.Errorf("--namespace: %w", err)
			}
			if !admits(n, ns.Labels) {
				return model.Fault{
					Cause:  fmt.Sprintf("the namespaceSelector of Network %s does not select namespace %s", n.Name, ns.Name),
					Remedy: "choose another with --namespace",
				}
			}
			t.name, t.guest = ns.Name, id
			return nil
		}
	}
	// Record the namespace's name before creating it, so that cleanUp deletes the namespace even if the API
	// server's response is lost.
	t.name = id
	_, err := t.core.Namespaces().Create(ctx, &corev1.Namespace{Name: id, Labels: own}, metav1.CreateOptions{})
	if apierrors.IsForbidden(err) || apierrors.IsAlreadyExists(err) {
		t.name = "" // cleanUp must not delete a namespace that the test did not create
	}
	if err != nil {
		return fmt.Errorf("create namespace: %w", err)
	}
	return nil
}

// admits reports whether a namespace with these labels may join a network.
func admits(n *v1alpha1.Network, namespace labels.Set) bool {
	if n.Spec.NamespaceSelector == nil {
		return false
	}
	selector, err := metav1.LabelSelectorAsSelector(n.Spec.NamespaceSelector.Standard())
	return err == nil && selector.Matches(namespace)
}

// start creates the namespace, the networks and the pods, and waits for the pods. A pod that does not become
// ready is reported later as a failed check, not as an error.
func (t *connectivity) start(ctx context.Context) error {
	if err := t.prepare(ctx); err != nil {
		return err
	}
	t.addPod(t.nodes[0])
	for _, node := range t.nodes {
		t.addPod(node)
	}
	if t.network == "" {
		other := &testPod{name: "other", node: t.nodes[len(t.nodes)-1], network: t.id + "-b"}
		if err := t.addNetwork(ctx, other.network); err != nil {
			return err
		}
		t.pods = slices.Insert(t.pods, 0, other)
	}
	return t.createPods(ctx)
}

// prepare finds the pods' image, and creates their namespace and the tested network unless these exist.
func (t *connectivity) prepare(ctx context.Context) error {
	agentPod, err := t.agentPod(ctx)
	if err != nil {
		return err
	}
	t.id = fmt.Sprintf("picot-test-%05x", rand.N(1<<20))
	if err := t.useNamespace(ctx, t.id); err != nil {
		return err
	}
	t.progress("starting pods on %s in namespace %s ...", strings.Join(t.nodes, ", "), t.name)
	t.image = agentPod.Spec.Containers[0].Image
	t.secrets = t.pullSecrets(ctx, agentPod)
	if t.network != "" {
		return nil
	}
	return t.addNetwork(ctx, t.id+"-a")
}

// addPod plans a pod in the tested network.
func (t *connectivity) addPod(node string) *testPod {
	p := &testPod{name: fmt.Sprintf("%s-%d", cmp.Or(t.guest, "pod"), len(t.pods)), node: node, network: cmp.Or(t.network, t.id+"-a")}
	t.pods = append(t.pods, p)
	return p
}

// createPods creates the planned pods, and waits for them.
func (t *connectivity) createPods(ctx context.Context) error {
	for _, p := range t.pods {
		pod := p.object(t.image)
		pod.Spec.ImagePullSecrets = t.secrets
		pod.Labels = map[string]string{testLabel: t.id}
		if t.multus {
			if err := t.attachByMultus(ctx, pod, p.network); err != nil {
				return err
			}
		}
		create := func() error {
			_, err := t.core.Pods(t.name).Create(ctx, pod, metav1.CreateOptions{})
			return err
		}
		// Retry creating the pod, because the API server refuses pods until their new namespace has a service
		// account.
		if err := retry(ctx, serviceAccountWithin, create, apierrors.IsForbidden); err != nil {
			return fmt.Errorf("create pod: %w", err)
		}
	}
	return t.wait(ctx)
}

// attachByMultus creates a NetworkAttachmentDefinition for the network and annotates the pod to request it.
func (t *connectivity) attachByMultus(ctx context.Context, pod *corev1.Pod, network string) error {
	name := cmp.Or(t.guest, network)
	pod.Annotations = map[string]string{"k8s.v1.cni.cncf.io/networks": name}
	// picot ignores the field "bridge". Harvester refuses a definition that names none of its bridges.
	config := fmt.Sprintf(`{"cniVersion": "1.0.0", "type": "picot", "name": %q, "network": %[1]q, "bridge": "mgmt-br"}`, network)
	body := fmt.Appendf(nil, `{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": {"name": %q}, "spec": {"config": %q}}`, name, config)
	err := t.core.RESTClient().Post().AbsPath("/apis/k8s.cni.cncf.io/v1/namespaces", t.name, "network-attachment-definitions").
		SetHeader("Content-Type", "application/json").Body(body).Do(ctx).Error()
	switch {
	case err == nil, apierrors.IsAlreadyExists(err):
		return nil
	case apierrors.IsNotFound(err):
		return model.Fault{
			Cause:  fmt.Sprintf("create NetworkAttachmentDefinition: %v", err),
			Remedy: "check that Multus is installed",
		}
	}
	return fmt.Errorf("create NetworkAttachmentDefinition: %w", err)
}

// fitMTU lowers the MTU of the test's Networks to that of an agent's native paths. It ignores a limit that only the
// probes have found, because the test should fail if the fabric carries less than the nodes' own links.
func (t *connectivity) fitMTU(paths []status.Node) {
	const minimum = 1280 // the test's Networks have an IPv6 prefix
	for _, n := range paths {
		if n.MTU != 0 && n.PathMTU == 0 && n.MTU < cmp.Or(t.mtu, model.DefaultMTU) {
			t.mtu = max(n.MTU, minimum)
		}
	}
}

// addNetwork creates a Network that only the test's namespace may join.
func (t *connectivity) addNetwork(ctx context.Context, name string) error {
	only := &v1alpha1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: t.name}}
	n := &v1alpha1.Network{
		APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetwork,
		Name: name, Labels: map[string]string{testLabel: ""},
		// The allow-disruption annotation lets the test delete its Network at once, even if the controller
		// has not yet noticed that the Network's endpoints are gone.
		Annotations: map[string]string{wellknown.AllowDisruptionAnnotation: "true"},
		Spec:        v1alpha1.NetworkSpec{NamespaceSelector: only, Prefixes: []v1alpha1.Prefix{testPrefix4, testPrefix6}, MTU: int32(t.mtu)},
	}
	if _, err := t.api.Networks().Create(ctx, n, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create Network: %w", err)
	}
	return nil
}

func (p *testPod) object(image string) *corev1.Pod {
	return &corev1.Pod{
		Name: p.name, Annotations: map[string]string{wellknown.NetworksAnnotation: p.network},
		Spec: corev1.PodSpec{
			NodeName: p.node, RestartPolicy: corev1.RestartPolicyNever, TerminationGracePeriodSeconds: new(int64(0)),
			AutomountServiceAccountToken: new(false), EnableServiceLinks: new(false), DNSPolicy: corev1.DNSDefault,
			Tolerations: []corev1.Toleration{{Operator: corev1.TolerationOpExists}},
			SecurityContext: &corev1.PodSecurityContext{
				RunAsNonRoot: new(true), RunAsUser: new(int64(65534)), SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
				// The sysctl ping_group_range lets the test pod send pings without CAP_NET_RAW.
				Sysctls: []corev1.Sysctl{{Name: "net.ipv4.ping_group_range", Value: "0 2147483647"}},
			},
			Containers: []corev1.Container{{
				Name: "agent", Image: image, Command: []string{"/picot", "reach"}, ImagePullPolicy: corev1.PullIfNotPresent,
				// On a busy node the echo server listens some seconds after its container has started.
				StartupProbe: &corev1.Probe{
					TCPSocket:     &corev1.TCPSocketAction{Port: intstr.FromInt32(status.EchoPort)},
					PeriodSeconds: 1, FailureThreshold: 600,
				},
				SecurityContext: &corev1.SecurityContext{AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}}},
			}},
		},
	}
}

// wait returns when every test pod is ready or has failed permanently, or when --timeout expires.
func (t *connectivity) wait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	printed := map[*testPod]string{}
	for waiting := slices.Clone(t.pods); ; {
		if err := t.inspect(ctx, waiting); err != nil {
			for _, p := range waiting {
				// Report the API error only for pods without a known problem, because a pod's own problem
				// tells the user more.
				p.problem = cmp.Or(p.problem, err.Error())
			}
		}
		for _, p := range waiting {
			if state := cmp.Or(p.problem, "ready"); state != printed[p] {
				t.progress("%s on %s: %s", p.name, p.node, state)
				printed[p] = state
			}
		}
		waiting = slices.DeleteFunc(waiting, func(p *testPod) bool { return p.problem == "" || p.gaveUp })
		if len(waiting) == 0 {
			return nil
		}
		if err := sleep(ctx, pollEvery/4); errors.Is(err, context.DeadlineExceeded) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// inspect updates, for each test pod, its NetworkEndpoint and the reason why it is not ready. It lists the
// objects instead of getting each one, because client-go allows only a few requests per second.
func (t *connectivity) inspect(ctx context.Context, pods []*testPod) error {
	all, err := t.core.Pods(t.name).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	endpoints, err := t.api.Endpoints(t.name).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list NetworkEndpoints: %w", err)
	}
	events, err := t.core.Events(t.name).List(ctx, metav1.ListOptions{FieldSelector: "type=Warning"})
	// Events only add detail to error messages, so the test continues if the user may not list them.
	if err != nil && !apierrors.IsForbidden(err) {
		return err
	}
	objects := map[string]corev1.Pod{}
	warnings := map[string]string{}
	starting := map[string]bool{}
	for _, p := range all.Items {
		objects[p.Name] = p
		starting[p.Name] = slices.ContainsFunc(p.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.Started != nil && !*s.Started })
	}
	failures := map[string]int32{}
	failedStarts := []string{"Failed", "FailedScheduling", "FailedMount", "FailedCreatePodContainer", "FailedCreatePodSandBox"}
	for _, e := range events.Items {
		warnings[e.InvolvedObject.Name] = ": " + fromPlugin(e.Message)
		if slices.Contains(failedStarts, e.Reason) {
			failures[e.InvolvedObject.Name] += max(e.Count, 1)
		}
	}
	for _, p := range pods {
		i := slices.IndexFunc(endpoints.Items, func(e v1alpha1.NetworkEndpoint) bool { return podOf(&e) == p.name })
		object := objects[p.name]
		p.primary, _ = netip.ParseAddr(object.Status.PodIP) // it is empty until the pod runs
		p.cpuLimit = cpuLimit(&object)
		switch phase := object.Status.Phase; {
		case phase != corev1.PodRunning:
			p.problem = "the pod is " + cmp.Or(string(phase), "gone") + warnings[p.name]
			p.gaveUp = phase == corev1.PodFailed || failures[p.name] >= maxFailures
		case starting[p.name]:
			p.problem = "its echo server does not listen yet"
		case i < 0:
			p.problem = "the pod has no NetworkEndpoint"
		case !meta.IsStatusConditionTrue(endpoints.Items[i].Status.Conditions, v1alpha1.ConditionReady):
			p.problem = "its NetworkEndpoint is not ready"
		default:
			p.endpoint = endpoints.Items[i]
			p.problem = ""
		}
	}
	return nil
}

// cpuLimit returns the CPU limit of a test pod's own container, or "" if it has none.
func cpuLimit(p *corev1.Pod) string {
	for _, c := range p.Spec.Containers {
		if limit := c.Resources.Limits.Cpu(); c.Name == "agent" && !limit.IsZero() {
			return limit.String()
		}
	}
	return ""
}

// maxFailures is the number of failed starts after which the test stops waiting for a pod. The first attempt
// may fail only because the node does not know the new network yet.
const maxFailures = 3

// serviceAccountWithin is how long the test waits for the default service account of a new namespace.
const serviceAccountWithin = 20 * time.Second

// retry calls f again as long as again returns true for its result, but for at most the given time.
func retry(ctx context.Context, within time.Duration, f func() error, again func(error) bool) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		err := f()
		if !again(err) {
			return err
		}
		if ended := sleep(ctx, pollEvery/4); ended != nil {
			return cmp.Or(err, ended)
		}
	}
}

// cleanUp deletes the objects that the test created, even if the command was interrupted.
func (t *connectivity) cleanUp() error {
	if t.name == "" {
		return nil
	}
	ctx := context.Background()
	if t.guest != "" {
		return t.leaveNamespace(ctx)
	}
	t.progress("deleting namespace %s ...", t.name)
	gone := func(remove, get func() error) error {
		if err := remove(); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
		err := retry(ctx, time.Minute, get, func(err error) bool { return err == nil })
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	}
	err := gone(func() error { return t.core.Namespaces().Delete(ctx, t.name, metav1.DeleteOptions{}) },
		func() error {
			_, err := t.core.Namespaces().Get(ctx, t.name, metav1.GetOptions{})
			return err
		})
	// If the test created its own Networks, delete them now. The namespace had to be deleted first, because
	// it contained endpoints that used these Networks.
	if t.network == "" {
		for _, name := range []string{t.name + "-a", t.name + "-b"} {
			err = errors.Join(err, gone(func() error { return t.api.Networks().Delete(ctx, name, metav1.DeleteOptions{}) },
				func() error {
					_, err := t.api.Networks().Get(ctx, name, metav1.GetOptions{})
					return err
				}))
		}
	}
	if err != nil {
		return fmt.Errorf("clean up: %w: delete the namespace %s and the Networks with the label %s", err, t.name, testLabel)
	}
	return nil
}

// leaveNamespace deletes the test's objects from a namespace that existed before the test.
func (t *connectivity) leaveNamespace(ctx context.Context) error {
	t.progress("deleting the pods in namespace %s ...", t.name)
	err := t.core.Pods(t.name).DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{LabelSelector: testLabel + "=" + t.guest})
	if t.multus {
		definition := t.core.RESTClient().Delete().AbsPath("/apis/k8s.cni.cncf.io/v1/namespaces", t.name, "network-attachment-definitions", t.guest)
		if failed := definition.Do(ctx).Error(); !apierrors.IsNotFound(failed) {
			err = errors.Join(err, failed)
		}
	}
	if err != nil {
		return fmt.Errorf("clean up: %w: delete the objects in namespace %s whose names begin with %s", err, t.name, t.guest)
	}
	return nil
}
