// SPDX-License-Identifier: Apache-2.0

package source

import (
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

func TestFailedReadOfANamespacesPoliciesIsRetried(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		link := apisim.New().Link()
		link.Set(apisim.Faults{Cut: true})
		api, err := client.New(link.Config())
		testkit.Must(t, err)
		s := New(Options{Client: api, Node: "n1"})
		if s.restoreNamespace(t.Context(), "shop") || len(s.lacking) == 0 {
			t.Error("the read counts as a success, or no retry is due")
		}
	})
}
