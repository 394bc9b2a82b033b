// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/destinations"
)

// natObject returns the first object of a kind that the chart puts into the routers' namespace.
func natObject[T any](t *testing.T, kind, values string) (object T) {
	t.Helper()
	manifest := run(t, "", "helm template deploy/chart -s templates/options/nat-routers.yaml --set 'nat.enabled=true,"+values+"'")
	for text := range strings.SplitSeq(manifest, "\n---\n") {
		if strings.Contains(text, "\nkind: "+kind+"\n") {
			testkit.Must(t, yaml.UnmarshalStrict([]byte(text), &object))
			return object
		}
	}
	t.Fatalf("with %s the chart has no %s", values, kind)
	return object
}

func TestChartWithoutNATOnlyWarnsAndGuardsTheNamespace(t *testing.T) {
	for text := range strings.SplitSeq(run(t, "", "helm template deploy/chart --set "+allOptions+",nat.enabled=false"), "\n---\n") {
		mentionsNAT := strings.Contains(text, "picot-nat") || strings.Contains(text, "nat: true") || strings.Contains(text, "podtemplates")
		if mentionsNAT && !strings.Contains(text, "name: picot-internet\n") && !strings.Contains(text, "name: picot-labels\n") {
			t.Errorf("without nat.enabled the chart has\n%s", text)
		}
	}
}

func TestChartRefusesValuesThatContradictNAT(t *testing.T) {
	for flags, want := range map[string]string{
		"--set settings.nat=true":                             "set nat.enabled instead",
		"--set nat.enabled=true,settings.nat=false":           "set nat.enabled instead",
		"--set nat.enabled=true,agent.enabled=false":          "agent.enabled is false",
		"--set nat.enabled=true -n " + wellknown.NATNamespace: "install picot into another one",
		"--set nat.maxNetworks=0":                             "maxNetworks",
		"--set nat.deny=10.0.0.0/8":                           "array",
		"--set nat.deny={10.0.0.0/8\\,10.0.0.1}":              `nat.deny[1]: "10.0.0.1" is not a prefix`,
		"--set nat.allow[0]=192.168.5.10/24":                  `nat.allow[0]: "192.168.5.10/24" has bits set after its length`,
	} {
		if out := run(t, "", "! helm template deploy/chart "+flags+" 2>&1"); !strings.Contains(out, want) {
			t.Errorf("%s: want an error with %q, got\n%s", flags, want, out)
		}
	}
	run(t, "", "helm template deploy/chart -n "+wellknown.NATNamespace)
}

// A router keeps its old rules if it cannot read a prefix, so the chart must accept no more than the router's parser.
func TestChartAcceptsExactlyThePrefixesThatGoParses(t *testing.T) {
	texts := []string{"", "/", "/8", "10.0.0.0", "::", "10.0.0.0/8/8", "10.0.0.0/8 10.0.0.0/8", "10.0.0.0/8\n"}
	for _, address := range []string{
		"0.0.0.0", "10.0.0.0", "192.168.5.128", "255.255.255.255", "256.0.0.0", "010.0.0.0", "10.0.0", "10.0.0.0.0", " 10.0.0.0", "lan",
		"::", "::1", "2001:db8::", "2001:DB8:0:8000::", "fd00::1:0", "1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7::", "::2:3:4:5:6:7:8", "0001::",
		"1:2:3:4:5:6:7", "1:2:3:4::5:6:7:8", "1::2::3", ":::", "1:::", ":1::", "::1:", "1:", "12345::", "g::", "1:x", "fe80::%eth0",
		"::ffff:a00:0", "::ffff:10.0.0.0",
	} {
		for _, length := range []string{"0", "8", "08", "24", "25", "32", "33", "49", "112", "128", "129", "-1", ""} {
			texts = append(texts, address+"/"+length)
		}
	}
	dir := t.TempDir()
	list, err := json.Marshal(map[string][]string{"texts": texts})
	testkit.Must(t, err, os.WriteFile(filepath.Join(dir, "values.yaml"), list, 0o600))
	run(t, dir, `mkdir $BIN/templates
		cp deploy/chart/Chart.yaml $BIN
		cp deploy/chart/templates/options/_nat.tpl $BIN/templates
		echo 'problems: [{{ range .Values.texts }}{{ include "picot.prefixProblem" . | quote }},{{ end }}]' >$BIN/templates/list.yaml`)
	withEachHelm(t, func(t *testing.T, helm string) {
		var got struct{ Problems []string }
		testkit.Must(t, yaml.Unmarshal([]byte(run(t, dir, helm+" template $BIN --kube-version 1.32.0")), &got))
		for i, text := range texts {
			p, err := netip.ParsePrefix(text)
			valid := err == nil && p == p.Masked() && !p.Addr().Is4In6()
			if valid != (got.Problems[i] == "") {
				t.Errorf("%q is valid: %t, but the chart finds the problem %q", text, valid, got.Problems[i])
			}
		}
	})
}

func TestNetworkPolicyPassesWhatTheRoutersPass(t *testing.T) {
	const values = "nat.ipv6=true,nat.allow={192.168.5.10/32,fd00::/64},nat.deny={192.0.2.0/24}"
	files := natObject[corev1.ConfigMap](t, "ConfigMap", values).Data
	for name, want := range map[string]string{
		destinations.AllowFile: "192.168.5.10/32 fd00::/64", destinations.DenyFile: "192.0.2.0/24", destinations.IPv6File: "true",
	} {
		if files[name] != want {
			t.Errorf("the file %s has %q, want %q", name, files[name], want)
		}
	}
	internet := fmt.Sprint("0.0.0.0/0 ", destinations.Private())
	const dns = "pods of kube-system"
	for values, want := range map[string][]string{
		"platform=standard":  {dns, internet},
		"platform=openshift": {dns, "pods of openshift-dns", internet},
		values:               {dns, internet, destinations.GlobalIPv6().String() + " []", "192.168.5.10/32 []", "fd00::/64 []", "pods of "},
	} {
		var got []string
		for _, rule := range natObject[networkingv1.NetworkPolicy](t, "NetworkPolicy", values).Spec.Egress {
			for _, peer := range rule.To {
				if peer.IPBlock != nil {
					got = append(got, fmt.Sprint(peer.IPBlock.CIDR, " ", peer.IPBlock.Except))
				} else {
					got = append(got, "pods of "+peer.NamespaceSelector.MatchLabels[corev1.LabelMetadataName])
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %s the policy passes %q, want %q", values, got, want)
		}
	}
}

func TestRoutersRunOnlyBesideAReadyAgentAndLeaveADrainedNode(t *testing.T) {
	values := "nodeSelector.pool=l2,tolerations[0].operator=Exists"
	for i, key := range []string{"l2", corev1.TaintNodeUnschedulable, wellknown.NewNodeTaint, "picot.dev/agent-not-ready"} {
		values += fmt.Sprintf(",tolerations[%d].key=%s", i+1, key)
	}
	pod := natObject[corev1.PodTemplate](t, "PodTemplate", values).Template.Spec
	var forEver []string
	for _, toleration := range pod.Tolerations {
		if toleration.TolerationSeconds == nil {
			forEver = append(forEver, toleration.Key)
		}
	}
	if pod.NodeSelector["pool"] != "l2" || !slices.Equal(forEver, []string{"l2"}) {
		t.Errorf("a router selects %v and tolerates %q, want the pool l2 and only its taint", pod.NodeSelector, forEver)
	}
}

// Neither tool can see whether the namespace exists, and both would later delete it.
func TestHelmTemplateAndKubectlApplyAdoptNoNamespace(t *testing.T) {
	rendered := run(t, "", "helm template deploy/chart --set nat.enabled=true; cat deploy/options/nat.yaml")
	if strings.Contains(rendered, "kind: Namespace\nmetadata:\n  name: "+wellknown.NATNamespace) {
		t.Error("the manifests for kubectl apply have the routers' namespace")
	}
}

func TestHelmEnablesNATOnlyInItsOwnNamespace(t *testing.T) {
	withEachHelm(t, func(t *testing.T, helm string) {
		s := newShell(t, helm, "default")
		const enable = "helm upgrade picot deploy/chart --reuse-values --set nat.enabled=true"
		// The values that release 0.2.0 has stored lack nat. --reuse-values keeps them in place of each later chart's defaults.
		s.run(`cp -r deploy/chart $BIN/older
			sed -i '/^nat:/,/^$/d' $BIN/older/values.yaml
			helm install picot $BIN/older --set 'imagePullSecrets[0].name=registry,image.pullPolicy=Always,tolerations[0].key=l2'`)

		// The owner of a namespace can copy all that marks it as the release's.
		s.run(`kubectl create -f deploy/options/nat-namespace.yaml
			kubectl label namespace picot-nat app.kubernetes.io/managed-by=Helm
			kubectl annotate namespace picot-nat meta.helm.sh/release-name=picot meta.helm.sh/release-namespace=default`)
		s.want("! "+enable+" --take-ownership 2>&1", "it already exists")
		s.run("kubectl delete namespace picot-nat --wait=false")
		s.want("! "+enable+" 2>&1", "is still being deleted")
		s.wantSettings("")
		// No namespace controller runs here.
		s.run(`kubectl replace --raw /api/v1/namespaces/picot-nat/finalize -f - <<<'{"metadata": {"name": "picot-nat"}}'`)

		s.want(enable, "a copy of the Secret registry")
		s.wantSettings("nat: true\n")
		got := s.run("helm get manifest picot | sed -n '/^# Source: .*nat/,/^---/p'")
		want := s.run(`helm get values picot -o yaml | helm upgrade picot deploy/chart --reset-values -f - >/dev/null
			helm get manifest picot | sed -n '/^# Source: .*nat/,/^---/p'`)
		if got != want {
			t.Errorf("the defaults in _nat.tpl differ from those in values.yaml:\n%s\nwant\n%s", got, want)
		}

		// The policy accepts the pod that these values give.
		pod := s.run("kubectl -n picot-nat get podtemplate router -o jsonpath={.template.spec}")
		s.run(`kubectl -n picot-nat --as=system:serviceaccount:default:picot-nat create --dry-run=server -f - <<<'{
			"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "red"},
			"spec": {"selector": {"matchLabels": {"nat.picot.dev/network": "red"}}, "template": {"spec": ` + pod + `, "metadata": {
			"labels": {"nat.picot.dev/network": "red", "app.kubernetes.io/name": "picot-nat-router"},
			"annotations": {"picot.dev/router": "true"}}}}}'`)

		const addresses = "kubectl -n picot-nat get configmap cluster-addresses -o jsonpath={.data.cluster}"
		s.run(`kubectl -n picot-nat patch configmap cluster-addresses -p '{"data": {"cluster": "192.0.2.1/32"}}'`)
		s.want(enable+",image.tag=next >/dev/null; "+addresses, "192.0.2.1/32")

		s.run(enable + ",nat.enabled=false")
		s.wantSettings("")
		s.want("kubectl get namespace picot-nat -o jsonpath={.status.phase}", "Terminating")

		// A rollback renders nothing, and so skips the chart's check.
		s.run(`kubectl replace --raw /api/v1/namespaces/picot-nat/finalize -f - <<<'{"metadata": {"name": "picot-nat"}}'
			kubectl create clusterrole creator --verb=create --resource=namespaces
			kubectl create clusterrolebinding creator --clusterrole=creator --user=owner`)
		s.want("until kubectl --as=owner auth can-i create namespaces; do sleep 0.2; done; ! kubectl --as=owner create -f deploy/options/nat-namespace.yaml 2>&1",
			"only when an administrator creates it")
		s.run(`kubectl --as=owner create namespace picot-nat
			kubectl label namespace picot-nat team=a
			! helm rollback picot`)
		s.run("! kubectl get namespace picot-nat --show-labels | grep nat.picot.dev")
	})
}
