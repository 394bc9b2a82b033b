// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"log/slog"
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/history"
	"picot.dev/picot/k8s/ipam"
)

// listedBinding has the fields of an FDBEntry or a Neighbor that cleanup needs.
type listedBinding struct {
	name, uid, version, node string
	network                  v1alpha1.NetworkName
	mac                      v1alpha1.MACAddress // the MAC of an FDBEntry, or the one that a Neighbor resolves to
	ip                       v1alpha1.IPAddress  // empty for an FDBEntry
	static, virtual          bool
	endpoint                 v1alpha1.EndpointReference
	reservation              string
}

// unowned reports whether a static binding belongs to no existing endpoint: an operator wrote it, or it only
// reserves its MAC or address.
func (b *listedBinding) unowned() bool { return b.static && b.endpoint.UID == "" }

// eachBinding lists the FDBEntries or Neighbors that match the list options o, and calls f for each one that
// has a status.
func eachBinding(ctx context.Context, c *client.Client, resource string, o metav1.ListOptions, f func(listedBinding) error) error {
	if resource == v1alpha1.ResourceFDBEntries {
		return client.Each(ctx, c.FDBEntries(), o, func(x *v1alpha1.FDBEntry) error {
			if x.Status == nil {
				return nil
			}
			return f(summarizeBinding(x))
		})
	}
	return client.Each(ctx, c.Neighbors(), o, func(x *v1alpha1.Neighbor) error {
		if x.Status == nil {
			return nil
		}
		return f(summarizeBinding(x))
	})
}

// summarizeBinding converts an FDBEntry or a Neighbor.
func summarizeBinding(o client.Object) listedBinding {
	b := listedBinding{name: o.GetName(), uid: string(o.GetUID()), version: o.GetResourceVersion()}
	var endpoint *v1alpha1.EndpointReference
	switch x := o.(type) {
	case *v1alpha1.FDBEntry:
		b.network = x.Spec.Network
		b.mac = x.Spec.MAC
		b.static = x.Spec.Source == v1alpha1.SourceStatic
		if s := x.Status; s != nil {
			b.node = s.ManagingNode
			b.reservation = s.Reservation
			endpoint = s.Endpoint
		}
	case *v1alpha1.Neighbor:
		b.network = x.Spec.Network
		b.ip = x.Spec.IP
		b.static = x.Spec.Source == v1alpha1.SourceStatic
		if s := x.Status; s != nil {
			b.node = s.ManagingNode
			b.reservation = s.Reservation
			b.mac = s.MAC
			b.virtual = s.Virtual
			endpoint = s.Endpoint
		}
	}
	if endpoint != nil {
		b.endpoint = *endpoint
	}
	return b
}

// freeBinding deletes a binding, unless the binding has changed. A binding that belongs to a
// reservation is returned to that instead. It logs the release in place of the binding's agent.
func freeBinding(ctx context.Context, c *client.Client, log *slog.Logger, resource string, b *listedBinding) error {
	if err := deleteOrReserve(ctx, c, resource, b); err != nil {
		return err
	}
	k, held := b.model()
	if change, ok := history.Between(k, held, model.Binding{}); ok {
		change.Write(log)
	}
	return nil
}

// model returns the key and the holder of the binding. An invalid MAC or address becomes the zero value.
func (b *listedBinding) model() (model.Key, model.Binding) {
	held := model.Binding{Node: b.node, Static: b.static, Virtual: b.virtual, Reservation: b.reservation}
	held.Endpoint = model.EndpointRef{Namespace: b.endpoint.Namespace, Name: b.endpoint.Name, UID: b.endpoint.UID}
	mac, _ := packet.ParseMAC(string(b.mac))
	if b.ip == "" {
		return model.MACKey(string(b.network), mac), held
	}
	held.MAC = mac
	ip, _ := netip.ParseAddr(string(b.ip))
	return model.AddrKey(string(b.network), ip), held
}

func deleteOrReserve(ctx context.Context, c *client.Client, resource string, b *listedBinding) (err error) {
	if b.reservation == "" {
		return c.Delete(ctx, client.Resource{Name: resource}, b.name, b.uid, b.version)
	}
	patch := client.MergePatch(model.Version{ResourceVersion: b.version}, ipam.ReservePatch(b.reservation))
	if resource == v1alpha1.ResourceFDBEntries {
		_, err = c.FDBEntries().Patch(ctx, b.name, types.MergePatchType, patch, metav1.PatchOptions{})
	} else {
		_, err = c.Neighbors().Patch(ctx, b.name, types.MergePatchType, patch, metav1.PatchOptions{})
	}
	return err
}
