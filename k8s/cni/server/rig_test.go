// SPDX-License-Identifier: Apache-2.0

package server

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/bindings"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/k8s/ipam"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// rig is a node with two of everything: the Networks red and blue, which have the same prefix, and the
// namespaces shop and bank.
type rig struct {
	*checker
	t      *testing.T
	api    *apisim.Server
	link   *apisim.Link
	static *bindings.Static

	owners       sync.Map    // KubeVirt's objects as JSON, or only their metadata, by the end of their URL
	quotaIsSpent atomic.Bool // the API server creates no NetworkEndpoint
	portsAreLate atomic.Bool // the agent opens no port, so an ADD keeps waiting

	definition      atomic.Value // the CNI configuration of the NetworkAttachmentDefinition shop/lan
	definitionReads atomic.Int64
	conflicts       atomic.Int64 // the number of responses with status 409
}

func inRig(t *testing.T, test func(*rig)) {
	apisim.Test(t, func(t *testing.T) {
		r := &rig{t: t, api: apisim.New()}
		for i, name := range []string{"red", "blue"} {
			r.api.Put(&v1alpha1.Network{
				ObjectMeta: metav1.ObjectMeta{Name: name},
				Spec: v1alpha1.NetworkSpec{
					ID:                int32(i + 1),
					Prefixes:          []v1alpha1.Prefix{"10.0.0.0/24"},
					NamespaceSelector: &v1alpha1.LabelSelector{},
				},
			})
		}
		for _, name := range []string{"shop", "bank"} {
			r.api.Put(&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"team": name}}})
		}
		r.api.Put(systemNamespace(testCluster))
		r.start()
		test(r)
	})
}

func (r *rig) start() {
	r.link = r.api.Link()
	config := r.link.Config()
	config.Transport = r
	c, err := client.New(config)
	testkit.Must(r.t, err)
	log := slog.New(slog.DiscardHandler)
	cached := source.New(source.Options{Client: c, Node: "node"})
	queue := writer.New[source.Object](writer.Options{API: c})
	port := func(key model.EndpointKey) (device, why string, settled bool) {
		if r.portsAreLate.Load() {
			return "", "", false
		}
		e, _ := cached.Endpoint(key)
		return e.Interface, "", true
	}
	r.static = bindings.NewStatic(bindings.StaticOptions{Source: cached, Node: "node", Queue: queue, Port: port})
	s := New(Options{
		Client: c, Source: cached, Node: "node", Log: log,
		Allocator:   ipam.New(c, "node").WithCache(cached),
		Events:      events.New(c, "picot", "node", log),
		RecordDir:   r.t.TempDir(),
		DeviceLocks: cniapi.DeviceLocksIn(r.t.TempDir()),
		Exists:      func(string) (bool, error) { return true, nil },
		Alias:       func(string) (string, error) { return offerPrefix + "shop, banking", nil },
		Usable:      func(string) error { return nil },
		Installer:   func() Installation { return Installation{} },
	})
	r.checker = &checker{Server: s, definitions: map[types.NamespacedName]definition{}, vms: map[types.UID]cachedVM{}}
	r.pods = client.NewInformer(c.Core().Pods(""), client.InformerOptions[*corev1.Pod]{Trim: stripPod})
	go r.pods.Run(r.t.Context())
	go cached.Run(r.t.Context())
	go queue.Run(r.t.Context(), r.static)
	time.Sleep(time.Second)
}

func (r *rig) RoundTrip(call *http.Request) (*http.Response, error) {
	_, object, _ := strings.Cut(call.URL.Path, "/namespaces/")
	answer := httptest.NewRecorder()
	if owner, ok := r.owners.Load(object); ok {
		if _, whole := owner.(json.RawMessage); !whole {
			owner = map[string]any{"metadata": owner}
		}
		err := json.NewEncoder(answer).Encode(owner)
		return answer.Result(), err
	}
	if config := r.definition.Load(); config != nil && object == "shop/network-attachment-definitions/lan" {
		r.definitionReads.Add(1)
		err := json.NewEncoder(answer).Encode(map[string]any{"spec": map[string]any{"config": config}})
		return answer.Result(), err
	}
	creates := call.Method == http.MethodPost && strings.HasSuffix(object, v1alpha1.ResourceNetworkEndpoints)
	if creates && r.quotaIsSpent.Load() {
		answer.WriteHeader(http.StatusForbidden)
		return answer.Result(), nil
	}
	response, err := r.link.RoundTrip(call)
	if err == nil && response.StatusCode == http.StatusConflict {
		r.conflicts.Add(1)
	}
	return response, err
}

// editRed merges JSON into the spec of the Network red.
func (r *rig) editRed(spec string) {
	patch := []byte(`{"spec": ` + spec + `}`)
	_, err := r.o.Client.Networks().Patch(r.t.Context(), "red", types.MergePatchType, patch, metav1.PatchOptions{})
	testkit.Must(r.t, err)
	time.Sleep(time.Second)
}

func podIn(namespace, name string) *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: namespace, Name: name, UID: types.UID(namespace + "-" + name), Annotations: map[string]string{},
	}}
}

// keepingPod returns a pod of a StatefulSet that keeps its addresses.
func keepingPod(namespace, name string) *corev1.Pod {
	pod := podIn(namespace, name)
	pod.Annotations[wellknown.KeepAddressesAnnotation] = "true"
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "StatefulSet", Name: name, UID: "set", Controller: new(true)}}
	return pod
}

// vmPod creates a VirtualMachineInstance, and returns its pod.
func (r *rig) vmPod(namespace, name string) *corev1.Pod {
	pod := podIn(namespace, name)
	uid := "instance-" + pod.UID
	pod.Labels = map[string]string{request.LauncherLabel: request.LauncherValue, request.CreatedByLabel: string(uid)}
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: request.KindInstance, Name: name, UID: uid, Controller: new(true)}}
	r.owners.Store(namespace+"/virtualmachineinstances/"+name, metav1.ObjectMeta{Name: name, UID: uid})
	return pod
}

// KubeVirt gives interfaces names of this form.
const firstNIC, secondNIC = "pod00000000001", "pod00000000002"

// request stores the pod, and returns the plugin's request for one interface.
func (r *rig) request(pod *corev1.Pod, network, ifname string) *cniapi.Request {
	r.api.Put(pod.DeepCopy())
	return &cniapi.Request{
		ID:      cniapi.ID(network, string(pod.UID), ifname),
		Pod:     cniapi.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)},
		Network: network, Interface: ifname,
	}
}

// add does the agent's part of an ADD, and lets its writes settle.
func (r *rig) add(call *cniapi.Request) (err error) {
	defer time.Sleep(time.Second)
	call.Attachments, err = r.plan(r.t.Context(), call)
	if err == nil {
		_, err = r.attach(r.t.Context(), call)
	}
	return err
}

// run attaches a pod to the Network red.
func (r *rig) run(pod *corev1.Pod) *cniapi.Request {
	r.t.Helper()
	call := r.request(pod, "red", firstNIC)
	testkit.Must(r.t, r.add(call))
	return call
}

func (r *rig) del(call *cniapi.Request) {
	r.t.Helper()
	testkit.Must(r.t, r.detach(r.t.Context(), call))
	time.Sleep(time.Second)
}

// refuses checks that an ADD fails with the given text.
func (r *rig) refuses(call *cniapi.Request, text string) {
	r.t.Helper()
	if err := r.add(call); err == nil || !strings.Contains(err.Error(), text) {
		r.t.Errorf("ADD of %v: got %v, want an error with %q", call.Pod, err, text)
	}
}

func endpointKeyOf(call *cniapi.Request) model.EndpointKey {
	return model.EndpointKey{Namespace: call.Pod.Namespace, Name: cniapi.EndpointName(call.Pod.Name, call.Interface)}
}

// wantAttached checks that exactly these requests have a record, and that each has a connected endpoint.
func (r *rig) wantAttached(requests ...*cniapi.Request) {
	r.t.Helper()
	files, _ := os.ReadDir(r.o.RecordDir)
	if len(files) != len(requests) {
		r.t.Errorf("%d records are stored, want %d", len(files), len(requests))
	}
	for _, call := range requests {
		if x := r.records.get(endpointKeyOf(call)); x == nil || x.lost || x.ID != call.ID {
			r.t.Errorf("%v has the wrong record: %+v", call.Pod, x)
		}
		got, err := r.list(r.t.Context(), call.Pod.Namespace, cniapi.Label+"="+call.ID)
		if err != nil || len(got) != 1 || !got[0].Status.Connected() || string(got[0].Spec.MAC) != call.Attachments[0].MAC {
			r.t.Errorf("endpoints of %v: got %+v and %v, want one that is connected and has its MAC", call.Pod, got, err)
		}
	}
}
