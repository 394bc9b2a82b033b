// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"encoding/json"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/yamlfile"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
	"picot.dev/picot/k8s/resolve"
)

// object is one valid object of a file, or an invalid policy. Exactly one of the pointers to its value is set.
type object struct {
	ref     model.Ref
	pos     Position
	index   int // the position of this object among the objects of its manifest file
	outline yamlfile.Outline
	json    []byte // the manifest that the value was parsed from

	network   *model.Network
	srv6Node  *model.Node
	endpoint  *model.Endpoint
	binding   *resolve.Explicit
	policy    *model.Policy
	namespace *model.Namespace
}

// withoutRules returns a copy of the object. If it is a policy, the copy isolates its pods and allows nothing.
func (o *object) withoutRules() *object {
	c := *o
	if c.policy != nil {
		c.policy = new(*c.policy)
		c.policy.Invalidate()
	}
	return &c
}

// kind describes how to decode one API kind.
type kind struct {
	apiVersion string // empty for picot's own
	namespaced bool
	parse      func(raw []byte, ref model.Ref, o *object) []model.Problem
}

func kinds() map[string]kind {
	return map[string]kind{
		v1alpha1.KindNetwork:         {parse: parseNetwork},
		v1alpha1.KindNetworkEndpoint: {parse: parseEndpoint, namespaced: true},
		v1alpha1.KindSRv6Node:        {parse: parseNode},
		v1alpha1.KindFDBEntry:        {parse: parseFDB},
		v1alpha1.KindNeighbor:        {parse: parseNeighbor},
		model.KindPolicy:             {parse: parsePolicy, namespaced: true, apiVersion: policy.APIVersion},
		resolve.KindNamespace:        {parse: parseNamespace, apiVersion: "v1"},
	}
}

func parseNetwork(raw []byte, ref model.Ref, o *object) []model.Problem {
	var in v1alpha1.Network
	if p := strict(raw, ref, &in); len(p) > 0 {
		return p
	}
	if in.Spec.NAT != nil {
		return []model.Problem{{Object: ref, Field: "spec.nat", Cause: "picot runs no routers without the Kubernetes API",
			Remedy: "remove the field, and name your own router in spec.routes", Is: model.ErrInvalid}}
	}
	v, p := resolve.ParseNetwork(&in)
	if v.External.NodeSelector != "" {
		p = append(p, model.Problem{Object: ref, Field: "spec.external.nodeSelector", Cause: "nodes have no labels without the Kubernetes API",
			Remedy: "remove the field, or run the agents without --manifests", Is: model.ErrInvalid})
	}
	o.network = &v
	return p
}

func parseEndpoint(raw []byte, ref model.Ref, o *object) []model.Problem {
	var in v1alpha1.NetworkEndpoint
	if p := strict(raw, ref, &in); len(p) > 0 {
		return p
	}
	in.Namespace = ref.Namespace
	v, p := resolve.ParseEndpoint(&in)
	o.endpoint = &v
	return p
}

func parseNode(raw []byte, ref model.Ref, o *object) []model.Problem {
	var in v1alpha1.SRv6Node
	if p := strict(raw, ref, &in); len(p) > 0 {
		return p
	}
	v, p := resolve.ParseNode(&in)
	o.srv6Node = &v
	return p
}

// parsePolicy sets o.policy even if the policy is invalid, because it then isolates its pods. The exception is a policy
// whose namespace is uncertain.
func parsePolicy(raw []byte, ref model.Ref, o *object) []model.Problem {
	var in policy.Object
	var envelope struct {
		metav1.TypeMeta `json:",inline"`
		Metadata        metav1.ObjectMeta `json:"metadata"`
		Spec            json.RawMessage   `json:"spec"`
	}
	list := append(strict(raw, ref, &envelope), strict(raw, ref, &in)...)
	mayBeNamespace := func(p model.Problem) bool { return p.Field == "namespace" || strings.HasPrefix(p.Field, "metadata.") }
	if envelope.Metadata.Namespace == "" && slices.ContainsFunc(list, mayBeNamespace) {
		return list[:1]
	}
	in.Namespace = ref.Namespace
	in.Name = ref.Name
	v, p := policy.Parse(&in)
	if len(list) > 0 {
		p = list[:1]
		v.Invalidate()
		if envelope.Spec == nil { // the spec may be misspelt or wrongly indented, and may isolate egress
			v.Egress.Isolates = true
		}
	}
	o.policy = &v
	return p
}

func parseNamespace(raw []byte, ref model.Ref, o *object) []model.Problem {
	var in corev1.Namespace
	p := strict(raw, ref, &in)
	o.namespace = &model.Namespace{Labels: in.Labels}
	return p
}

// noOwner is the error text for an FDBEntry or Neighbor without status.managingNode. The API server accepts
// such an object. In a manifest it is a mistake, because no agent will fill in the missing fields.
const noOwner = "the object has no binding"

func parseFDB(raw []byte, ref model.Ref, o *object) []model.Problem {
	var in v1alpha1.FDBEntry
	if p := strict(raw, ref, &in); len(p) > 0 {
		return p
	}
	k, v, ok, p := resolve.ParseFDB(&in)
	if !ok && len(p) == 0 {
		p = []model.Problem{{Object: ref, Field: "status.managingNode", Cause: noOwner, Remedy: "add the node that owns it", Is: model.ErrInvalid}}
	}
	o.binding = &resolve.Explicit{Key: k, Binding: v}
	return p
}

func parseNeighbor(raw []byte, ref model.Ref, o *object) []model.Problem {
	var in v1alpha1.Neighbor
	if p := strict(raw, ref, &in); len(p) > 0 {
		return p
	}
	k, v, ok, p := resolve.ParseNeighbor(&in)
	if !ok && len(p) == 0 {
		p = []model.Problem{{Object: ref, Field: "status", Cause: noOwner, Remedy: "add status.mac and status.managingNode", Is: model.ErrInvalid}}
	}
	o.binding = &resolve.Explicit{Key: k, Binding: v}
	return p
}
