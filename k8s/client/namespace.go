// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"picot.dev/picot/k8s/api/v1alpha1"
)

// namespaceFile holds the namespace of the pod. The kubelet mounts it together with the pod's token.
const namespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace"

// NamespaceUsage describes the flag --namespace of the agent and of the controller.
const NamespaceUsage = "`NAME` of the namespace in which picot is installed (default: this pod's, or " + v1alpha1.SystemNamespace + ")"

// Namespace returns the namespace in which picot is installed: the value of the flag --namespace, or else the
// namespace of this pod, or outside a cluster the default.
func Namespace(flag string, inCluster bool) (string, error) {
	if flag != "" || !inCluster {
		return cmp.Or(flag, v1alpha1.SystemNamespace), nil
	}
	name, err := os.ReadFile(namespaceFile)
	if err != nil {
		return "", fmt.Errorf("read the namespace of this pod: %w: set --namespace", err)
	}
	return strings.TrimSpace(string(name)), nil
}
