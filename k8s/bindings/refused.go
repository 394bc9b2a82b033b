// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// refused returns the write that sets the condition Ready=False on an invalid binding of this node, or that
// removes the condition once the binding is valid.
//
// Bindings have no status subresource, so this write itself increments metadata.generation. The condition's
// observedGeneration is therefore set one higher than the current generation.
func (p *Static) refused(k source.Object) writer.Op {
	r, ok := p.o.Source.Refused(k)
	if !ok {
		return writer.Op{}
	}
	conditions := append([]metav1.Condition(nil), r.Conditions...)
	have := meta.FindStatusCondition(conditions, v1alpha1.ConditionReady)
	if len(r.Problems) == 0 {
		if !meta.RemoveStatusCondition(&conditions, v1alpha1.ConditionReady) {
			return writer.Op{}
		}
		return patchConditions(k, &r, conditions)
	}
	want := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: reasonOf(r.Problems[0].Is),
		Message: shorten(messageOf(r.Problems)), ObservedGeneration: r.Generation + 1, LastTransitionTime: metav1.NewTime(time.Now())}
	sameText := have != nil && have.Status == want.Status && have.Reason == want.Reason && have.Message == want.Message
	if sameText && have.ObservedGeneration == r.Generation {
		return writer.Op{}
	}
	meta.SetStatusCondition(&conditions, want)
	return patchConditions(k, &r, conditions)
}

// patchConditions returns the write that replaces the conditions of an invalid binding.
func patchConditions(k source.Object, r *source.Refused, conditions []metav1.Condition) writer.Op {
	var list any
	if len(conditions) > 0 {
		list = conditions
	}
	return patch(k, &r.Version, map[string]any{"status": map[string]any{"conditions": list}})
}

// messageOf joins the problems into the message of a condition.
func messageOf(problems []model.Problem) string {
	texts := make([]string, 0, len(problems))
	for _, pr := range problems {
		texts = append(texts, pr.Text())
	}
	return strings.Join(texts, "; ")
}

// shorten cuts the message of a condition to maxMessage bytes.
func shorten(message string) string {
	// Truncating the condition's message may split a UTF-8 character, so drop invalid bytes. Otherwise the
	// API server would replace those bytes, the stored message would never equal the computed one, and the
	// agent would rewrite the condition forever.
	return strings.ToValidUTF8(message[:min(len(message), maxMessage)], "")
}

// maxMessage is the maximum length of a condition's message in bytes. metav1.Condition would allow 32768.
const maxMessage = 4096
