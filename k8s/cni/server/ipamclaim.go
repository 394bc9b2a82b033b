// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
)

const claimVersion, claimKind = "k8s.cni.cncf.io/v1alpha1", "IPAMClaim"

// maxClaimed is the maximum number of addresses of an IPAMClaim: as many as a pod can ask for, and the one that
// picot adds for the other IP family. Without a limit, one claim could take all addresses of a network.
const maxClaimed = cniapi.MaxAddresses + 1

// ipamClaim holds the fields of an IPAMClaim that picot uses. Version 1.3 of the Kubernetes Network Custom
// Resource Definition De-facto Standard defines the kind: a claim keeps IP addresses for the pods that name
// it, until it is deleted.
type ipamClaim struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		// Network is the name of a CNI network configuration.
		Network string `json:"network"`
	} `json:"spec"`
	Status struct {
		IPs        []netip.Prefix     `json:"ips"`
		Conditions []metav1.Condition `json:"conditions"`
	} `json:"status"`
}

func (c *ipamClaim) ownedBy(vm *virtualMachine) bool {
	return slices.ContainsFunc(c.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == vm.Owner.UID || o.UID == vm.InstanceUID })
}

func claimPath(namespace, name string) string {
	return "/apis/" + claimVersion + "/namespaces/" + namespace + "/ipamclaims/" + name
}

// claimReference returns the name of the IPAMClaim that a pod's annotations give for one of its interfaces,
// or "". Multus does not pass that name to the plugin.
func claimReference(annotations map[string]string, ifname string) string {
	for _, key := range []string{multusNetworksKey, cniapi.NetworksAnnotation} {
		var list []struct {
			Interface string `json:"interface"`
			Claim     string `json:"ipam-claim-reference"`
		}
		// Only the JSON form of the annotations can name a claim.
		if text := annotations[key]; len(text) > cniapi.MaxAnnotation || json.Unmarshal([]byte(text), &list) != nil {
			continue
		}
		for i, x := range list {
			if x.Claim != "" && cmp.Or(x.Interface, fmt.Sprintf("net%d", i+1)) == ifname {
				return x.Claim
			}
		}
	}
	return ""
}

// readClaim reads the IPAMClaim of an attachment. It returns nil if the pod names none.
func (s *Server) readClaim(ctx context.Context, r *cniapi.Request, pod *metav1.ObjectMeta, a *cniapi.Attachment) (*ipamClaim, error) {
	name := cmp.Or(a.IPAMClaim, claimReference(pod.Annotations, a.Interface))
	if name == "" {
		return nil, nil
	}
	if len(validation.IsDNS1123Subdomain(name)) > 0 {
		return nil, refuse("ipam-claim-reference of Pod %s/%s: invalid name %.100q: give the name of an IPAMClaim in the pod's namespace", pod.Namespace, pod.Name, name)
	}
	body, err := s.o.Client.Core().RESTClient().Get().AbsPath(claimPath(pod.Namespace, name)).DoRaw(ctx)
	c := &ipamClaim{}
	if err == nil {
		err = json.Unmarshal(body, c)
	}
	switch {
	case apierrors.IsNotFound(err):
		// The claim and the pod come from different controllers, in any order.
		return nil, retryLater("IPAMClaim %s/%s does not exist: create it, or remove ipam-claim-reference from the pod", pod.Namespace, name)
	case err != nil:
		return nil, retryLater("read IPAMClaim %s/%s: %v", pod.Namespace, name, err)
	case c.Spec.Network != a.Network && !strings.HasPrefix(r.ID, cniapi.ConfigID(c.Spec.Network)):
		return nil, refuse("IPAMClaim %s/%s is for the network %q: name a claim for Network %s", pod.Namespace, name, c.Spec.Network, a.Network)
	}
	return c, nil
}

// writeClaim names a pod in the status of an IPAMClaim, and writes the addresses if the claim has none yet.
func (s *Server) writeClaim(ctx context.Context, c *ipamClaim, pod *metav1.ObjectMeta, addresses []netip.Prefix) error {
	meta.SetStatusCondition(&c.Status.Conditions, metav1.Condition{Type: "IPsAllocated", Status: metav1.ConditionTrue,
		Reason: "SuccessfulAllocation", Message: "picot has reserved the addresses"})
	status := map[string]any{"ownerPod": map[string]any{"name": pod.Name}, "conditions": c.Status.Conditions}
	if len(c.Status.IPs) == 0 {
		// The claim's schema requires the list, so it must not be null in a network without prefixes.
		status["ips"] = append([]netip.Prefix{}, addresses...)
	}
	patch := client.MergePatch(model.Version{ResourceVersion: c.ResourceVersion}, map[string]any{"status": status})
	err := s.o.Client.Core().RESTClient().Patch(types.MergePatchType).AbsPath(claimPath(c.Namespace, c.Name), "status").Body(patch).Do(ctx).Error()
	if err != nil {
		return fmt.Errorf("write the status of IPAMClaim %s/%s: %w", c.Namespace, c.Name, err)
	}
	return nil
}
