// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/agent/checkpoint"
	"picot.dev/picot/agent/manifests"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
)

// serverTimeout limits the total time of doctor's requests to the API server.
const serverTimeout = 6 * time.Second

// parallelGets is the maximum number of concurrent requests for bindings.
const parallelGets = 16

// readDesired reads the objects from the manifests or the API server. It returns nil if c names neither.
func readDesired(ctx context.Context, c *Config, agent *Agent) *Desired {
	switch {
	case c.Manifests != "":
		state, errs := manifests.Load(c.Manifests, agent.Status.Findings...)
		w := &Desired{State: state.State}
		for _, e := range errs {
			w.add(e.Error(), e.Problem)
		}
		return w
	case c.Kubeconfig != "" || c.InCluster:
		ctx, cancel := context.WithTimeout(ctx, serverTimeout)
		defer cancel()
		w, err := fromServer(ctx, c)
		if err != nil {
			return &Desired{Err: err, State: model.NewState()}
		}
		return w
	}
	return nil
}

// add records a problem with one Kubernetes object. The argument "text" is the full error message; add strips
// the remedy from its end, because the report prints the remedy separately.
func (w *Desired) add(text string, p model.Problem) {
	w.Problems = append(w.Problems, ObjectProblem{Text: strings.TrimSuffix(text, ": "+p.Remedy), Remedy: p.Remedy, Object: p.Object, Holder: p.Holder, Kept: p.Kept})
}

func fromServer(ctx context.Context, c *Config) (*Desired, error) {
	config, err := client.Config(c.Kubeconfig)
	if err != nil {
		return nil, err
	}
	api, err := client.New(config)
	if err != nil {
		return nil, err
	}
	return resolveCluster(ctx, c, api)
}

// resolveCluster computes the node's desired state from the objects in the API server. It uses the agent's
// own code and the checkpoint that the agent saved, so that when two objects conflict, doctor accepts the
// same object as the agent does.
func resolveCluster(ctx context.Context, c *Config, api *client.Client) (*Desired, error) {
	s := resolve.NewSnapshot(c.Node)
	// Ignore a checkpoint file that cannot be read, because the agent also works without its checkpoint.
	if last, ok, _ := checkpoint.New(c.RunDir, c.Node).LoadObjects(); ok {
		s.Remember(last)
	}
	if err := listObjects(ctx, api, c.Node, s); err != nil {
		return nil, err
	}
	if err := getBindings(ctx, api, s); err != nil {
		return nil, err
	}
	state, problems := s.Result()
	w := &Desired{State: state}
	w.readNodeLabels(ctx, api, c.Node)
	for _, p := range problems {
		w.add(p.Error(), p)
	}
	return w, nil
}

// listObjects reads the objects that concern a node from the API server, and adds them to the snapshot s. It
// leaves out FDBEntries and Neighbors.
func listObjects(ctx context.Context, api *client.Client, node string, s *resolve.Snapshot) error {
	var nodes v1alpha1.SRv6NodeList
	if err := api.List(ctx, client.Resource{Name: v1alpha1.ResourceSRv6Nodes}, metav1.ListOptions{}, &nodes); err != nil {
		return fmt.Errorf("list SRv6Nodes: %w", err)
	}
	for _, o := range nodes.Items {
		s.SetNode(o.Name, &o)
	}
	var networks v1alpha1.NetworkList
	if err := api.List(ctx, client.Resource{Name: v1alpha1.ResourceNetworks}, metav1.ListOptions{}, &networks); err != nil {
		return fmt.Errorf("list Networks: %w", err)
	}
	for _, o := range networks.Items {
		s.SetNetwork(o.Name, &o)
	}
	var endpoints v1alpha1.NetworkEndpointList
	here := metav1.ListOptions{FieldSelector: "spec.nodeName=" + node}
	if err := api.List(ctx, client.Resource{Name: v1alpha1.ResourceNetworkEndpoints}, here, &endpoints); err != nil {
		return fmt.Errorf("list NetworkEndpoints: %w", err)
	}
	for _, o := range endpoints.Items {
		s.SetEndpoint(model.EndpointKey{Namespace: o.Namespace, Name: o.Name}, &o)
	}
	if !s.NeedsLabels() {
		return nil
	}
	var namespaces corev1.NamespaceList
	if err := api.List(ctx, client.Resource{Name: client.ResourceNamespaces}, metav1.ListOptions{}, &namespaces); err != nil {
		return fmt.Errorf("list Namespaces: %w", err)
	}
	for _, o := range namespaces.Items {
		s.SetNamespace(o.Name, &o)
	}
	return nil
}

// getBindings reads the FDBEntries and Neighbors that are needed to decide conflicts between endpoints, and
// adds them to the snapshot s. It gets each by name, because a list of all bindings might not fit into the
// memory that doctor shares with the agent.
func getBindings(ctx context.Context, api *client.Client, s *resolve.Snapshot) error {
	keys := s.NeededBindings()
	found := make([]*model.Binding, len(keys))
	var g errgroup.Group
	g.SetLimit(parallelGets)
	for i, k := range keys {
		g.Go(func() (err error) {
			found[i], err = getBinding(ctx, api, k)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, b := range found {
		if b != nil {
			s.SetBinding(keys[i], *b)
		}
	}
	return nil
}

// getBinding reads the FDBEntry or Neighbor for the MAC or IP address k from the API server. It returns nil
// if no object binds or reserves that address.
func getBinding(ctx context.Context, api *client.Client, k model.Key) (*model.Binding, error) {
	var b model.Binding
	var binds bool
	var err error
	if k.IsNeighbor() {
		var o v1alpha1.Neighbor
		err = api.Get(ctx, client.Resource{Name: v1alpha1.ResourceNeighbors}, k.Name(), &o)
		_, b, binds, _ = resolve.ParseNeighbor(&o)
	} else {
		var o v1alpha1.FDBEntry
		err = api.Get(ctx, client.Resource{Name: v1alpha1.ResourceFDBEntries}, k.Name(), &o)
		_, b, binds, _ = resolve.ParseFDB(&o)
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("get %s %s: %w", k.Kind(), k.Name(), err)
	}
	if !binds && !b.Reserves(k) {
		return nil, nil
	}
	return &b, nil
}
