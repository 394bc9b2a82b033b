// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// segmentKey is the Pod annotation that chooses a pod's segment, and the Namespace label that chooses the
// default for its pods. A tenant may be able to write both, so the Network decides which segments are
// allowed.
const segmentKey = v1alpha1.Group + "/segment"

// segmentIn returns the segment of a pod's endpoint in a network.
func (s *Server) segmentIn(network string, pod, namespace *metav1.ObjectMeta) (v1alpha1.Segment, error) {
	n, _ := s.o.Source.Network(network)
	return segmentOf(pod, namespace, &n, s.o.Source.Segments(network, namespace.Labels))
}

// segmentOf returns the segment of a pod in the network n. That is the segment that the pod or its Namespace
// chooses, or the first allowed segment if neither chooses one.
//
// Choosing a segment that is not allowed is an error only in a network with isolation. In other networks the
// pod gets the first allowed segment. The reason is that a pod's choice applies to all its networks, so it
// may be meant for a different one.
func segmentOf(pod, namespace *metav1.ObjectMeta, n *model.Network, allowed []v1alpha1.Segment) (v1alpha1.Segment, error) {
	text := cmp.Or(pod.Annotations[segmentKey], namespace.Labels[segmentKey])
	if text == "" {
		return allowed[0], nil
	}
	chosen, err := parseSegment(text)
	switch {
	case err != nil:
		return 0, refuse("%s of Pod %s/%s: %v", segmentKey, pod.Namespace, pod.Name, err)
	case slices.Contains(allowed, chosen):
		return chosen, nil
	case !n.Isolation.DefaultDeny && len(n.Isolation.Rules) == 0:
		return allowed[0], nil
	}
	return 0, refuse("Network %s does not allow Namespace %s segment %d: ask an administrator to add it to the Network's spec.segments", n.Name, namespace.Name, chosen)
}

func parseSegment(text string) (v1alpha1.Segment, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
	if err != nil || n > v1alpha1.MaxSegment {
		return 0, refuse("invalid segment %q: want 0 to %d", text, v1alpha1.MaxSegment)
	}
	return v1alpha1.Segment(n), nil
}
