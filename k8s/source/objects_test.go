// SPDX-License-Identifier: Apache-2.0

package source

import (
	"picot.dev/picot/k8s/api/v1alpha1"
)

// setFDB passes a whole FDBEntry to the projection (the Source's in-memory view), as a list response does.
func (p *projection) setFDB(o *v1alpha1.FDBEntry, v views, gone bool) {
	p.fdb.apply(fdbRecord(o), v, gone)
}

func (p *projection) setNeighbor(o *v1alpha1.Neighbor, v views, gone bool) {
	p.neighbors.apply(neighborRecord(o), v, gone)
}

func unlessGone[T any](o *T, gone bool) *T {
	if gone {
		return nil
	}
	return o
}
