// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/policy"
)

func (p *problems) isolation(i *v1alpha1.Isolation) (out model.Isolation) {
	if i == nil {
		return out
	}
	switch i.Default {
	case v1alpha1.IsolationDeny:
		out.DefaultDeny = true
	case v1alpha1.IsolationAllow:
	default:
		p.invalid("spec.isolation.default", "write allow or deny", "invalid default %q", i.Default)
	}
	for n, r := range i.Rules {
		field := fmt.Sprintf("spec.isolation.rules[%d]", n)
		out.Rules = append(out.Rules, model.IsolationRule{From: p.peers(field+".from", r.From), To: p.peers(field+".to", r.To)})
	}
	return out
}

func (p *problems) peers(field string, in []v1alpha1.IsolationPeer) (out []model.IsolationPeer) {
	if len(in) == 0 {
		p.invalid(field, "list at least one, or remove the rule", "the rule has no peers")
	}
	for i, x := range in {
		field := fmt.Sprintf("%s[%d]", field, i)
		switch members := x.NamespaceSelector != nil || x.SameNamespace; {
		case x.Outside && (members || x.PodSelector != nil):
			p.invalid(field, "write them as two peers", "the peer selects both outside hosts and members")
		case !x.Outside && !members:
			p.invalid(field, "add sameNamespace, or namespaceSelector; {} selects all", "the peer selects no namespace")
		}
		out = append(out, model.IsolationPeer{Outside: x.Outside, SameNamespace: x.SameNamespace,
			Namespaces: p.selector(field+".namespaceSelector", x.NamespaceSelector), Pods: p.selector(field+".podSelector", x.PodSelector)})
	}
	return out
}

func (p *problems) selector(field string, in *v1alpha1.NamespaceSelector) model.Selector {
	s, err := policy.ParseSelector((*metav1.LabelSelector)(in))
	if err != nil {
		p.invalid(field, policy.SelectorRemedy, "%v", err)
	}
	return s
}
