// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/controller/names"
)

// This file finds the endpoints that an argument such as deployment/web stands for. It reads only objects that
// Kubernetes' role "view" may read.

// workloadKind is a kind of object that stands for endpoints. short is kubectl's abbreviation.
type workloadKind struct{ name, group, short string }

// workloadKinds returns the kinds in the order in which a name without a kind is looked up.
func workloadKinds() []workloadKind {
	return []workloadKind{
		{"Pod", "", "po"},
		{"Service", "", "svc"},
		{"VirtualMachine", "kubevirt.io", "vm"},
		{"VirtualMachineInstance", "kubevirt.io", "vmi"},
		{"Deployment", "apps", "deploy"},
		{"StatefulSet", "apps", "sts"},
		{"DaemonSet", "apps", "ds"},
		{"ReplicaSet", "apps", "rs"},
		{"Job", "batch", "job"},
		{v1alpha1.KindNetworkEndpoint, "picot.dev", "nep"},
	}
}

const kindsHint = "use pod, deployment, statefulset, daemonset, replicaset, job, service, vm, vmi or nep"

// kindNamed returns the kind for one of kubectl's spellings, such as "deploy" or "Deployments.apps".
func kindNamed(text string) (workloadKind, bool) {
	word, group, _ := strings.Cut(strings.ToLower(text), ".")
	for _, k := range workloadKinds() {
		long := strings.ToLower(k.name)
		spellings := []string{long, long + "s", k.short}
		if k.group == "kubevirt.io" || k.isEndpoint() {
			spellings = append(spellings, k.short+"s")
		}
		if slices.Contains(spellings, word) && slices.Contains([]string{"", k.group, k.version() + "." + k.group}, group) {
			return k, true
		}
	}
	return workloadKind{}, false
}

// workload is a pod, an object that stands for pods, or a NetworkEndpoint.
type workload struct {
	kind            workloadKind // the zero value while the kind is unknown
	namespace, name string
	hostname        string          // for a name such as db-0.db, the part before the Service's name
	service         *corev1.Service // set if the kind is Service
	network         string          // the Network that the Service names, or ""
	pods            []corev1.Pod
	// endpoints are those of the pods. The endpoints of working pods come first.
	endpoints []v1alpha1.NetworkEndpoint
}

func (w *workload) String() string { return fmt.Sprintf("%s %s/%s", w.kind.name, w.namespace, w.name) }

// parseWorkload parses [NAMESPACE/][KIND/]NAME. As in kubectl, "vm/db" names a kind and not a namespace.
func parseWorkload(text, namespace string) (workload, error) {
	parts := strings.Split(text, "/")
	w := workload{namespace: namespace, name: parts[len(parts)-1]}
	if len(parts) > 3 || slices.Contains(parts, "") || len(validation.IsDNS1123Subdomain(strings.TrimSuffix(w.name, "."))) > 0 {
		return w, model.Fault{
			Cause:  fmt.Sprintf("%q is not a valid name", text),
			Remedy: "write it like web-0, deployment/web or shop/service/db",
		}
	}
	if len(parts) == 1 {
		return w, nil
	}
	kind := parts[len(parts)-2]
	var known bool
	w.kind, known = kindNamed(kind)
	if !known && (len(parts) == 3 || len(validation.IsDNS1123Label(kind)) > 0) {
		return w, fmt.Errorf("%q is not a kind that has pods%s", kind, suggestKind(kind))
	}
	if !known || len(parts) == 3 {
		w.namespace = parts[0]
	}
	return w, nil
}

// suggestKind returns the remedy for a misspelled kind.
func suggestKind(text string) string {
	var long []string
	for _, k := range workloadKinds() {
		long = append(long, strings.ToLower(k.name))
	}
	return cmp.Or(cli.DidYouMean("", text, long), ": "+kindsHint)
}

// findWorkload returns the workload that an argument names. It has at least one endpoint.
func (c *cluster) findWorkload(ctx context.Context, text string) (*workload, error) {
	asked, err := parseWorkload(text, c.namespace)
	if err != nil {
		return nil, err
	}
	w, object, err := c.lookUp(ctx, &asked)
	if err != nil {
		return nil, err
	}
	if w == nil {
		return nil, c.noSuchWorkload(ctx, &asked)
	}
	if w.kind.isEndpoint() {
		return w, w.setEndpoint(object)
	}
	if err := c.findPods(ctx, w, object); err != nil {
		return nil, err
	}
	return w, c.findEndpoints(ctx, w)
}

// lookUp returns the first existing workload that an argument can mean, and its JSON. It returns nil if there is none.
func (c *cluster) lookUp(ctx context.Context, asked *workload) (*workload, []byte, error) {
	for i, w := range asked.readings() {
		object, err := c.readWorkload(ctx, &w)
		// A user who may not read one kind can still mean another.
		if apierrors.IsNotFound(err) || (i > 0 && apierrors.IsForbidden(err)) {
			continue
		}
		if err != nil {
			return nil, nil, cli.ErrorIn(err, "read %s", &w)
		}
		return &w, object, nil
	}
	return nil, nil, nil
}

// readings returns the objects that an argument can mean, the most likely first.
func (w *workload) readings() (all []workload) {
	name := strings.TrimSuffix(w.name, ".")
	for _, k := range workloadKinds() {
		if w.kind.name == "" || w.kind == k {
			all = append(all, workload{kind: k, namespace: w.namespace, name: name})
		}
	}
	if w.kind.name != "" && w.kind.name != "Service" {
		return all
	}
	// The DNS name of a Service is [HOST.]NAME[.NAMESPACE[.svc[.DOMAIN]]].
	service, _ := kindNamed("service")
	name, _, qualified := strings.Cut(name+".", ".svc.")
	switch parts := strings.Split(strings.TrimSuffix(name, "."), "."); {
	case slices.Contains(parts, ""):
	case len(parts) == 2 && qualified:
		all = append(all, workload{kind: service, name: parts[0], namespace: parts[1]})
	case len(parts) == 2: // the resolver of a pod also tries its own namespace first
		all = append(all, workload{kind: service, hostname: parts[0], name: parts[1], namespace: w.namespace},
			workload{kind: service, name: parts[0], namespace: parts[1]})
	case len(parts) == 3:
		all = append(all, workload{kind: service, hostname: parts[0], name: parts[1], namespace: parts[2]})
	}
	return all
}

// path returns the API path of the kind's objects in a namespace.
func (k workloadKind) path(namespace string) string {
	root := "/apis/" + k.group
	if k.group == "" {
		root = "/api"
	}
	return root + "/" + k.version() + "/namespaces/" + namespace + "/" + strings.ToLower(k.name) + "s"
}

// readWorkload returns the JSON of the workload's object.
func (c *cluster) readWorkload(ctx context.Context, w *workload) ([]byte, error) {
	result := c.core.RESTClient().Get().AbsPath(w.kind.path(w.namespace), w.name).SetHeader("Accept", "application/json").Do(ctx)
	object, _ := result.Raw()
	return object, result.Error() // unlike that of Raw, this error has the API server's message
}

// noSuchWorkload returns the error for an argument that names nothing.
func (c *cluster) noSuchWorkload(ctx context.Context, w *workload) error {
	if _, err := c.core.Namespaces().Get(ctx, w.namespace, metav1.GetOptions{}); apierrors.IsNotFound(err) {
		if w.kind.name == "" && w.namespace != c.namespace {
			return fmt.Errorf("%q is neither a namespace nor a kind that has pods%s", w.namespace, suggestKind(w.namespace))
		}
		return fmt.Errorf("namespace %q does not exist: choose one that kubectl get namespaces lists", w.namespace)
	}
	var similar []string
	for _, k := range workloadKinds() {
		if w.kind.name != "" && w.kind != k {
			continue
		}
		for _, name := range c.namesAt(ctx, k.path(w.namespace)) {
			if len(similar) < 3 && cli.DidYouMean("", w.name, []string{name}) != "" {
				similar = append(similar, k.short+"/"+name)
			}
		}
	}
	remedy := "check the name and --namespace"
	if len(similar) > 0 {
		remedy = "did you mean " + strings.Join(similar, " or ") + "?"
	}
	return fmt.Errorf("namespace %s has no %s %q: %s", w.namespace, cmp.Or(w.kind.name, "pod, Service, VM, NetworkEndpoint or other workload"), w.name, remedy)
}

// namesAt returns the names of the objects at an API path. It returns none after an error, because they are only hints.
func (c *cluster) namesAt(ctx context.Context, path string) (all []string) {
	var list metav1.PartialObjectMetadataList
	text, err := c.core.RESTClient().Get().AbsPath(path).
		SetHeader("Accept", "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1").DoRaw(ctx)
	if err != nil || json.Unmarshal(text, &list) != nil {
		return nil
	}
	for _, o := range list.Items {
		all = append(all, o.Name)
	}
	return all
}

// findPods sets the pods of a workload, the working ones first. object is the workload's JSON.
func (c *cluster) findPods(ctx context.Context, w *workload, object []byte) error {
	if w.kind.name == "Pod" {
		w.pods = make([]corev1.Pod, 1)
		return json.Unmarshal(object, &w.pods[0])
	}
	selector, err := w.selector(object)
	if err != nil {
		return err
	}
	list, err := c.core.Pods(w.namespace).List(ctx, metav1.ListOptions{LabelSelector: selector.String()})
	if err != nil {
		return fmt.Errorf("list the pods of %s: %w", w, err)
	}
	w.pods = slices.DeleteFunc(list.Items, func(p corev1.Pod) bool {
		otherVM := w.isVM() && vmOfPod(&p) != w.name
		otherHost := w.hostname != "" && w.hostname != cmp.Or(vmOfPod(&p), p.Spec.Hostname)
		return otherVM || otherHost || p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
	})
	slices.SortFunc(w.pods, func(a, b corev1.Pod) int {
		return cmp.Or(cmp.Compare(podRank(&a), podRank(&b)), cmp.Compare(a.Name, b.Name))
	})
	switch {
	case len(w.pods) > 0:
		return nil
	case w.isVM():
		return fmt.Errorf("%s does not run: start it", w)
	case w.hostname != "":
		return fmt.Errorf("%s has no pod with the host name %q: check that name", w, w.hostname)
	}
	return model.Fault{
		Cause:  fmt.Sprintf("%s has no running pod", w),
		Remedy: fmt.Sprintf("check %s get pods -l %s", kubectlIn(w.namespace), usertext.Shell(selector.String())),
	}
}

func (w *workload) isVM() bool { return w.kind.group == "kubevirt.io" }

// vmOfPod returns the name of the VM that runs in a pod, or "".
func vmOfPod(p *corev1.Pod) string {
	owner := metav1.GetControllerOfNoCopy(p)
	if owner == nil || owner.Kind != "VirtualMachineInstance" {
		return ""
	}
	return owner.Name
}

// podRank is lowest for a pod that is most likely to carry traffic.
func podRank(p *corev1.Pod) int {
	switch {
	case p.DeletionTimestamp != nil:
		return 2
	case condition(p, corev1.PodReady).Status != corev1.ConditionTrue:
		return 1
	}
	return 0
}

// selector returns the selector of the workload's pods. For a Service it also sets w.service and w.network.
func (w *workload) selector(object []byte) (labels.Selector, error) {
	if w.isVM() {
		return labels.SelectorFromSet(labels.Set{"kubevirt.io": "virt-launcher"}), nil
	}
	if w.kind.name != "Service" {
		selector, err := selectorOf(w.kind.name, object)
		if err != nil {
			return nil, fmt.Errorf("decode %s: %w", w, err)
		}
		return metav1.LabelSelectorAsSelector(selector)
	}
	w.service = &corev1.Service{}
	if err := json.Unmarshal(object, w.service); err != nil {
		return nil, fmt.Errorf("decode %s: %w", w, err)
	}
	switch {
	case names.Wanted(w.service):
		network, selector, err := names.Selection(w.service)
		w.network = network
		return selector, err
	case len(w.service.Spec.Selector) == 0:
		return nil, fmt.Errorf("%s selects no pods: give a pod or an address instead", w)
	}
	return labels.SelectorFromSet(w.service.Spec.Selector), nil
}

// selectorOf returns the selector in the JSON of an object of the groups apps and batch.
func selectorOf(kind string, object []byte) (*metav1.LabelSelector, error) {
	switch kind {
	case "Deployment":
		var o appsv1.Deployment
		err := json.Unmarshal(object, &o)
		return o.Spec.Selector, err
	case "StatefulSet":
		var o appsv1.StatefulSet
		err := json.Unmarshal(object, &o)
		return o.Spec.Selector, err
	case "DaemonSet":
		var o appsv1.DaemonSet
		err := json.Unmarshal(object, &o)
		return o.Spec.Selector, err
	case "ReplicaSet":
		var o appsv1.ReplicaSet
		err := json.Unmarshal(object, &o)
		return o.Spec.Selector, err
	case "Job":
		var o batchv1.Job
		err := json.Unmarshal(object, &o)
		return o.Spec.Selector, err
	}
	return nil, fmt.Errorf("a %s has no selector", kind)
}

// findEndpoints sets the endpoints of a workload's pods, and returns an error if they have none.
func (c *cluster) findEndpoints(ctx context.Context, w *workload) error {
	list, err := c.api.Endpoints(w.namespace).List(ctx, metav1.ListOptions{FieldSelector: onNodeOf(w.pods)})
	if err != nil {
		return fmt.Errorf("list NetworkEndpoints: %w", err)
	}
	byPod := map[string][]v1alpha1.NetworkEndpoint{}
	for _, e := range list.Items {
		byPod[podOf(&e)] = append(byPod[podOf(&e)], e)
	}
	var idle []v1alpha1.NetworkEndpoint // the ends of live migrations at which the guest does not run
	for _, p := range w.pods {
		for _, e := range byPod[p.Name] {
			if e.Status.Dormant() {
				idle = append(idle, e)
			} else {
				w.endpoints = append(w.endpoints, e)
			}
		}
	}
	w.endpoints = append(w.endpoints, idle...)
	if len(w.endpoints) > 0 {
		return nil
	}
	p := &w.pods[0]
	if found := waitingPod(p, c.sandboxFailures(ctx, w.namespace)[string(p.UID)]); len(found) > 0 {
		return found[0]
	}
	return model.Fault{
		Cause:  fmt.Sprintf("pod %s/%s has no NetworkEndpoint", w.namespace, p.Name),
		Remedy: "check its annotations with " + describeCommand(p),
	}
}

// onNodeOf returns a field selector for the endpoints on the pods' node, because a namespace can have thousands. It
// returns "" unless all pods are on one node.
func onNodeOf(pods []corev1.Pod) string {
	node := pods[0].Spec.NodeName
	if node == "" || slices.ContainsFunc(pods, func(p corev1.Pod) bool { return p.Spec.NodeName != node }) {
		return ""
	}
	return "spec.nodeName=" + node
}

// podOf returns the name of the pod that owns an endpoint, or "".
func podOf(e *v1alpha1.NetworkEndpoint) string {
	for _, r := range e.OwnerReferences {
		if r.Kind == "Pod" {
			return r.Name
		}
	}
	return ""
}
