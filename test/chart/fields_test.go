// SPDX-License-Identifier: Apache-2.0

package chart

import (
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestNoClientCanWriteAMisspeltField(t *testing.T) {
	withEachHelm(t, func(t *testing.T, helm string) {
		s := newShell(t, helm, "default")
		s.run("helm install picot deploy/chart")
		s.waitForCRDs()
		s.run(`mkdir -p $BIN/shop/templates
			echo '{apiVersion: v2, name: shop, version: 1.0.0}' >$BIN/shop/Chart.yaml`)
		const file = "$BIN/shop/templates/network.yaml"
		write := func(spec string) {
			s.run("printf '%s\n' --- '{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: shop}, spec: {" + spec + "}}' >" + file)
		}
		wantRefused := func(refusal string, commands ...string) {
			t.Helper()
			for _, command := range commands {
				s.want("! "+command+" 2>&1", refusal)
			}
		}
		const (
			typo    = "namespaceSelector: {kubernetes.io/metadata.name: shop}"
			refusal = `"kubernetes.io/metadata.name" is not a field of Network.spec.namespaceSelector: write one of matchExpressions, matchLabels`
			apply   = "kubectl apply -f " + file
		)
		write(typo)
		testkit.Until(t, "the admission policy to be enforced", func() bool {
			return strings.Contains(s.run(apply+" --validate=false --dry-run=server 2>&1 || true"), refusal)
		})
		wantRefused(refusal, "helm install refused $BIN/shop", apply, apply+" --server-side", "kubectl create --validate=false -f "+file)

		write("namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}")
		s.run("helm install shop $BIN/shop")
		write(typo)
		wantRefused(refusal, "helm upgrade shop $BIN/shop", "kubectl replace --validate=false -f "+file,
			`kubectl patch pnet shop --type=merge --patch '{"spec": {"namespaceSelector": {"kubernetes.io/metadata.name": "shop"}}}'`,
			`kubectl patch pnet shop --type=json --patch '[{op: replace, path: /spec, value: {`+typo+`}}]'`)

		// kubectl apply itself drops a field without a value. That is a mistake only if the field is unknown.
		write("namespaceSelector: {matchExpressions: null}, dhcp: null")
		s.run(apply)
		write("namespaceSelector: {team:shop}")
		wantRefused(`"team:shop" has no value`, apply)
		write("namespaceSelector: {}, bandwidth: {egress:10M}")
		wantRefused(`"egress:10M" has no value`, apply)

		s.want("kubectl explain pnet.spec.isolation.allow.from.podSelector", "matchLabels are labels")

		write(typo)
		s.run("helm uninstall picot --no-hooks; kubectl get validatingadmissionpolicy,validatingadmissionpolicybinding picot-fields")
		wantRefused(refusal, apply)
	})
}
