// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"fmt"

	"picot.dev/picot/internal/model"
)

// forAdministrators returns the error for a user who may not use picot's pods. It never advises to ask for the missing
// right, because pods/exec in picot's namespace gives control of all nodes.
func (c *cluster) forAdministrators(refusal error) model.Fault {
	return model.Fault{
		Cause:  fmt.Sprintf("this command is for cluster administrators: %v", refusal),
		Remedy: fmt.Sprintf("picot reports the problems of your pods and VMs as Events, so run %s get events", kubectlIn(c.namespace)),
	}
}
