// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/events"
)

const (
	// replaceEvery is the pause between two rounds, and replacePerRound the number of attempts that a namespace
	// gets in each. One tenant's pods thus cannot keep those of others waiting.
	replaceEvery, replacePerRound = time.Second, 10
	// replaceRetry is the time between two attempts to evict a pod.
	replaceRetry = 5 * time.Second
	// evictionBody is the request that evicts the pod with a name and a UID. The admission policy picot-evictions
	// demands the label and the UID.
	evictionBody = `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q, "labels": {%q: ""}},
		"deleteOptions": {"preconditions": {"uid": %q}}}`

	recreatePod = "delete the pod when its work allows that"
)

// replacer evicts the pods that have the [wellknown.ReplaceLabel], so that their owners create new ones. A tenant can
// set that label on its own pods, and an agent on those of its node, so the replacer checks each pod itself.
type replacer struct {
	client *client.Client
	events *events.Recorder
	log    *slog.Logger
	pods   *client.Informer[*corev1.Pod] // the labelled pods, indexed by ownerKey
	found  finding.Latest
	off    bool // true if the operator has turned evictions off

	// Only the goroutine of run uses the remaining fields.
	limit     *rate.Limiter
	evictions *evictions
	attempts  map[types.UID]attempt
	// waiting holds, by ownerKey, when a replacement was found missing. It saves a list for each pod of that owner.
	waiting map[string]time.Time
}

// attempt is the result of the last attempt to evict a pod.
type attempt struct {
	at time.Time
	// The fault is why the pod is not evicted. It is the zero value if there is nothing to report.
	model.Fault
}

func newReplacer(o Options, api *client.Client, recorder *events.Recorder) *replacer {
	r := &replacer{client: api, events: recorder, log: o.Log, limit: rate.NewLimiter(rate.Limit(o.Rate), replacePerRound)}
	r.off = o.KeepPods
	r.waiting = map[string]time.Time{}
	r.pods = client.NewInformer(api.Core().Pods(""), client.InformerOptions[*corev1.Pod]{
		LabelSelector: wellknown.ReplaceLabel, Trim: trimLabelled, Index: ownerKey, Log: o.Log,
	})
	r.evictions = &evictions{client: api, namespace: o.Namespace, quiet: map[string]time.Time{}}
	return r
}

// trimLabelled returns a copy of a pod with the fields that the replacer reads. A tenant cannot make it large.
func trimLabelled(p *corev1.Pod) *corev1.Pod {
	cut := func(s string, n int) string { return strings.Clone(s[:min(len(s), n)]) }
	out := &corev1.Pod{Spec: corev1.PodSpec{NodeName: p.Spec.NodeName, RestartPolicy: p.Spec.RestartPolicy}}
	out.Namespace = p.Namespace
	out.CreationTimestamp = p.CreationTimestamp
	out.DeletionTimestamp = p.DeletionTimestamp
	out.Status.Phase = corev1.PodPhase(cut(string(p.Status.Phase), cniapi.MaxName))
	out.Labels = map[string]string{wellknown.ReplaceLabel: p.Labels[wellknown.ReplaceLabel]}
	out.Annotations = map[string]string{}
	for _, key := range []string{multus.Annotation, multus.DefaultAnnotation} {
		out.Annotations[key] = cut(p.Annotations[key], cniapi.MaxAnnotation)
	}
	if p.Annotations[wellknown.NetworksAnnotation] != "" {
		out.Annotations[wellknown.NetworksAnnotation] = "set"
	}
	_, static := p.Annotations[corev1.MirrorPodAnnotationKey]
	if o := metav1.GetControllerOf(p); o != nil && !static {
		const n = cniapi.MaxName
		out.OwnerReferences = []metav1.OwnerReference{{Kind: cut(o.Kind, n), Name: cut(o.Name, n), UID: types.UID(cut(string(o.UID), n)), Controller: o.Controller}}
	}
	return out
}

// isLabelled reports whether a pod that has not ended has a valid label.
func isLabelled(p *corev1.Pod) bool {
	return p.Labels[wellknown.ReplaceLabel] == string(p.UID) && p.Status.Phase != corev1.PodSucceeded && p.Status.Phase != corev1.PodFailed
}

// awaitsEviction reports whether a pod is labelled and still runs, and has an owner that would create a new one.
func awaitsEviction(p *corev1.Pod) bool {
	owner := metav1.GetControllerOf(p)
	return isLabelled(p) && p.DeletionTimestamp == nil && p.Spec.NodeName != "" && owner != nil && owner.Kind != kindInstance
}

func (r *replacer) run(ctx context.Context) {
	for retry.Sleep(ctx, replaceEvery) {
		if !r.pods.Watching() {
			continue
		}
		r.round(ctx)
		err := r.evictions.forgetSettled(ctx, r.pods.List())
		if err != nil && ctx.Err() == nil {
			r.log.Warn("forget past evictions", "error", err)
		}
	}
}

// round tries to evict the pods that have waited longest, and updates the findings.
func (r *replacer) round(ctx context.Context) {
	pods := slices.DeleteFunc(r.pods.List(), func(p *corev1.Pod) bool { return !awaitsEviction(p) })
	slices.SortFunc(pods, func(a, b *corev1.Pod) int {
		// Older pods go first, because a StatefulSet recreates a pod only while those before it are ready.
		waited := r.attempts[a.UID].at.Compare(r.attempts[b.UID].at)
		return cmp.Or(waited, a.CreationTimestamp.Compare(b.CreationTimestamp.Time))
	})
	maps.DeleteFunc(r.waiting, func(_ string, since time.Time) bool { return time.Since(since) >= replaceRetry })
	attempts := map[types.UID]attempt{}
	tried := map[string]int{}
	var found finding.List
	for _, p := range pods {
		a := r.attempts[p.UID]
		if time.Since(a.at) >= replaceRetry && tried[p.Namespace] < replacePerRound {
			tried[p.Namespace]++
			a = attempt{Fault: r.replace(ctx, p), at: time.Now()}
		}
		attempts[p.UID] = a
		if a.Cause != "" {
			found = append(found, finding.Finding{
				Code: finding.PodNotReplaced, Object: model.Ref{Kind: "Pod", Namespace: p.Namespace, Name: p.Name}, Severity: finding.Workload,
				Cause: "it lacks an interface, but " + a.Cause, Remedy: a.Remedy,
			})
		}
	}
	r.attempts = attempts
	r.found.Set(found...)
}

func (r *replacer) findings() finding.List { return r.found.Get() }

// failed returns the obstacle for a failed request.
func failed(err error) model.Fault {
	return model.Fault{Cause: fmt.Sprintf("the controller cannot evict it: %.600v", err), Remedy: requestRemedy(err)}
}

// replace evicts a pod, unless that would do harm.
func (r *replacer) replace(ctx context.Context, p *corev1.Pod) (none model.Fault) {
	if r.limit.Wait(ctx) != nil {
		return none
	}
	asks, err := asksForNetwork(ctx, r.client, p)
	if err != nil {
		return failed(err)
	}
	if !asks {
		return none
	}
	if r.off {
		return model.Fault{Cause: "the replacement of pods is turned off", Remedy: recreatePod}
	}
	if o := r.checkRerun(ctx, p, r.pods.ByIndex(ownerKey(p))); o != none {
		return o
	}
	if o := r.evictions.admit(ctx, p); o != none {
		return o
	}
	return r.evictInTurn(ctx, p)
}

// evictInTurn evicts a pod, unless its owner has yet to replace the pod that was evicted last.
func (r *replacer) evictInTurn(ctx context.Context, p *corev1.Pod) (none model.Fault) {
	wait := model.Fault{
		Cause:  "the controller replaces one pod of an owner at a time, and the last replacement is not ready yet",
		Remedy: "wait; if this lasts, check the owner's newest pod, or " + recreatePod,
	}
	if _, waits := r.waiting[ownerKey(p)]; waits {
		return wait
	}
	// A PodDisruptionBudget can refuse for ever, which must not cost a list and a write at each attempt.
	if err := r.eviction(p).Param("dryRun", metav1.DryRunAll).Do(ctx).Error(); err != nil {
		return evictionFailed(err)
	}
	due, err := r.evictions.takeTurn(ctx, p)
	if err != nil {
		return failed(err)
	}
	if !due {
		r.waiting[ownerKey(p)] = time.Now()
		return wait
	}
	if err := r.eviction(p).Do(ctx).Error(); err != nil {
		return evictionFailed(err)
	}
	r.log.Info("evicted a pod that lacks an interface", "pod", p.Namespace+"/"+p.Name, "node", p.Spec.NodeName)
	r.events.Pod(p, true, "Evicted", "picot evicted the pod, so that its replacement gets all interfaces")
	return none
}

// eviction returns the request that evicts a pod.
func (r *replacer) eviction(p *corev1.Pod) *rest.Request {
	// By default client-go waits and retries when a PodDisruptionBudget refuses the eviction.
	return r.client.Core().RESTClient().Post().MaxRetries(0).Namespace(p.Namespace).Resource("pods").Name(p.Name).SubResource("eviction").
		SetHeader("Content-Type", "application/json").Body(fmt.Appendf(nil, evictionBody, p.Name, wellknown.ReplaceLabel, p.UID))
}

// evictionFailed returns the obstacle for the error of an eviction. There is none if the pod is gone.
func evictionFailed(err error) (none model.Fault) {
	switch {
	case apierrors.HasStatusCause(err, policyv1.DisruptionBudgetCause):
		return model.Fault{Cause: fmt.Sprintf("it cannot be evicted yet: %.600v", err), Remedy: "wait, or let its PodDisruptionBudget allow a disruption"}
	case apierrors.IsInternalError(err) && client.RefusalRemedy(err) == "":
		// The API server gives no cause when it refuses a pod with several budgets (pkg/registry/core/pod/storage/eviction.go).
		fault := failed(err)
		fault.Remedy = "if several PodDisruptionBudgets select the pod, keep only one; otherwise " + fault.Remedy
		return fault
	case client.IgnoreOutdated(err) != nil:
		return failed(err)
	}
	return none
}

// asksForNetwork reports whether a pod asks for a Network, directly or through Multus.
func asksForNetwork(ctx context.Context, api *client.Client, p *corev1.Pod) (bool, error) {
	if p.Annotations[wellknown.NetworksAnnotation] != "" {
		return true, nil
	}
	requested := multus.Definitions(p.Namespace, p.Annotations[multus.Annotation])
	for _, name := range append(requested, multus.DefaultDefinition(p.Annotations)...) {
		networks, err := multus.ReadNetworks(ctx, api, name)
		if err != nil || len(networks) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// checkRerun returns an obstacle if a pod runs to completion, and its owner may count the eviction as a failure
// instead of creating a new pod. Only a Job states how many failures it accepts. siblings holds the owner's labelled
// pods, including p.
func (r *replacer) checkRerun(ctx context.Context, p *corev1.Pod, siblings []*corev1.Pod) (none model.Fault) {
	owner := metav1.GetControllerOf(p)
	if p.Spec.RestartPolicy == corev1.RestartPolicyAlways {
		return none
	}
	unknown := model.Fault{Cause: fmt.Sprintf("it runs only once, and its %s may not run it again after an eviction", owner.Kind), Remedy: recreatePod}
	if owner.Kind != "Job" || len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return unknown
	}
	text, err := r.client.Core().RESTClient().Get().AbsPath("/apis/batch/v1/namespaces", p.Namespace, "jobs", owner.Name).
		SetHeader("Accept", "application/json").DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return unknown
	}
	var job batchv1.Job
	if err == nil {
		err = json.Unmarshal(text, &job)
	}
	// The Job may not have counted an evicted pod that is still terminating.
	failing := slices.DeleteFunc(siblings, func(p *corev1.Pod) bool { return !isLabelled(p) })
	switch {
	case err != nil:
		return failed(err)
	case job.Spec.PodFailurePolicy != nil || job.Spec.BackoffLimitPerIndex != nil:
		return unknown
	case int(job.Status.Failed)+len(failing) > int(ptr.Deref(job.Spec.BackoffLimit, 0)):
		return model.Fault{Cause: "an eviction could make Job " + owner.Name + " fail", Remedy: "raise the Job's backoffLimit, or run the Job again"}
	}
	return none
}
