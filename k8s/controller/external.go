// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/external"
	"picot.dev/picot/k8s/source"
)

// externalPorts copies the holders of external ports from their Leases to the status of the Networks. The nodes
// elect the holders without the controller.
type externalPorts struct {
	leases   *external.Leases
	isDown   func(node string) bool // reports whether a node has stopped forwarding
	networks sync.Map               // the names of the Networks whose status was computed since the last tick
	removed  sync.Map               // the names of the Networks whose port was removed, and whose outside hosts may still have bindings
}

// run calls enqueue once a second for each Network with an external port, until ctx ends.
func (e *externalPorts) run(ctx context.Context, enqueue func(names []string)) {
	for retry.Sleep(ctx, time.Second) {
		e.networks.Range(func(name, _ any) bool {
			e.networks.Delete(name)
			enqueue([]string{name.(string)})
			return true
		})
	}
}

// forgetRemoved deletes the bindings of the outside hosts of each Network whose port was removed, until ctx ends.
func (e *externalPorts) forgetRemoved(ctx context.Context, c *client.Client, log *slog.Logger) {
	for retry.Sleep(ctx, time.Second) {
		e.removed.Range(func(name, _ any) bool {
			if err := deleteOutsideHosts(ctx, c, name.(string)); err != nil {
				log.Debug("the controller will retry", "error", err)
			} else {
				e.removed.Delete(name)
			}
			return true
		})
	}
}

// setStatus updates status.external and the condition ExternalPort in next, the new status of the Network x. It
// calls "set" with the condition. It returns a finding if the port has no holder, unless an agent reports the cause.
func (e *externalPorts) setStatus(name string, x *source.NetworkObject, next *v1alpha1.NetworkStatus, set func(metav1.Condition)) finding.List {
	c := metav1.Condition{Type: v1alpha1.ConditionExternalPort, Status: metav1.ConditionFalse}
	i := slices.IndexFunc(x.Problems, func(p model.Problem) bool { return errors.Is(p.Is, model.ErrLinkInUse) })
	if i >= 0 {
		c.Reason = "UsedByAnother"
		c.Message = describe(x.Problems[i : i+1])
		set(c)
	}
	if !x.External.Enabled() {
		if x.Resolved && next.External != nil {
			e.removed.Store(name, nil)
			next.External = nil
		}
		if x.Resolved && i < 0 {
			meta.RemoveStatusCondition(&next.Conditions, c.Type)
		}
		return nil
	}
	e.networks.Store(name, nil)
	e.removed.Delete(name)
	lease, listed := e.leases.Get(name)
	if !listed {
		return nil
	}
	next.External = &v1alpha1.ExternalStatus{ExternalLink: v1alpha1.ExternalLink{Device: x.External.Device, VLAN: int32(x.External.VLAN)}}
	f := finding.Finding{Code: finding.NoExternalHolder, Object: networkRef(name), Severity: finding.Problem}
	switch {
	case lease.Node != "" && e.isDown(lease.Node):
		f.Cause = fmt.Sprintf("node %s held the external port and is down", lease.Node)
		f.Remedy = "start it, or select another node that has the device"
		c.Reason, c.Message = "HolderDown", f.Text()
	case lease.Node != "" && lease.Reason != "":
		next.External.ActiveNode = lease.Node
		c.Reason, c.Message = "NoHostAnswers", lease.Reason+": check the switch port that leads to "+x.External.Link()
	case lease.Node != "":
		next.External.ActiveNode = lease.Node
		c.Status = metav1.ConditionTrue
		c.Reason = "Active"
		c.Message = fmt.Sprintf("node %s holds the port on %s", lease.Node, x.External.Link())
	case lease.Reason != "":
		c.Reason, c.Message = "NoUsableNode", "no selected node can hold the port; "+lease.Reason
	default:
		f.Cause = "no running agent is on a node that is selected for the external port"
		f.Remedy = "label the nodes that have the device, or correct spec.external.nodeSelector"
		c.Reason, c.Message = "NoNodeSelected", f.Text()
	}
	set(c)
	if f.Cause == "" {
		return nil
	}
	return finding.List{f}
}

// externalPatch returns the JSON merge patch that sets status.external to s.
func externalPatch(s *v1alpha1.ExternalStatus) map[string]any {
	if s == nil {
		return nil
	}
	return map[string]any{"device": s.Device, "vlan": client.OrNull(s.VLAN), "activeNode": client.OrNull(s.ActiveNode)}
}
