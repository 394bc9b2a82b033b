// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"context"
	"encoding/json"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// findNamespace returns the namespace in which picot is installed. It reads the binding of the agents' role, and does
// not search for their pods, because any tenant can give a pod the agents' label. It returns the default if the
// binding cannot be read.
func (c *cluster) findNamespace(ctx context.Context) string {
	var binding struct{ Subjects []struct{ Namespace string } }
	text, err := c.core.RESTClient().Get().AbsPath("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/picot-agent").DoRaw(ctx)
	if err != nil || json.Unmarshal(text, &binding) != nil || len(binding.Subjects) == 0 || binding.Subjects[0].Namespace == "" {
		return v1alpha1.SystemNamespace
	}
	return binding.Subjects[0].Namespace
}
