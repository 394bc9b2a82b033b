// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// agentlessRate is the maximum number of requests per second in the search for pods on nodes without picot.
const agentlessRate = 5

// agentlessPods finds the pods that ask for picot's networks on a node without picot. They start without these
// interfaces, and no agent can report them. It lists the pods of each such node in turn, because a cache of all pods
// would multiply the controller's memory.
type agentlessPods struct {
	client *client.Client
	nodes  func() []string // returns the sorted names of the nodes without picot
	every  time.Duration
	log    *slog.Logger

	// Only the goroutine of run uses these two.
	limit    *rate.Limiter
	networks map[types.NamespacedName][]string // the Networks of each NetworkAttachmentDefinition read in this round

	mu   sync.Mutex
	pods map[model.Ref]agentlessPod
}

type agentlessPod struct {
	node, uid string
	vm        metav1.OwnerReference // vm is the zero value unless the pod runs a KubeVirt guest.
}

func newAgentlessPods(o Options, api *client.Client, nodes func() []string) *agentlessPods {
	return &agentlessPods{
		client: api, nodes: nodes, every: o.Stale / 4, log: o.Log,
		limit: rate.NewLimiter(agentlessRate, agentlessRate), pods: map[model.Ref]agentlessPod{},
	}
}

func (s *agentlessPods) run(ctx context.Context) {
	for retry.Sleep(ctx, s.every) {
		nodes := s.nodes()
		s.replace(func(node string) bool { return !slices.Contains(nodes, node) }, nil)
		s.networks = map[types.NamespacedName][]string{}
		for _, node := range nodes {
			found, err := s.search(ctx, node)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				s.log.Warn("cannot check the pods of a node without picot", "node", node, "error", err)
				break
			}
			s.replace(func(other string) bool { return other == node }, found)
		}
	}
}

// replace forgets the pods of the selected nodes, and adds others.
func (s *agentlessPods) replace(selected func(node string) bool, found map[model.Ref]agentlessPod) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.pods, func(_ model.Ref, p agentlessPod) bool { return selected(p.node) })
	maps.Copy(s.pods, found)
}

func (s *agentlessPods) search(ctx context.Context, node string) (map[model.Ref]agentlessPod, error) {
	if err := s.limit.Wait(ctx); err != nil {
		return nil, err
	}
	// The API server answers this from its cache, which has an index of the nodes.
	onNode := metav1.ListOptions{ResourceVersion: "0", FieldSelector: "status.phase!=Succeeded,status.phase!=Failed,spec.nodeName=" + node}
	found := map[model.Ref]agentlessPod{}
	err := client.Each(ctx, s.client.Core().Pods(""), onNode, func(p *corev1.Pod) error {
		asks, err := s.asks(ctx, p)
		if asks && p.DeletionTimestamp == nil {
			found[model.Ref{Kind: "Pod", Namespace: p.Namespace, Name: p.Name}] = agentlessPod{node: node, uid: string(p.UID), vm: s.vmOf(ctx, p)}
		}
		return err
	})
	return found, err
}

// vmOf returns a pod's VirtualMachine, or its instance if that has none. It returns the zero value for other pods,
// and if the instance cannot be read.
func (s *agentlessPods) vmOf(ctx context.Context, p *corev1.Pod) (none metav1.OwnerReference) {
	owner := metav1.GetControllerOf(p)
	if owner == nil || owner.Kind != "VirtualMachineInstance" || s.limit.Wait(ctx) != nil {
		return none
	}
	instances := schema.GroupVersionResource{Group: "kubevirt.io", Version: "v1", Resource: "virtualmachineinstances"}
	instance, err := s.client.Metadata(instances, p.Namespace).Get(ctx, owner.Name, metav1.GetOptions{})
	if err != nil || instance.UID != owner.UID {
		return none
	}
	if machine := metav1.GetControllerOf(instance); machine != nil && machine.Kind == "VirtualMachine" {
		return *machine
	}
	return *owner
}

// asks reports whether a pod asks for a Network, directly or through Multus.
func (s *agentlessPods) asks(ctx context.Context, p *corev1.Pod) (_ bool, err error) {
	for _, name := range multus.Definitions(p.Namespace, p.Annotations[multus.Annotation]) {
		if _, read := s.networks[name]; !read {
			if err := s.limit.Wait(ctx); err != nil {
				return false, err
			}
			s.networks[name], err = multus.ReadNetworks(ctx, s.client, name)
			if err != nil {
				return false, err
			}
		}
		if len(s.networks[name]) > 0 {
			return true, nil
		}
	}
	return cniapi.AsksForNetworks(p.Annotations), nil
}

func (s *agentlessPods) findings() (list finding.List) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for pod, p := range s.pods {
		list = append(list, finding.Finding{
			Code: finding.PodWithoutAgent, Object: pod, Severity: finding.Workload,
			Cause:  fmt.Sprintf("it asks for picot's networks, but its node %s has no agent", p.node),
			Remedy: "give the pod a nodeSelector for the nodes that have an agent, or give this node one: kubectl picot status names its DaemonSet",
		})
	}
	return list
}

func (s *agentlessPods) get(pod model.Ref) agentlessPod {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pods[pod]
}
