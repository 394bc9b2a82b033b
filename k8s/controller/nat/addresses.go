// SPDX-License-Identifier: Apache-2.0

package nat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/controller/ranges"
	"picot.dev/picot/k8s/destinations"
)

const (
	// addressesName is the name of the ConfigMap with the cluster's public addresses.
	addressesName = "cluster-addresses"
	// maxListBytes leaves room for other keys in the 1 MiB that a ConfigMap can hold.
	maxListBytes = 1_000_000
	// allAddresses replaces a list that is too long. A router would keep its last list if the key were missing.
	allAddresses = "0.0.0.0/0\n::/0\n"
)

// publishAddresses brings the ConfigMap up to date. It writes nothing until all sources have been read once. A later
// failure must not leave a new Node open, so the list then keeps the last known Service ranges.
func (t *term) publishAddresses(ctx context.Context) error {
	if time.Since(t.servicesRead) < ranges.ServicesEvery {
		return t.writeAddresses(ctx)
	}
	err := t.readServices(ctx)
	if err == nil {
		t.servicesRead = time.Now()
	}
	if t.servicesRead.IsZero() {
		return err
	}
	return errors.Join(err, t.writeAddresses(ctx))
}

func (t *term) writeAddresses(ctx context.Context) error {
	text := addressList(t.ranges.Prefixes(), t.apiServers)
	t.closed = text == allAddresses
	if stored, ok := t.configMaps.Get(wellknown.NATNamespace + "/" + addressesName); ok {
		if old, has := stored.Data[destinations.ClusterFile]; has && old == text {
			return nil
		}
	}
	patch, _ := json.Marshal(map[string]any{"data": map[string]string{destinations.ClusterFile: text}}) // strings can always be encoded
	_, err := t.api.Core().ConfigMaps(wellknown.NATNamespace).Patch(ctx, addressesName, types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil {
		return fmt.Errorf("write the ConfigMap %s/%s: %w", wellknown.NATNamespace, addressesName, err)
	}
	return nil
}

// readServices reads the Service ranges, and the addresses of the API servers, which need not be Nodes.
func (t *term) readServices(ctx context.Context) error {
	if err := t.ranges.ReadServices(ctx, t.api); err != nil {
		return fmt.Errorf("list ServiceCIDRs: %w", err)
	}
	slice, err := t.api.EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) { // --endpoint-reconciler-type=none writes none
		return fmt.Errorf("read the EndpointSlice default/kubernetes: %w", err)
	}
	t.apiServers = []string{t.serviceHost}
	for _, e := range slice.Endpoints {
		t.apiServers = append(t.apiServers, e.Addresses...)
	}
	return nil
}

// addressList returns the routers' file with the public ones among the prefixes and hosts. It skips host names.
func addressList(prefixes []netip.Prefix, hosts []string) string {
	for _, text := range hosts {
		if a, err := netip.ParseAddr(text); err == nil {
			prefixes = append(prefixes, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	slices.SortFunc(prefixes, netip.Prefix.Compare)
	var list strings.Builder
	for _, p := range slices.Compact(prefixes) {
		if destinations.HasPublic(p) {
			list.WriteString(p.String() + "\n")
		}
	}
	if list.Len() > maxListBytes {
		return allAddresses
	}
	return list.String()
}
