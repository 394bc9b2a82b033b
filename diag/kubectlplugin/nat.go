// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/controller/addon"
	"picot.dev/picot/k8s/controller/nat"
)

// natFacts describes picot-nat and its routers.
type natFacts struct {
	system   string // the namespace of picot-nat
	replicas []corev1.Pod
	routers  []corev1.Pod
	template *corev1.PodTemplate // nil if it is missing, or the user may not read it
}

// readNAT returns nil if no Network has spec.nat. Without picot-nat it reads nothing in the routers' namespace, which
// may then be anyone's.
func (c *cluster) readNAT(ctx context.Context, networks []v1alpha1.Network) (*natFacts, error) {
	if len(natNetworks(networks)) == 0 {
		return nil, nil
	}
	replicas, err := c.replicasOf(ctx, nat.Name)
	if err != nil {
		return nil, err
	}
	f := &natFacts{system: c.system, replicas: replicas}
	if len(replicas) == 0 {
		return f, nil
	}
	template, err := c.core.PodTemplates(wellknown.NATNamespace).Get(ctx, nat.TemplateName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return f, nil
	}
	if err != nil {
		return f, fmt.Errorf("read the routers' PodTemplate: %w", err)
	}
	routers, err := c.core.Pods(wellknown.NATNamespace).List(ctx, metav1.ListOptions{LabelSelector: wellknown.NATNetworkLabel})
	if err != nil {
		return f, fmt.Errorf("list the routers: %w", err)
	}
	f.template = template
	f.routers = routers.Items
	return f, nil
}

// natNetworks returns the names of the Networks that have spec.nat.
func natNetworks(networks []v1alpha1.Network) (names []string) {
	for _, n := range networks {
		if n.Spec.NAT != nil {
			names = append(names, n.Name)
		}
	}
	return names
}

// checkNAT reports the Networks without internet access, and the faults of picot-nat.
func (f *facts) checkNAT() (all finding.List) {
	var blocked []string
	for _, n := range f.networks {
		c := meta.FindStatusCondition(n.Status.Conditions, v1alpha1.ConditionNATReady)
		if n.Spec.NAT == nil || (c != nil && c.Status == metav1.ConditionTrue) {
			continue
		}
		x := finding.Finding{
			Code: finding.NATNotReady, Object: model.Ref{Kind: v1alpha1.KindNetwork, Name: n.Name}, Severity: finding.Workload,
			Cause: "it has no condition NATReady yet", Remedy: "if this lasts, check that " + nat.Name + " runs",
		}
		if c != nil {
			x.Cause = "NATReady is false: " + c.Message // the message ends with its own remedy
			x.Remedy = ""
			switch c.Reason {
			case nat.ReasonBlocked:
				blocked = append(blocked, n.Name)
			case nat.ReasonImageNotPulled:
				x.Severity = finding.Problem
			}
		}
		all = append(all, x)
	}
	if f.nat == nil {
		return all
	}
	return slices.Concat(all, f.natController(blocked), f.nat.outdatedRouters())
}

// natController returns a finding if picot-nat does not work. blocked names the Networks for which it reports that.
func (f *facts) natController(blocked []string) finding.List {
	system := f.nat.system
	x := finding.Finding{Code: finding.NATNotRunning, Object: addon.Deployment(system, nat.Name), Severity: finding.Problem}
	replicas := f.nat.replicas
	networks := someOf(natNetworks(f.networks))
	unready := slices.IndexFunc(replicas, func(p corev1.Pod) bool {
		return isRunning(p) && p.DeletionTimestamp == nil && condition(&p, corev1.PodReady).Status == corev1.ConditionFalse
	})
	switch {
	case len(replicas) == 0:
		x.Severity = finding.Note // a tenant can write such a Network
		x.Cause = "it is not installed or has no pods, so picot starts no routers for Network " + networks
		x.Remedy = "set the chart's value nat.enabled=true"
	case !slices.ContainsFunc(replicas, isRunning):
		x.Cause = fmt.Sprintf("the routers of Network %s are not kept up to date, because %s", networks, f.warnings.notRunning(&replicas[0]))
		x.Remedy = f.warnings.startRemedy(&replicas[0])
	case unready >= 0:
		x.Cause = "pod " + replicas[unready].Name + " runs, but is not ready"
		x.Remedy = "if this lasts, read the cause in " + logsOf(system, replicas[unready].Name)
	case len(blocked) > 0:
		x.Cause = "it cannot set up the routers of Network " + someOf(blocked)
		x.Remedy = "read the cause in " + kubectlIn(system) + " logs -l app.kubernetes.io/name=" + nat.Name
	default:
		return nil
	}
	return finding.List{x}
}

// outdatedRouters counts the routers that were made from an earlier PodTemplate.
func (f *natFacts) outdatedRouters() finding.List {
	if f.template == nil {
		return nil
	}
	hash := nat.TemplateHash(f.template)
	all, old := 0, 0
	for _, p := range f.routers {
		if p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodFailed {
			continue
		}
		all++
		if p.Labels[nat.TemplateLabel] != hash {
			old++
		}
	}
	if old == 0 {
		return nil
	}
	return finding.List{{
		Code: finding.RoutersOutdated, Object: model.Ref{Kind: "PodTemplate", Namespace: wellknown.NATNamespace, Name: nat.TemplateName}, Severity: finding.Note,
		Cause: fmt.Sprintf("%d of %d routers run with an older template, such as the image from before an upgrade", old, all),
		Remedy: fmt.Sprintf("to replace them, which breaks their connections, delete one at a time the pods that %s get pods -l '%s!=%s' lists",
			kubectlIn(wellknown.NATNamespace), nat.TemplateLabel, hash),
	}}
}
