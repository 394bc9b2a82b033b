// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/test/lab/testnet"
)

// An agent's token has exactly the listed rights, in addition to those that every account has.
func TestRightsOfTheAgent(t *testing.T) {
	c := startSideBySide(t)
	rights := func(account, namespace string) (all []string) {
		// Other tests are reading the cluster's kubeconfig, so the token goes into a copy.
		out := c.run(t, fmt.Sprintf(`copy=%[3]s/kubeconfig
			cp %[4]s/kubeconfig $copy
			kubectl --kubeconfig $copy config set-credentials %[1]s --token=$(kubectl -n picot-system create token %[1]s) >/dev/null
			kubectl --kubeconfig $copy --user %[1]s -n %[2]s auth can-i --list --no-headers 2>/dev/null`, account, namespace, t.TempDir(), c.dir()))
		for line := range strings.Lines(out) {
			words := strings.Fields(strings.NewReplacer("[", "", "]", "", ".picot.dev", "", ".coordination.k8s.io", "").Replace(line))
			slices.Sort(words[1:])
			all = append(all, strings.Join(slices.Compact(words), " "))
		}
		return all
	}
	everywhere := []string{
		"events create patch", "namespaces get list watch", "nodes list watch", "pods get list watch", "pods/status patch",
		"multi-networkpolicies.k8s.cni.cncf.io list watch", "network-attachment-definitions.k8s.cni.cncf.io get list watch",
		"felixconfigurations.crd.projectcalico.org list watch",
		"customresourcedefinitions.apiextensions.k8s.io felixconfigurations.crd.projectcalico.org get watch",
		"virtualmachines.kubevirt.io get", "virtualmachineinstances.kubevirt.io get",
		"fdbentries create delete get list patch watch", "neighbors create delete get list patch watch",
		"networkendpoints create delete get list patch watch", "networkendpoints/status patch",
		"networks get list watch", "srv6nodes list watch", "srv6nodes/status patch",
	}
	for _, name := range []string{"fdbentries", "neighbors", "networkendpoints", "networks", "srv6nodes"} {
		everywhere = append(everywhere, "customresourcedefinitions.apiextensions.k8s.io "+min(name, "get")+" "+max(name, "get"))
	}
	for _, name := range []string{"multi-networkpolicies", "network-attachment-definitions"} {
		everywhere = append(everywhere, "customresourcedefinitions.apiextensions.k8s.io get "+name+".k8s.cni.cncf.io watch")
	}
	for namespace, more := range map[string][]string{
		"kube-system":  nil,
		"picot-system": nil,
		"picot-nodes":  {"leases create get update"},
	} {
		got := rights("picot-agent", namespace)
		want := slices.Concat(rights("default", namespace), everywhere, more)
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("the agent's rights in the namespace %s differ from the list: %v", namespace, testnet.Changed(want, got))
		}
	}
}

// A pod cannot join a Network that does not select the pod's namespace, and an Event shows the reason.
func TestNamespaceLimitsItsPods(t *testing.T) {
	c := startSideBySide(t)
	defer c.run(t, "kubectl delete namespace limited")
	defer c.run(t, "kubectl delete network private")
	c.run(t, `kubectl create namespace limited
		kubectl apply -f - <<<'{"apiVersion": "picot.dev/v1alpha1", "kind": "Network", "metadata": {"name": "private"},
			"spec": {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "peers"}}, "prefixes": ["10.9.0.0/24"]}}'
		kubectl -n limited wait --for=create serviceaccount/default
		kubectl -n limited run network --image=busybox:1.35 --annotations=picot.dev/networks=private
		timeout 60 bash -c "until kubectl -n limited events --for pod/network | grep -E 'does not select Namespace limited'; do sleep 1; done"
		test -z "$(kubectl -n limited get nep -o name)"`)
}
