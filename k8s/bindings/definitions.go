// SPDX-License-Identifier: Apache-2.0

package bindings

import (
	"slices"

	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
	"picot.dev/picot/k8s/writer"
)

// listDefinitions returns the write of an endpoint's status.definitions, if that lacks one.
func listDefinitions(k source.Object, e *resolve.Endpoint) writer.Op {
	list := e.Definitions.List()
	if e.Released || slices.Equal(list, e.Status.Definitions) {
		return writer.Op{}
	}
	op := patch(k, &e.Version, map[string]any{"status": map[string]any{"definitions": list}})
	op.Subresource = "status"
	return op
}
