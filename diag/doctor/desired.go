// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/agent/checkpoint"
	"picot.dev/picot/agent/manifests"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
)

// serverTimeout limits the total time of doctor's requests to the API server.
const serverTimeout = 6 * time.Second

// parallelGets is the maximum number of concurrent requests for bindings.
const parallelGets = 16

// desired is the state that an agent would compute from the manifests or the API objects.
type desired struct {
	model.State
	findings finding.List // about rejected objects, or about the failure to read any
	known    bool         // true if doctor has read the objects
	// nodeLabels are the labels of the node. Doctor reads them only if an external port has a node selector.
	nodeLabels map[string]string
}

// readDesired reads the objects from the manifests or the API server, if c names either.
func readDesired(ctx context.Context, c *Config) desired {
	switch {
	case c.Manifests != "":
		state, errs := manifests.Load(c.Manifests)
		w := desired{State: state.State, known: true}
		for _, e := range errs {
			w.findings = append(w.findings, e.Finding())
		}
		return w
	case c.api != nil:
		ctx, cancel := context.WithTimeout(ctx, serverTimeout)
		defer cancel()
		w, err := resolveCluster(ctx, c, c.api)
		if err != nil {
			w.findings = finding.List{source.ReadFailed(c.api, err)}
		}
		return w
	}
	return desired{}
}

// newClient returns a client for the API server in a kubeconfig file, or for that of this pod if the path is empty.
func newClient(kubeconfig string) (*client.Client, error) {
	config, err := client.Config(kubeconfig)
	if err != nil {
		return nil, err
	}
	return client.New(config)
}

// resolveCluster computes the node's desired state from the objects in the API server. It uses the agent's
// own code and the checkpoint that the agent saved, so that when two objects conflict, doctor accepts the
// same object as the agent does.
func resolveCluster(ctx context.Context, c *Config, api *client.Client) (desired, error) {
	s := resolve.NewSnapshot(c.Node)
	// Ignore a checkpoint file that cannot be read, because the agent also works without its checkpoint.
	if last, ok, _ := checkpoint.New(c.RunDir, c.Node).LoadObjects(); ok {
		s.Remember(last)
	}
	if err := listObjects(ctx, api, c.Node, s); err != nil {
		return desired{}, err
	}
	if err := getBindings(ctx, api, s); err != nil {
		return desired{}, err
	}
	state, problems := s.Result()
	w := desired{State: state, known: true}
	for _, p := range problems {
		w.findings = append(w.findings, finding.Of(p))
	}
	for _, n := range state.Networks {
		if n.External.NodeSelector == "" {
			continue
		}
		switch node, err := api.Core().Nodes().Get(ctx, c.Node, metav1.GetOptions{}); {
		case err == nil:
			w.nodeLabels = node.Labels
		case !apierrors.IsNotFound(err):
			return desired{}, fmt.Errorf("get Node %s: %w", c.Node, err)
		}
		break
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
// adds them to the snapshot s. It gets each by name, because a list of all bindings can be very long.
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
