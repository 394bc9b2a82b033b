// SPDX-License-Identifier: Apache-2.0

package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
)

// SelectorRemedy tells how to correct an error of [ParseSelector].
const SelectorRemedy = "write valid labels, and the operator In or NotIn with values, or Exists or DoesNotExist without"

// ParseSelector converts a label selector; nil selects everything. Equal selectors give equal results. After an error
// the result lacks the invalid requirements, so it selects more.
func ParseSelector(in *metav1.LabelSelector) (out model.Selector, err error) {
	if in == nil {
		return nil, nil
	}
	list := slices.Clone(in.MatchExpressions)
	for _, key := range slices.Sorted(maps.Keys(in.MatchLabels)) {
		list = append(list, metav1.LabelSelectorRequirement{Key: key, Operator: metav1.LabelSelectorOpIn, Values: []string{in.MatchLabels[key]}})
	}
	for _, x := range list {
		r, failed := parseRequirement(x)
		err = cmp.Or(err, failed)
		if failed == nil {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b model.Requirement) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Operator, b.Operator), slices.Compare(a.Values, b.Values))
	})
	return out, err
}

func parseRequirement(in metav1.LabelSelectorRequirement) (model.Requirement, error) {
	r := model.Requirement{Key: in.Key, Values: slices.Compact(slices.Sorted(slices.Values(in.Values)))}
	switch in.Operator {
	case metav1.LabelSelectorOpIn:
		r.Operator = model.OpIn
	case metav1.LabelSelectorOpNotIn:
		r.Operator = model.OpNotIn
	case metav1.LabelSelectorOpExists:
		r.Operator = model.OpExists
	case metav1.LabelSelectorOpDoesNotExist:
		r.Operator = model.OpDoesNotExist
	default:
		return r, fmt.Errorf("%.50q is not an operator", in.Operator)
	}
	if len(content.IsLabelKey(r.Key)) > 0 {
		return r, fmt.Errorf("%.80q is not the key of a label", r.Key)
	}
	if compares := r.Operator == model.OpIn || r.Operator == model.OpNotIn; compares != (len(r.Values) > 0) {
		return r, fmt.Errorf("the operator %s has %d values", in.Operator, len(r.Values))
	}
	for _, value := range r.Values {
		if len(content.IsLabelValue(value)) > 0 {
			return r, fmt.Errorf("%.80q is not the value of a label", value)
		}
	}
	return r, nil
}
