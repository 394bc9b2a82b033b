// SPDX-License-Identifier: Apache-2.0

package request

import (
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
)

// Refusal tells why a pod does not get an interface.
type Refusal struct {
	// The remedy is also empty if the cause quotes an error that has its own.
	model.Fault
	// Temporary is true if the container runtime should try again later, and false for an invalid configuration.
	Temporary bool
}

// Refuse returns the Refusal of an invalid configuration of the network or the pod. The arguments format its cause.
func Refuse(format string, args ...any) *Refusal {
	return &Refusal{Cause: fmt.Sprintf(format, args...)}
}

// RetryLater is like [Refuse], but the Refusal is temporary.
func RetryLater(format string, args ...any) *Refusal {
	return &Refusal{Cause: fmt.Sprintf(format, args...), Temporary: true}
}

// Advise sets the remedy, and returns r.
func (r *Refusal) Advise(format string, args ...any) error {
	r.Remedy = fmt.Sprintf(format, args...)
	return r
}

// nameANetwork is the remedy for an entry of an annotation that names no Network. Its argument is one of the pod's.
const nameANetwork = "write the name of a Network, such as %s, and not that of an interface"

// refuseAnnotation is like [Refuse], and names the Pod and its annotation that is wrong.
func refuseAnnotation(pod *metav1.ObjectMeta, key, format string, args ...any) *Refusal {
	if pod.Name == "" { // the next pod of a VM
		return Refuse("annotation %s in spec.template.metadata: %s", key, fmt.Sprintf(format, args...))
	}
	return Refuse("annotation %s of Pod %s/%s: %s", key, pod.Namespace, pod.Name, fmt.Sprintf(format, args...))
}

// RefusalOf returns the Refusal that err wraps, or converts err to one. A [model.Problem] keeps its remedy.
func RefusalOf(err error) *Refusal {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return r
	}
	if p, ok := errors.AsType[*model.Problem](err); ok {
		return &Refusal{Fault: p.Located()}
	}
	return &Refusal{Cause: err.Error()}
}

// temporary converts err to a temporary Refusal.
func temporary(err error) error {
	r := *RefusalOf(err)
	r.Temporary = true
	return &r
}
