// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/controller/nat"
)

// The subtests share one API server, because a server with further policies cannot return to the pool.
func TestNATController(t *testing.T) {
	t.Parallel()
	s := server(t)
	s.Apply(t, apitest.Rendered(t, "priorityclass"))
	s.Apply(t, apitest.Manifest(t, "options/nat-namespace.yaml"))
	s.Apply(t, apitest.Manifest(t, "options/nat.yaml"))
	s.WaitForPolicies(t)
	for name, test := range map[string]func(*testing.T, *natRig){
		"routers survive restarts, upgrades and harmless edits": natKeepsRouters,
		"new routers start when the old ones are gone":          natRestartsRouters,
		"a place is free when its last pod is gone":             natCountsPods,
		"a recreated Network gets new objects":                  natReplacesObjects,
		"a deleted Network keeps what it has":                   natLeavesDeletedNetwork,
		"the condition names the cause":                         natNamesCauses,
		"the list of addresses is complete":                     natListsAddresses,
		"a missing template is the administrator's problem":     natNeedsTemplate,
	} {
		t.Run(name, func(t *testing.T) {
			r := startNAT(t, s)
			test(t, r)
			r.wantNoProblem()
		})
	}
}

func natKeepsRouters(t *testing.T, r *natRig) {
	r.addNetwork("red")
	r.Patch(t, natNetworks+"red/status", `{"status": {"id": 7, "conditions": [
		{"type": "Ready", "status": "True", "reason": "Valid", "message": "", "lastTransitionTime": "2020-01-01T00:00:00Z"}]}}`)
	r.awaitReason("red", "Starting")
	r.awaitBudget("red", 1)
	r.addReadyPod("red", "a")
	before := r.set("red")
	r.Patch(t, natNetworks+"red", `{"spec": {"prefixes": ["10.0.0.0/24", "10.0.1.0/24"], "gateway": {"addresses": ["10.0.1.1", "10.0.0.1"]}}}`)
	r.awaitReason("red", "RouterReady")
	r.awaitBudget("red", 2) // no other node could run a router

	r.stop()
	r.writes.Store(0)
	r.start()
	r.awaitPass()
	if writes := r.writes.Load(); writes > 0 || r.set("red").ResourceVersion != before.ResourceVersion {
		t.Errorf("a restart caused %d writes, and the ReplicaSet is %v", writes, r.set("red"))
	}

	r.Patch(t, natCore+"podtemplates/router", `{"template": {"spec": {"imagePullSecrets": [{"name": "new"}]}}}`)
	testkit.Until(t, "the new template", func() bool { return len(r.set("red").Spec.Template.Spec.ImagePullSecrets) == 1 })
	after := r.set("red")
	if after.UID != before.UID || after.Generation != before.Generation+1 || *after.Spec.Replicas != 2 {
		t.Errorf("a new template changed the ReplicaSet to %v", after)
	}
	if after.Spec.Template.Labels[nat.TemplateLabel] == before.Spec.Template.Labels[nat.TemplateLabel] {
		t.Error("old and new pods have the same labels")
	}

	r.Patch(t, natNetworks+"red", `{"spec": {"nat": null}}`)
	r.awaitBudget("red", 0)
	testkit.Until(t, "the ReplicaSet and the condition to be removed", func() bool {
		return r.set("red") == nil && meta.FindStatusCondition(r.network("red").Status.Conditions, v1alpha1.ConditionNATReady) == nil
	})
	if status := r.network("red").Status; status.ID != 7 || len(status.Conditions) != 1 {
		t.Errorf("the rest of the status has changed: %+v", status)
	}
}

func natRestartsRouters(t *testing.T, r *natRig) {
	r.setLimit(1)
	r.addNode("failed", "", `conditions: [{type: Ready, status: Unknown}]`)
	r.addNetwork("red")
	stuck, old := r.addPod("red", "failed"), r.addReadyPod("red", "a")
	r.addNetwork("blue")
	r.awaitReason("blue", "QuotaExceeded")
	observe := func() {
		r.Patch(t, natSets+"red/status", fmt.Sprintf(`{"status": {"observedGeneration": %d}}`, r.awaitSet("red", 0).Generation))
	}
	wantStopped := func(when string) {
		t.Helper()
		r.awaitPass()
		if *r.set("red").Spec.Replicas > 0 || r.set("blue") != nil {
			t.Fatal("new routers start", when)
		}
	}

	r.Patch(t, natNetworks+"red", `{"spec": {"mtu": 1400}}`)
	r.awaitReason("red", "Restarting")
	observe()
	r.Delete(t, stuck)
	r.Delete(t, old)
	r.Patch(t, natNetworks+"red", `{"spec": {"mtu": 1300}}`)
	wantStopped("while an old one is terminating")
	r.endPod(old)
	if got := r.awaitSet("red", 2).Annotations["nat.picot.dev/built-for"]; !strings.HasSuffix(got, "mtu 1300") {
		t.Errorf("the routers are built for %q", got)
	}

	r.Patch(t, natNetworks+"red", `{"spec": {"nat": {"addresses": ["10.0.0.9"]}}}`)
	r.awaitSet("red", 0)
	wantStopped("while Kubernetes may still create old ones")
	observe()
	r.awaitSet("red", 1)
}

func natCountsPods(t *testing.T, r *natRig) {
	r.setLimit(1)
	r.addNetwork("a-red")
	old := r.addPod("a-red", "a")
	r.addNetwork("b-waiting")
	if message := r.awaitReason("b-waiting", "QuotaExceeded"); !strings.Contains(message, "nat.maxNetworks") || strings.Contains(message, "a-red") {
		t.Errorf("the message is %q", message)
	}
	r.Delete(t, natNetworks+"a-red")
	r.Delete(t, old)
	r.addNetwork("c-late")
	r.awaitReason("c-late", "QuotaExceeded")
	testkit.Until(t, "the ReplicaSet to be deleted", func() bool { return r.set("a-red") == nil })
	r.awaitPass()
	if r.set("b-waiting") != nil || r.set("c-late") != nil {
		t.Fatal("new routers start while an old one is terminating")
	}
	r.endPod(old)
	r.awaitSet("b-waiting", 2)
	r.awaitPass()
	if r.set("c-late") != nil {
		t.Error("two Networks got the one free place")
	}
}

func natReplacesObjects(t *testing.T, r *natRig) {
	r.addNetwork("red")
	r.awaitBudget("red", 1)
	old := r.addReadyPod("red", "a")
	r.stop()
	r.Delete(t, natNetworks+"red")
	r.addNetwork("red")
	r.Apply(t, `{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: foreign, namespace: picot-nat, labels: {nat.picot.dev/network: red}}}`)
	r.start()
	r.awaitReason("red", "Restarting")
	r.awaitBudget("red", 0)
	r.awaitPass()
	if r.set("red") != nil {
		t.Fatal("the Network has a ReplicaSet while a router of its predecessor runs")
	}
	r.endPod(old)
	r.awaitSet("red", 2)
	r.awaitBudget("red", 1)
	r.Delete(t, natBudgetPath+"foreign") // it must still exist
}

func natLeavesDeletedNetwork(t *testing.T, r *natRig) {
	r.addNetwork("red")
	r.addNode("b", "", "")
	r.Patch(t, natNetworks+"red", fmt.Sprintf(`{"metadata": {"finalizers": [%q]}}`, v1alpha1.NetworkFinalizer))
	r.addReadyPod("red", "a")
	r.Delete(t, natNetworks+"red")
	r.awaitReason("red", "RouterReady")
	r.awaitBudget("red", 2) // a drain gets no replacement

	r.Patch(t, natSets+"red", `{"metadata": {"ownerReferences": null}}`) // as for --cascade=orphan
	r.Patch(t, natNetworks+"red", `{"spec": {"mtu": 1400}}`)
	r.awaitReason("red", "Terminating")
	r.awaitPass()
	if set := r.set("red"); set == nil || *set.Spec.Replicas != 2 {
		t.Fatalf("the members have lost their routers: %v", set)
	}

	r.Delete(t, natBudgetPath+"red") // as for --cascade=foreground
	r.awaitPass()
	r.awaitBudget("red", 0)
	r.Delete(t, natSets+"red")
	testkit.Must(t, r.admin.Core().Pods(wellknown.NATNamespace).DeleteCollection(ctx(), metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))}, listOptions()))
	r.awaitPass()
	if r.set("red") != nil {
		t.Error("a deleted Network got a new ReplicaSet")
	}
	r.Patch(t, natNetworks+"red", `{"metadata": {"finalizers": null}}`)
}

func natNamesCauses(t *testing.T, r *natRig) {
	r.addNetwork("red")
	status := r.addPod("red", "") + "/status"
	r.Patch(t, natSets+"red/status", `{"status": {"conditions": [{"type": "ReplicaFailure", "status": "True"}]}}`)
	r.awaitReason("red", "PodsRefused")
	r.Patch(t, status, `{"status": {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}}`)
	r.awaitReason("red", "Unschedulable")
	r.awaitBudget("red", 2)

	const waiting = `{"status": {"containerStatuses": [{"name": "router", "state": {"waiting": {"reason": %q, "message": "confidential"}}}]}}`
	r.Patch(t, status, fmt.Sprintf(waiting, "ErrImagePull"))
	message := r.awaitReason("red", "ImageNotPulled")
	version := r.network("red").ResourceVersion
	r.Patch(t, status, fmt.Sprintf(waiting, "ImagePullBackOff"))
	r.awaitPass()
	if r.network("red").ResourceVersion != version || strings.Contains(message, "confidential") {
		t.Errorf("the condition repeats the kubelet's attempts: %+v", r.network("red").Status)
	}

	testkit.Must(t, create(r.admin, endpoint("confidential", "red", "a", "02:00:00:00:00:01", "10.0.0.2", "10.0.0.3", "10.0.0.77")))
	if message := r.awaitReason("red", "AddressesTaken"); !strings.Contains(message, "[10.0.0.2 10.0.0.3]") || strings.Contains(message, "confidential") {
		t.Errorf("the message is %q", message)
	}
	testkit.Must(t, r.admin.Endpoints("default").Delete(ctx(), "confidential", metav1.DeleteOptions{}))
	r.awaitReason("red", "ImageNotPulled")
}

func natListsAddresses(t *testing.T, r *natRig) {
	r.awaitPass()
	r.stop()
	r.removeAddresses()
	r.addNode("a", `podCIDRs: [203.0.113.0/25, "fd00::/64"]`, `addresses: [{type: InternalIP, address: 192.168.0.1},
  {type: ExternalIP, address: 192.0.2.1}, {type: InternalIP, address: "2001:db8::1"}, {type: Hostname, address: a}]`)
	r.Overwrite(t, `{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: kubernetes}, addressType: IPv4, endpoints: [{addresses: [192.0.2.9]}]}`)
	want := "192.0.2.1/32 192.0.2.9/32 198.51.100.1/32 203.0.113.0/25 2001:db8::1/128"
	// Kubernetes 1.32 lacks this kind.
	if _, err := r.admin.ServiceCIDRs().List(ctx(), listOptions()); err == nil {
		r.Apply(t, `{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: public}, spec: {cidrs: ["2001:db8:1::/112"]}}`)
		want += " 2001:db8:1::/112"
	}
	r.addNetwork("red")

	r.failing.Store(new("/nodes"))
	r.start()
	testkit.Until(t, "the watch to fail", func() bool { return r.api.WatchError() != nil })
	r.failing.Store(new("/servicecidrs"))
	r.awaitReason("red", nat.ReasonBlocked)
	if got := r.addresses(); got != "missing" || r.set("red") != nil {
		t.Fatalf("after a failed list, the addresses are %q, and the ReplicaSet is %v", got, r.set("red"))
	}
	r.failing.Store(nil)
	r.awaitSet("red", 2)
	if got := r.addresses(); got != want {
		t.Errorf("the addresses are %q, want %q", got, want)
	}
	r.addNode("b", "", `addresses: [{type: ExternalIP, address: 192.0.2.2}]`)
	r.Delete(t, "/api/v1/nodes/a")
	testkit.Until(t, "the list to follow the Nodes", func() bool { return strings.HasPrefix(r.addresses(), "192.0.2.2/32 ") })
}

func natNeedsTemplate(t *testing.T, r *natRig) {
	r.addNetwork("red")
	r.addReadyPod("red", "a")
	templates := r.admin.Core().PodTemplates(wellknown.NATNamespace)
	template, err := templates.Get(ctx(), nat.TemplateName, metav1.GetOptions{})
	testkit.Must(t, err, templates.Delete(ctx(), nat.TemplateName, metav1.DeleteOptions{}))
	testkit.Until(t, "a problem", func() bool { return len(r.term.Findings().WithCode(finding.NATBlocked).AtLeast(finding.Problem)) > 0 })
	r.addNetwork("blue")
	r.awaitReason("blue", nat.ReasonBlocked)
	r.awaitReason("red", "RouterReady")

	// The policy refuses this template, as it does for a moment during an upgrade.
	template.ResourceVersion = ""
	image := template.Template.Spec.Containers[0].Image
	template.Template.Spec.Containers[0].Image = "other"
	template, err = templates.Create(ctx(), template, metav1.CreateOptions{})
	testkit.Must(t, err)
	testkit.Until(t, "the policy's refusal", func() bool { return strings.Contains(fmt.Sprint(r.term.Findings()), "picot-nat-routers") })
	r.awaitReason("red", "RouterReady")
	template.Template.Spec.Containers[0].Image = image
	_, err = templates.Update(ctx(), template, metav1.UpdateOptions{})
	testkit.Must(t, err)
	r.awaitReason("blue", "Starting")
}
