// SPDX-License-Identifier: Apache-2.0

// Package cnitest simulates a node and its API server, for the tests of the CNI server and of the pod checks.
package cnitest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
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
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/bindings"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/plugin"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// Node is a node with two of everything: the Networks red and blue, which have the same prefix, and the
// namespaces shop and bank.
type Node struct {
	T       *testing.T
	API     *apisim.Server
	Link    *apisim.Link
	Client  *client.Client
	Source  *source.Source
	Static  *bindings.Static
	Records *records.Store
	// RecordDir is the directory of Records.
	RecordDir string
	Events    *events.Recorder
	Log       *slog.Logger
	// StopWriting keeps the agent from writing bindings and the status of endpoints.
	StopWriting func()

	Owners         sync.Map    // KubeVirt's objects as JSON, or only their metadata, by the end of their URL
	QuotaIsSpent   atomic.Bool // the API server creates no NetworkEndpoint
	PortsAreLate   atomic.Bool // the agent opens no port, so an ADD keeps waiting
	DevicesAreGone atomic.Bool // Exists finds no device

	Definition      atomic.Value // the CNI configuration of the NetworkAttachmentDefinition shop/lan
	DefinitionReads atomic.Int64
	Conflicts       atomic.Int64 // the number of responses with status 409

	mux *http.ServeMux
}

// ClusterID is the ID of the Node's cluster.
const ClusterID = "cluster-1"

// NewNode returns a Node that has not started. Call it within [apisim.Test]. The edits change the options
// of its Source.
func NewNode(t *testing.T, edits ...func(*source.Options)) *Node {
	n := &Node{T: t, API: apisim.New(), RecordDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), mux: http.NewServeMux()}
	for i, name := range []string{"red", "blue"} {
		n.API.Put(&v1alpha1.Network{
			Name: name,
			Spec: v1alpha1.NetworkSpec{
				ID:                int32(i + 1),
				Prefixes:          []v1alpha1.Prefix{"10.0.0.0/24"},
				NamespaceSelector: &v1alpha1.LabelSelector{},
			},
		})
	}
	for _, name := range []string{"shop", "bank"} {
		n.API.Put(&corev1.Namespace{Name: name, Labels: map[string]string{"team": name}})
	}
	n.API.Put(&corev1.Namespace{Name: metav1.NamespaceSystem, UID: ClusterID})
	n.Link = n.API.Link()
	config := n.Link.Config()
	config.Transport = n
	var err error
	n.Client, err = client.New(config)
	testkit.Must(t, err)
	options := source.Options{Client: n.Client, Node: "node"}
	for _, edit := range edits {
		edit(&options)
	}
	n.Source = source.New(options)
	n.Records = records.New(n.RecordDir, n.Source, n.Log)
	n.Events = events.New(n.Client, "picot", "node", n.Log)
	return n
}

// Start starts the Node's agent. The function handle registers the handlers of its CNI server.
func (n *Node) Start(handle func(*http.ServeMux)) {
	handle(n.mux)
	queue := writer.New[source.Object](writer.Options{API: n.Client})
	port := func(key model.EndpointKey) (device, why string, settled bool) {
		if n.PortsAreLate.Load() {
			return "", "", false
		}
		e, _ := n.Source.Endpoint(key)
		return e.Interface, "", true
	}
	n.Static = bindings.NewStatic(bindings.StaticOptions{Source: n.Source, Node: "node", Queue: queue, Port: port})
	writing, stop := context.WithCancel(n.T.Context())
	n.StopWriting = stop
	go n.Source.Run(n.T.Context())
	go queue.Run(writing, n.Static)
	time.Sleep(time.Second)
}

// Exists reports whether the Node has a device.
func (n *Node) Exists(string) (bool, error) { return !n.DevicesAreGone.Load(), nil }

// Serve returns the CNI server's answer to a request of the plugin.
func (n *Node) Serve(call *http.Request) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	n.mux.ServeHTTP(answer, call.WithContext(n.T.Context()))
	return answer
}

// send sends a request to the CNI server as the plugin does, and decodes the answer into out.
func (n *Node) send(path string, call *cniapi.Request, out any) error {
	body, err := json.Marshal(call)
	if err != nil {
		return err
	}
	answer := n.Serve(httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
	if answer.Code == http.StatusOK {
		return json.Unmarshal(answer.Body.Bytes(), out)
	}
	var refusal struct{ Msg string }
	err = json.Unmarshal(answer.Body.Bytes(), &refusal)
	return errors.Join(err, errors.New(refusal.Msg))
}

// RoundTrip implements http.RoundTripper. It adds the objects of KubeVirt and Multus to the simulated API server.
func (n *Node) RoundTrip(call *http.Request) (*http.Response, error) {
	_, object, _ := strings.Cut(call.URL.Path, "/namespaces/")
	answer := httptest.NewRecorder()
	if owner, ok := n.Owners.Load(object); ok {
		if _, whole := owner.(json.RawMessage); !whole {
			owner = map[string]any{"metadata": owner}
		}
		err := json.NewEncoder(answer).Encode(owner)
		return answer.Result(), err
	}
	if config := n.Definition.Load(); config != nil && object == "shop/network-attachment-definitions/lan" {
		n.DefinitionReads.Add(1)
		err := json.NewEncoder(answer).Encode(map[string]any{"spec": map[string]any{"config": config}})
		return answer.Result(), err
	}
	creates := call.Method == http.MethodPost && strings.HasSuffix(object, v1alpha1.ResourceNetworkEndpoints)
	if creates && n.QuotaIsSpent.Load() {
		answer.WriteHeader(http.StatusForbidden)
		return answer.Result(), nil
	}
	response, err := n.Link.RoundTrip(call)
	if err == nil && response.StatusCode == http.StatusConflict {
		n.Conflicts.Add(1)
	}
	return response, err
}

// EditRed merges JSON into the spec of the Network red.
func (n *Node) EditRed(spec string) {
	patch := []byte(`{"spec": ` + spec + `}`)
	_, err := n.Client.Networks().Patch(n.T.Context(), "red", types.MergePatchType, patch, metav1.PatchOptions{})
	testkit.Must(n.T, err)
	time.Sleep(time.Second)
}

// Request stores the pod, and returns the plugin's request for one interface.
func (n *Node) Request(pod *corev1.Pod, network, ifname string) *cniapi.Request {
	n.API.Put(pod.DeepCopy())
	return &cniapi.Request{
		ID:      cniapi.ID(network, string(pod.UID), ifname),
		Pod:     cniapi.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)},
		Network: network, Interface: ifname,
	}
}

// Add does the agent's part of an ADD, and lets its writes settle.
func (n *Node) Add(call *cniapi.Request) (err error) {
	defer time.Sleep(time.Second)
	call.Attachments = nil
	err = n.send(cniapi.PathPlan, call, &call.Attachments)
	if err == nil {
		err = n.send(cniapi.PathAttach, call, &call.Attachments)
	}
	return err
}

// Invoke stores the pod, and is like Add with the plugin's own steps that need no network namespace. It returns the
// request for Del. It takes those steps from the prediction, so it cannot test one.
func (n *Node) Invoke(pod *corev1.Pod, in multus.Invocation, ifname string) (call *cniapi.Request, err error) {
	defer time.Sleep(time.Second)
	call = n.Request(pod, "", ifname)
	plan := func(asked *cniapi.Request, dhcp bool) (all []cniapi.Attachment, err error) {
		if dhcp {
			return nil, errors.New("the simulated node has no DHCP daemon")
		}
		asked.ID = call.ID
		asked.Pod = call.Pod
		call = asked
		err = n.send(cniapi.PathPlan, call, &all)
		return all, err
	}
	p, err := plugin.Predict(in.Config, in.Args, ifname, request.PrimaryAddresses(pod), plan)
	if err != nil {
		return call, err
	}
	call.Attachments = p.Attachments
	return call, n.send(cniapi.PathAttach, call, &call.Attachments)
}

// RunPod attaches a pod to the Network red.
func (n *Node) RunPod(pod *corev1.Pod) *cniapi.Request {
	n.T.Helper()
	call := n.Request(pod, "red", FirstNIC)
	testkit.Must(n.T, n.Add(call))
	return call
}

// Del does the agent's part of a DEL, and lets its writes settle.
func (n *Node) Del(call *cniapi.Request) {
	n.T.Helper()
	testkit.Must(n.T, n.send(cniapi.PathDetach, call, new(any)))
	time.Sleep(time.Second)
}

// Refuses checks that an ADD fails with the given text.
func (n *Node) Refuses(call *cniapi.Request, text string) {
	n.T.Helper()
	if err := n.Add(call); err == nil || !strings.Contains(err.Error(), text) {
		n.T.Errorf("ADD of %v: got %v, want an error with %q", call.Pod, err, text)
	}
}

// EndpointKeyOf returns the key of the endpoint for a request's interface.
func EndpointKeyOf(call *cniapi.Request) model.EndpointKey {
	return model.EndpointKey{Namespace: call.Pod.Namespace, Name: cniapi.EndpointName(call.Pod.Name, call.Interface)}
}

// WantAttached checks that exactly these requests have a record, and that each has a connected endpoint.
func (n *Node) WantAttached(requests ...*cniapi.Request) {
	n.T.Helper()
	files, _ := os.ReadDir(n.RecordDir)
	if len(files) != len(requests) {
		n.T.Errorf("%d records are stored, want %d", len(files), len(requests))
	}
	for _, call := range requests {
		if x := n.Records.Get(EndpointKeyOf(call)); x == nil || x.Lost() || x.ID != call.ID {
			n.T.Errorf("%v has the wrong record: %+v", call.Pod, x)
		}
		list, err := n.Client.Endpoints(call.Pod.Namespace).List(n.T.Context(), metav1.ListOptions{LabelSelector: cniapi.Label + "=" + call.ID})
		testkit.Must(n.T, err)
		if got := list.Items; len(got) != 1 || !got[0].Status.Connected() || string(got[0].Spec.MAC) != call.Attachments[0].MAC {
			n.T.Errorf("endpoints of %v: got %+v, want one that is connected and has its MAC", call.Pod, got)
		}
	}
}
