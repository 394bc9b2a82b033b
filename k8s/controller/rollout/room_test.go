// SPDX-License-Identifier: Apache-2.0

package rollout

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
)

func decode[T any](t *testing.T, text string) *T {
	t.Helper()
	o := new(T)
	testkit.Must(t, yaml.UnmarshalStrict([]byte(text), o))
	return o
}

func requesting(amounts string) string {
	return fmt.Sprintf("containers: [{name: c, resources: {requests: {%s}}}]", amounts)
}

func TestRoomIsCountedAsTheSchedulerCountsIt(t *testing.T) {
	node := decode[corev1.Node](t, `status: {allocatable: {cpu: 2, memory: 2Gi, pods: 3}}`)
	agent := decode[corev1.Pod](t, `spec: {initContainers: [{name: s, restartPolicy: Always, resources: {requests: {cpu: 100m}}}], `+
		requesting("cpu: 400m, memory: 500Mi")+"}")
	const setUp = ", initContainers: [{name: i, resources: {requests: {cpu: 1700m}}%s}]"
	for name, x := range map[string]struct {
		specs  []string
		status string
		lacks  string
	}{
		"exact fit":       {specs: []string{requesting("cpu: 1500m, memory: 1548Mi"), ""}},
		"cpu":             {specs: []string{requesting("cpu: 1501m")}, lacks: "1m cpu"},
		"both":            {specs: []string{requesting("cpu: 2, memory: 2Gi")}, lacks: "500m cpu, 500Mi memory"},
		"decimal memory":  {specs: []string{requesting("memory: 2G")}, lacks: "360Mi memory"},
		"number of pods":  {specs: []string{"", "", ""}, lacks: "1 pods"},
		"init container":  {specs: []string{requesting("cpu: 1") + fmt.Sprintf(setUp, "")}, lacks: "200m cpu"},
		"sidecar":         {specs: []string{requesting("cpu: 100m") + fmt.Sprintf(setUp, ", restartPolicy: Always")}, lacks: "300m cpu"},
		"overhead":        {specs: []string{requesting("cpu: 1500m") + ", overhead: {cpu: 250m}"}, lacks: "250m cpu"},
		"pod's resources": {specs: []string{"resources: {requests: {cpu: 1600m}}"}, lacks: "100m cpu"},
		"not requested":   {specs: []string{requesting("ephemeral-storage: 1Gi")}},
		"overhead, which Kubernetes 1.37 counts twice": {
			specs:  []string{requesting("cpu: 1100m") + ", overhead: {cpu: 250m}"},
			status: "allocatedResources: {cpu: 1350m}, resources: {requests: {cpu: 1350m}}", lacks: "100m cpu",
		},
		"CPUs from a resource claim": {
			specs: []string{requesting("cpu: 600m")}, status: "extraNodeAllocatableResources: [{requests: {cpu: 1}}]", lacks: "100m cpu",
		},
		"unfinished resize": {
			specs: []string{requesting("cpu: 1")}, status: "containerStatuses: [{name: c, resources: {requests: {cpu: 1800m}}}]", lacks: "300m cpu",
		},
	} {
		var pods []corev1.Pod
		for _, spec := range x.specs {
			pods = append(pods, *decode[corev1.Pod](t, fmt.Sprintf("{spec: {%s}, status: {%s}}", spec, x.status)))
		}
		if got := strings.Join(amountsOf(missingRoom(agent, pods, node)), ", "); got != x.lacks {
			t.Errorf("%s: the node lacks %q, want %q", name, got, x.lacks)
		}
	}
}

func TestOnlyTheSchedulersFirstVictimsAreNewcomers(t *testing.T) {
	var pods []corev1.Pod
	for _, x := range []struct {
		name             string
		second, priority int
	}{{"old", 9, 5}, {"equal", 10, 5}, {"lower", 11, 0}, {"higher", 11, 6}} {
		pods = append(pods, *decode[corev1.Pod](t, fmt.Sprintf(`{metadata: {name: %s}, spec: {priority: %d},
  status: {conditions: [{type: PodScheduled, lastTransitionTime: "2030-01-01T00:00:%02dZ"}]}}`, x.name, x.priority, x.second)))
	}
	kept := withoutNewcomers(pods, time.Date(2030, 1, 1, 0, 0, 10, 500, time.UTC))
	if len(kept) != 2 || kept[0].Name != "old" || kept[1].Name != "higher" {
		t.Errorf("kept %v, want the pods old and higher", kept)
	}
}
