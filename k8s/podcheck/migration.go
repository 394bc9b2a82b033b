// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/usertext"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
)

// KubeVirt waits 15 minutes for the target pod of a migration, and starts only a few migrations at a time. So a
// refused target delays other VMs. picot does not end that pod, because the migration finishes once the cause is gone.

// refusedMigration is the last failed ADD of a migration's target pod.
type refusedMigration struct {
	ifname string
	model.Fault
	at time.Time
}

// noteRefusedMigration remembers a failed ADD if its pod is the target of a migration. It returns the advice that
// the plugin adds to its error, or "" for any other pod.
func (s *Checker) noteRefusedMigration(r *cniapi.Request, pod *corev1.Pod) string {
	if pod == nil {
		return ""
	}
	vm := request.KubeVirtOwner(&pod.ObjectMeta, request.KindInstance)
	// The pod keeps its label after the migration, and may then get a hot-plugged interface.
	if vm == nil || pod.Labels[request.MigrationLabel] == "" || hasSandbox(pod) {
		return ""
	}
	advice := fmt.Sprintf("the migration finishes once that is corrected, and delays other migrations until then; to give it up, run virtctl migrate-cancel -n %s %s",
		usertext.Shell(pod.Namespace), usertext.Shell(vm.Name))
	s.refusedMigrations.Store(pod.UID, refusedMigration{r.Interface, model.Fault{Cause: strings.ToValidUTF8(request.Cut(r.Error, maxText), ""), Remedy: advice}, time.Now()})
	s.scheduleCheck()
	return advice
}

// checkMigration returns a finding if a pod is the target of a migration, and still waits for a refused interface.
func (c *checker) checkMigration(pod *corev1.Pod, has []attached) finding.List {
	stored, ok := c.refusedMigrations.Load(pod.UID)
	if !ok {
		return nil
	}
	refused := stored.(refusedMigration)
	if hasSandbox(pod) || slices.ContainsFunc(has, func(a attached) bool { return a.Interface == refused.ifname }) {
		c.refusedMigrations.Delete(pod.UID)
		return nil
	}
	return finding.List{{
		Code: finding.MigrationRefused, Severity: finding.Workload, Object: model.Ref{Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name},
		Cause:  fmt.Sprintf("a VM cannot migrate to this pod, because picot refuses its interface %s: %s", refused.ifname, refused.Cause),
		Remedy: refused.Remedy,
	}}
}

// forgetRefusedMigrations drops the refusals of ended pods. It keeps recent ones, because the cache may lack a new pod.
func (c *checker) forgetRefusedMigrations(pods []*corev1.Pod) {
	for uid, stored := range c.refusedMigrations.Range {
		exists := slices.ContainsFunc(pods, func(pod *corev1.Pod) bool { return pod.UID == uid })
		if !exists && time.Since(stored.(refusedMigration).at) > checkEvery {
			c.refusedMigrations.Delete(uid)
		}
	}
}
