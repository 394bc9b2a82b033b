// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// shell runs kubectl and helm in one namespace of a new API server without picot.
type shell struct {
	t            *testing.T
	dir, prelude string
}

func newShell(t *testing.T, helm, namespace string, serverFlags ...string) *shell {
	kubectl := filepath.Join(os.Getenv("KUBERNETES_BIN"), "kubectl")
	if os.Getenv("KUBERNETES_BIN") == "" {
		kubectl = testkit.RequireCached(t, "kubectl", "scripts/build-apiserver", "k8s.io/kubernetes/cmd/kubectl")
	}
	server := apitest.Start(t, apitest.Options{Bare: true, Args: serverFlags})
	return &shell{t, t.TempDir(), `export KUBECONFIG=` + server.Kubeconfig + ` KUBECACHEDIR=$BIN/cache
		kubectl() { '` + kubectl + `' --namespace ` + namespace + ` "$@"; }
		helm() { ` + helm + ` --namespace ` + namespace + ` "$@"; }
		`}
}

func (s *shell) run(script string) string {
	s.t.Helper()
	return run(s.t, s.dir, s.prelude+script)
}

// want fails the test unless a script prints the text.
func (s *shell) want(script, text string) {
	s.t.Helper()
	if out := s.run(script); !strings.Contains(out, text) {
		s.t.Fatalf("%s: want %q, got\n%s", script, text, out)
	}
}

// waitForCRDs waits until kubectl can discover the kinds of all CRDs, which happens after they are established.
// "kubectl wait" would fail at once for a CRD that has no conditions yet.
func (s *shell) waitForCRDs() {
	s.t.Helper()
	crds := strings.Fields(s.run("kubectl get crds -o jsonpath='{.items[*].metadata.name}'"))
	testkit.Eventually(s.t, "the CRDs to be served", func() error {
		served := strings.Fields(s.run("kubectl api-resources -o name || true")) // fails while a group is incomplete
		for _, name := range crds {
			if !slices.Contains(served, name) {
				return fmt.Errorf("%s is missing", name)
			}
		}
		return nil
	})
}

// wantDataKept creates a Network and runs the steps. It fails the test if a step changes or deletes the Network or
// the CRDs.
func (s *shell) wantDataKept(steps ...string) {
	s.t.Helper()
	s.waitForCRDs()
	s.run("kubectl create -f deploy/demo.yaml --namespace default")
	const data = `kubectl get networks.picot.dev/red crd/networkendpoints.picot.dev \
			-o custom-columns=:metadata.uid,:metadata.deletionTimestamp
		kubectl get namespaces -o custom-columns=:metadata.name,:status.phase`
	before := s.run(data)
	for _, step := range steps {
		s.want(step+"\n"+data, before)
	}
}

// wantSettings fails the test unless the pod templates of the agent and of the controller have these settings.
func (s *shell) wantSettings(text string) {
	s.t.Helper()
	s.want(`kubectl get daemonset/picot-agent deployment/picot-controller \
		-o jsonpath='{range .items[*]}<{.spec.template.metadata.annotations.picot\.dev/settings}>{end}'`, strings.Repeat("<"+text+">", 2))
}

func TestHelmKeepsObjectsAndRollsSettingsBack(t *testing.T) {
	withEachHelm(t, func(t *testing.T, helm string) {
		s := newShell(t, helm, "network")
		s.run(`cp -r deploy/chart $BIN/older
			sed -i 's/- pnet$/- older/' $BIN/older/templates/crd/*
			helm install picot $BIN/older --create-namespace`)
		const shortNames = "kubectl get crd networks.picot.dev -o jsonpath={.spec.names.shortNames}"
		s.want(shortNames, "older")

		s.run("helm upgrade picot deploy/chart --set settings.max-ports=77")
		s.want(shortNames, "pnet")
		s.want("kubectl get daemonsets,deployments -o jsonpath='{.items[*].metadata.generation}'", "2 2")
		s.wantSettings("max-ports: 77\n")
		s.run("helm upgrade picot deploy/chart --reuse-values --set settings.uplink=eht0")
		s.wantSettings("max-ports: 77\nuplink: eht0\n")
		s.run("helm rollback picot")
		s.wantSettings("max-ports: 77\n")

		s.wantDataKept("helm uninstall picot --no-hooks", "helm install picot deploy/chart", "helm upgrade picot deploy/chart --set image.tag=next")

		s.run("helm upgrade picot deploy/chart --set " + allOptions)
		s.wantSettings("nat: true\nremove-startup-taint: true\n")
		s.run("helm upgrade picot deploy/chart --reset-values")
		s.wantSettings("")

		s.run("kubectl label namespace network pod-security.kubernetes.io/enforce=baseline")
		s.want("! helm upgrade picot deploy/chart 2>&1", "enforce=privileged")
	})
}

func TestKubectlKeepsObjectsAndSettings(t *testing.T) {
	s := newShell(t, "scripts/helm", "picot-system")
	const apply = "kubectl apply --namespace= -f deploy/data.yaml -f deploy/install.yaml"
	s.run(apply)
	s.run(`eval "$(sed -n "/^kubectl .* patch daemonset/,/[^ ]'$/p" docs/guides/install-without-helm.md)"`)
	s.run("sed s/picot:dev/picot:next/ deploy/install.yaml | kubectl apply --namespace= -f -")
	s.wantSettings("uplink: ens*\nmax-ports: 500")
	s.wantDataKept(apply, "kubectl delete --namespace= -f deploy/install.yaml", apply)

	// The first step of the section "Internet access" takes over no namespace, and its last one deletes the routers.
	step := func(verb string) string {
		return `command=$(grep "^kubectl ` + verb + ` .*nat-namespace" docs/guides/install-without-helm.md); cd deploy; eval "$command" --namespace= `
	}
	s.run(step("create") + "; kubectl apply --namespace= -f options/nat.yaml")
	s.want(step("create")+"2>&1 || true", "AlreadyExists")
	s.want(step("delete")+"--wait=false; kubectl get namespace picot-nat", "Terminating")
}
