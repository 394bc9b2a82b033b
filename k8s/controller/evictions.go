// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
)

const (
	// evictionsName is the ConfigMap in which the controller records its evictions.
	evictionsName = "picot-evictions"
	// maxEvictions limits the entries of one namespace, so that no tenant can fill the ConfigMap.
	maxEvictions = 500
	// settledAfter is how long an owner must have neither a labelled nor a starting pod before its entries are
	// forgotten. An agent labels a pod much sooner. settleEvery is the time between two checks of that.
	settledAfter, settleEvery = 2 * time.Minute, 20 * time.Second
)

// evictions prevents loops, in which the replacement of a pod lacks its interface too and is evicted in turn.
//
// Before the first eviction of an owner's pod on a node, it records the creation time of that owner's newest pod
// there. No later pod is evicted on that node until all pods of the owner have settled. The entries are in a
// ConfigMap, so they outlast a restart of the controller and a change of its active replica.
type evictions struct {
	client    *client.Client
	namespace string

	empty   bool                 // true if the ConfigMap is known to have no entries
	checked time.Time            // the time of the last check for settled owners
	quiet   map[string]time.Time // since when each owner has had neither a labelled nor a starting pod
}

// digest makes a short key of a text that a tenant chooses.
func digest(text string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text))) }

// ownerKey returns "NAMESPACE.OWNER" for a pod's owner, or "" if it has none. An entry's key adds ".NODE".
func ownerKey(p *corev1.Pod) string {
	owner := metav1.GetControllerOf(p)
	if owner == nil {
		return ""
	}
	return p.Namespace + "." + digest(string(owner.UID))
}

func entryKey(p *corev1.Pod) string { return ownerKey(p) + "." + digest(p.Spec.NodeName) }

func ownerOfEntry(key string) string { return key[:max(strings.LastIndexByte(key, '.'), 0)] }

// admit returns an obstacle unless the pod may be evicted, and that is recorded.
func (e *evictions) admit(ctx context.Context, p *corev1.Pod) (none model.Fault) {
	configMaps := e.client.Core().ConfigMaps(e.namespace)
	stored, err := configMaps.Get(ctx, evictionsName, metav1.GetOptions{})
	if err != nil {
		return failed(err)
	}
	key := entryKey(p)
	if newest, err := time.Parse(time.RFC3339, stored.Data[key]); err == nil {
		if p.CreationTimestamp.After(newest) {
			return model.Fault{
				Cause:  "the controller has already replaced a pod of its owner on node " + p.Spec.NodeName + ", and that did not help",
				Remedy: "find out why new pods on that node lack their interfaces, and then delete the pod",
			}
		}
		return none
	}
	entries := 0
	for other := range stored.Data {
		if strings.HasPrefix(other, p.Namespace+".") {
			entries++
		}
	}
	if entries >= maxEvictions {
		return model.Fault{Cause: "the controller has replaced too many pods of its namespace recently", Remedy: "wait, or " + recreatePod}
	}
	newest, err := e.newestSibling(ctx, p)
	if err != nil {
		return failed(err)
	}
	if err := e.record(ctx, stored, key, newest.UTC().Format(time.RFC3339)); err != nil {
		return failed(err)
	}
	return none
}

// record writes an entry. It fails if the ConfigMap has changed since it was read.
func (e *evictions) record(ctx context.Context, stored *corev1.ConfigMap, key, value string) error {
	if stored.Data == nil {
		stored.Data = map[string]string{}
	}
	stored.Data[key] = value
	e.empty = false
	delete(e.quiet, ownerOfEntry(key))
	_, err := e.client.Core().ConfigMaps(e.namespace).Update(ctx, stored, metav1.UpdateOptions{})
	return err
}

// newestSibling returns the latest creation time of the pods that have the same owner and node as p.
func (e *evictions) newestSibling(ctx context.Context, p *corev1.Pod) (time.Time, error) {
	newest := p.CreationTimestamp.Time
	onNode := metav1.ListOptions{FieldSelector: "spec.nodeName=" + p.Spec.NodeName}
	err := client.Each(ctx, e.client.Core().Pods(p.Namespace), onNode, func(other *corev1.Pod) error {
		if ownerKey(trimLabelled(other)) == ownerKey(p) && other.CreationTimestamp.After(newest) {
			newest = other.CreationTimestamp.Time
		}
		return nil
	})
	return newest, err
}

// forgetSettled deletes the entries of the owners whose replacements have worked. pods holds the labelled pods.
func (e *evictions) forgetSettled(ctx context.Context, pods []*corev1.Pod) error {
	if e.empty || time.Since(e.checked) < settleEvery {
		return nil
	}
	e.checked = time.Now()
	configMaps := e.client.Core().ConfigMaps(e.namespace)
	stored, err := configMaps.Get(ctx, evictionsName, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	e.empty = len(stored.Data) == 0
	if e.empty {
		return nil
	}
	unsettled := map[string]bool{}
	awaited := map[string]bool{} // the keys of the last evictions for which a pod may be waiting
	for _, p := range pods {
		if isLabelled(p) {
			awaited[lastKey(p)] = true
		}
		// A pod on a node without an entry may be waiting for the room that its owner's entries take.
		if isLabelled(p) && stored.Data[entryKey(p)] != "" {
			unsettled[ownerKey(p)] = true
		}
	}
	pending := metav1.ListOptions{ResourceVersion: "0", FieldSelector: "status.phase=Pending"}
	err = client.Each(ctx, e.client.Core().Pods(""), pending, func(p *corev1.Pod) error {
		if p.Spec.NodeName != "" { // a pod that fits on no node may be pending for ever
			unsettled[ownerKey(trimLabelled(p))] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	before := e.quiet
	e.quiet = map[string]time.Time{}
	entries := len(stored.Data)
	maps.DeleteFunc(stored.Data, func(key, _ string) bool {
		owner := ownerOfEntry(key)
		if unsettled[owner] || awaited[key] {
			return false
		}
		since, known := before[owner]
		if !known {
			since = time.Now()
		}
		e.quiet[owner] = since
		return time.Since(since) >= settledAfter
	})
	if len(stored.Data) < entries {
		_, err = configMaps.Update(ctx, stored, metav1.UpdateOptions{})
	}
	return err
}
