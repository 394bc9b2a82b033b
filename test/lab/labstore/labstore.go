// SPDX-License-Identifier: Apache-2.0

// Package labstore stores the objects of a lab (test/lab) in a Kubernetes API server, for
// "picot-lab demo-k8s" and for end-to-end tests. Use a Store from one goroutine at a time.
package labstore

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/test/lab"
)

// Store implements [lab.APIServer].
type Store struct {
	kubeconfig string
	client     *client.Client
	written    map[string]stored
}

// stored identifies the API object that was created from a manifest.
type stored struct {
	client.Resource
	object string
}

// New returns a Store for an API server, which needs picot's CRDs and roles; see [Store.Install]. The kubeconfig
// file and the client must have an administrator's permissions. The Store repeats no request.
func New(kubeconfig string, c *client.Client) *Store {
	return &Store{kubeconfig: kubeconfig, client: c, written: map[string]stored{}}
}

// Kubeconfig returns the path that was passed to New.
func (o *Store) Kubeconfig() string { return o.kubeconfig }

// Address returns the host and port of the server that a kubeconfig file names.
func (*Store) Address(kubeconfig string) (string, error) {
	config, err := client.Config(kubeconfig)
	if err != nil {
		return "", err
	}
	u, err := url.Parse(config.Host)
	if err != nil {
		return "", fmt.Errorf("kubeconfig %s: server: %w", kubeconfig, err)
	}
	return u.Host, nil
}

// WriteControllerKubeconfig implements [lab.APIServer]. The token is valid for a week.
func (o *Store) WriteControllerKubeconfig(ctx context.Context, file, like string) error {
	const request = `{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"expirationSeconds": 604800}}`
	body, err := o.client.Core().RESTClient().Post().Namespace(v1alpha1.SystemNamespace).Resource("serviceaccounts").
		Name("picot-controller").SubResource("token").SetHeader("Content-Type", "application/json").Body([]byte(request)).DoRaw(ctx)
	if err != nil {
		return fmt.Errorf("create a token of the service account picot-controller: %w: apply deploy/install.yaml", err)
	}
	var answer authenticationv1.TokenRequest
	if err := json.Unmarshal(body, &answer); err != nil {
		return fmt.Errorf("decode the controller's token: %w", err)
	}
	config, err := (&clientcmd.ClientConfigLoadingRules{ExplicitPath: like}).Load()
	if err != nil {
		return fmt.Errorf("read kubeconfig %s: %w", like, err)
	}
	for user := range config.AuthInfos {
		config.AuthInfos[user] = &clientcmdapi.AuthInfo{Token: answer.Status.Token}
	}
	return clientcmd.WriteToFile(*config, file)
}

// Write creates the object in a YAML manifest, or updates the spec of the existing object.
func (o *Store) Write(ctx context.Context, name, text string) error {
	var meta metav1.PartialObjectMetadata
	if err := yaml.Unmarshal([]byte(text), &meta); err != nil {
		return fmt.Errorf("object %s: %w", name, err)
	}
	at := stored{object: meta.Name}
	var obj runtime.Object
	switch meta.Kind {
	case v1alpha1.KindNetwork:
		at.Name = v1alpha1.ResourceNetworks
		obj = &v1alpha1.Network{}
	case v1alpha1.KindNetworkEndpoint:
		at.Name = v1alpha1.ResourceNetworkEndpoints
		at.Namespace = lab.EndpointNamespace
		obj = &v1alpha1.NetworkEndpoint{}
	case v1alpha1.KindSRv6Node:
		at.Name = v1alpha1.ResourceSRv6Nodes
		obj = &v1alpha1.SRv6Node{}
	default:
		return fmt.Errorf("object %s: the lab writes no %s", name, meta.Kind)
	}
	if err := yaml.UnmarshalStrict([]byte(text), obj); err != nil {
		return fmt.Errorf("object %s: %w", name, err)
	}
	o.written[name] = at
	err := o.client.Create(ctx, at.Resource, obj)
	if !apierrors.IsAlreadyExists(err) {
		return err
	}
	var body struct {
		Spec json.RawMessage `json:"spec"`
	}
	if err := yaml.Unmarshal([]byte(text), &body); err != nil {
		return err
	}
	patch, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return o.client.Patch(ctx, at.Resource, at.object, "", patch, obj)
}

// Remove deletes the object that Write stored under name, if the object exists.
func (o *Store) Remove(ctx context.Context, name string) error {
	at, ok := o.written[name]
	if !ok {
		return nil
	}
	if err := o.client.Delete(ctx, at.Resource, at.object, "", ""); err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	delete(o.written, name)
	return nil
}
