// SPDX-License-Identifier: Apache-2.0

package names

import (
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/k8s/controller/addon"
)

// Name is the name of the Deployment, of its service account and of its Lease.
const Name = "picot-names"

// Controller returns the description of picot-names.
func Controller() addon.Controller {
	return addon.Controller{
		Name: Name, WithoutAPI: finding.NamesWithoutAPI,
		NewTerm: func(o addon.Options) addon.Term { return newTerm(o.Client, o.Log) },
	}
}
