// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

const (
	// TemplateName is the name of the PodTemplate of all routers.
	TemplateName = "router"
	// TemplateLabel holds the [TemplateHash] of the PodTemplate from which a router's pod was made.
	TemplateLabel = "nat.picot.dev/template"

	builtForAnnotation = "nat.picot.dev/built-for"
	multusAnnotation   = "k8s.v1.cni.cncf.io/networks"
)

// TemplateHash identifies the content of a PodTemplate. picot-nat compares hashes, and not the templates, so that it
// does not fight an admission webhook that changes ReplicaSets.
func TemplateHash(t *corev1.PodTemplate) string {
	text, _ := json.Marshal(t.Template) // an API type can always be encoded
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

func (n *network) labels() map[string]string {
	return map[string]string{wellknown.NATNetworkLabel: n.Name}
}

// objectMeta returns the metadata of a new ReplicaSet or PodDisruptionBudget. The owner reference does not block the
// Network's deletion, because that needs the right to update Networks.
func (n *network) objectMeta() metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: wellknown.NATNamespace, Name: n.Name, Labels: n.labels(),
		OwnerReferences: []metav1.OwnerReference{{
			APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetwork, Name: n.Name, UID: n.UID, Controller: new(true),
		}},
	}
}

// isOurs reports whether a ReplicaSet or PodDisruptionBudget has the name and the label that picot-nat gives it.
func isOurs(o metav1.Object) bool { return o.GetLabels()[wellknown.NATNetworkLabel] == o.GetName() }

// settingsOf returns the settings that a ReplicaSet has now.
func settingsOf(set *appsv1.ReplicaSet) settings {
	return settings{
		builtFor:   set.Annotations[builtForAnnotation],
		nextHopFor: set.Spec.Template.Annotations[wellknown.NextHopForAnnotation],
		replicas:   ptr.Deref(set.Spec.Replicas, 1),
	}
}

// replicaSet returns a copy of the ReplicaSet "old" with the settings and the template, or a new one if old is nil.
func (n *network) replicaSet(old *appsv1.ReplicaSet, s settings, template *corev1.PodTemplate) *appsv1.ReplicaSet {
	set := old.DeepCopy()
	if set == nil {
		set = &appsv1.ReplicaSet{ObjectMeta: n.objectMeta()}
		set.Spec.Selector = &metav1.LabelSelector{MatchLabels: n.labels()}
	}
	metav1.SetMetaDataAnnotation(&set.ObjectMeta, builtForAnnotation, s.builtFor)
	set.Spec.Replicas = &s.replicas
	set.Spec.Template = corev1.PodTemplateSpec{
		Labels: labels.Merge(template.Template.Labels, labels.Set{
			"app.kubernetes.io/name": "picot-nat-router", wellknown.NATNetworkLabel: n.Name, TemplateLabel: TemplateHash(template),
		}),
		Annotations: labels.Merge(template.Template.Annotations, labels.Set{
			wellknown.NetworksAnnotation: n.Name, multusAnnotation: n.Name,
			wellknown.NextHopForAnnotation: s.nextHopFor, wellknown.RouterAnnotation: "true",
		}),
		Spec: template.Template.Spec,
	}
	return set
}
