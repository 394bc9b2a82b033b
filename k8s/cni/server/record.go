// SPDX-License-Identifier: Apache-2.0

package server

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/source"
)

// record describes one interface that a pod of this node was given. The agent recreates a deleted endpoint
// from its record, never from the Pod's annotations, which a tenant can change. Records are immutable.
type record struct {
	// ID identifies the CNI attachment that created the interface (see cniapi.ID).
	ID string `json:"id"`
	// Interface is the name of the interface in the pod.
	Interface  string `json:"interface"`
	NetworkUID string `json:"networkUID"`
	// Static is true if the interface belongs to a static pod, which keeps running when its mirror Pod is
	// deleted.
	Static bool `json:"static"`
	// Endpoint is the interface's NetworkEndpoint. Its labels and owner are those that it was created with;
	// its UID and spec are kept up to date.
	Endpoint v1alpha1.NetworkEndpoint `json:"endpoint"`
	// PlainSLAAC is true if the endpoint has spec.autoconfigureIPv6 for the pod's own kernel, not for a guest.
	PlainSLAAC bool `json:"plainSLAAC,omitempty"`
	// Lease is nil unless the interface has KubeVirt's binding bridge.
	Lease *request.Lease `json:"lease,omitempty"`

	lost bool // lost is true if the device of the pod's interface no longer exists.
}

// newRecord returns the record for the pod interface ifname, whose NetworkEndpoint is e. The first owner
// reference of e must be its Pod.
func (s *Server) newRecord(e *v1alpha1.NetworkEndpoint, ifname string) *record {
	return &record{ID: e.Labels[cniapi.Label], Interface: ifname, NetworkUID: s.o.Source.NetworkUID(string(e.Spec.Network)), Endpoint: v1alpha1.NetworkEndpoint{
		TypeMeta: metav1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint},
		ObjectMeta: metav1.ObjectMeta{
			Namespace: e.Namespace, Name: e.Name, UID: e.UID, Labels: e.Labels, OwnerReferences: e.OwnerReferences[:1],
		},
		Spec: e.Spec,
	}}
}

func (r *record) key() model.EndpointKey { return keyOf(&r.Endpoint) }

func (r *record) owner() metav1.OwnerReference { return r.Endpoint.OwnerReferences[0] }

// podKey returns the "namespace/name" key of the record's Pod.
func (r *record) podKey() string { return r.Endpoint.Namespace + "/" + r.owner().Name }

// RecordDir returns the directory below an agent's run directory that holds the records of the pods'
// interfaces.
func RecordDir(runDir string) string { return filepath.Join(runDir, "attachments") }

// records holds a record of each pod interface on this node, in memory and as a file. As long as a recorded
// interface has its device, its endpoint stays in effect even if the NetworkEndpoint is deleted
// (source.Source.Keep). A failure to write a file is only logged and the pod still starts, because the file
// is not needed until the agent restarts.
type records struct {
	dir     string
	source  *source.Source
	log     *slog.Logger
	changed func()

	mu  sync.Mutex
	all map[model.EndpointKey]*record
	// adds holds the CNI ADD calls in progress.
	adds []*pendingAdd
}

// pendingAdd is a CNI ADD in progress.
type pendingAdd struct {
	pod       cniapi.Pod
	endpoints []model.EndpointKey
}

// load reads the files that record the pods' interfaces, including those that a previous agent of this node
// wrote.
func (t *records) load(hasDevice func(id, device string) (bool, error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	files, _ := filepath.Glob(filepath.Join(t.dir, "*.json"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		r := &record{}
		if err == nil {
			err = json.Unmarshal(text, r)
		}
		if err != nil || len(r.Endpoint.OwnerReferences) == 0 {
			t.log.Warn("removing an unreadable record of a pod's interface", "file", file, "error", errors.Join(err, os.Remove(file)))
			continue
		}
		if known := t.all[r.key()]; known != nil && known.ID == r.ID {
			continue
		}
		there, err := hasDevice(r.ID, r.Endpoint.Spec.Interface)
		r.lost = !there && err == nil
		t.set(r)
	}
}

// removeIncomplete removes the files that an earlier agent was writing when it died.
func (t *records) removeIncomplete() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := atomicfile.RemoveIncomplete(t.dir); err != nil {
		t.log.Warn("cannot remove an incomplete record of a pod's interface", "error", err)
	}
}

// set stores the record of a pod's interface in memory. It protects the interface's endpoint from deletion
// unless the device is gone. The caller must hold t.mu.
func (t *records) set(r *record) {
	t.all[r.key()] = r
	if r.lost {
		t.source.Release(r.key())
	} else {
		t.source.Keep(&r.Endpoint, r.NetworkUID)
	}
	t.changed()
}

func (t *records) add(r *record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(r)
	t.write(r)
}

// refresh updates a record with the current UID and spec of its NetworkEndpoint, and returns the updated
// record. It returns nil if the record was dropped or replaced meanwhile.
func (t *records) refresh(r *record) *record {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all[r.key()] != r {
		return nil
	}
	kept := t.source.Kept(r.key())
	if kept == nil {
		return r
	}
	spec := kept.Spec
	// A recreated endpoint has no status, and must not wait for a guest that has arrived.
	spec.IncomingMigration = r.Endpoint.Spec.IncomingMigration && !kept.Status.GuestArrived
	if kept.UID == r.Endpoint.UID && reflect.DeepEqual(spec, r.Endpoint.Spec) {
		return r
	}
	next := *r
	next.Endpoint.UID = kept.UID
	next.Endpoint.Spec = spec
	t.all[r.key()] = &next
	t.write(&next)
	return &next
}

// markLost records that the device of a pod's interface is gone. From then on, the interface's endpoint is no
// longer protected from deletion. The record stays until the pod ends, to show that the pod lacks an
// interface.
func (t *records) markLost(key model.EndpointKey, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.all[key]; r != nil && r.ID == id && !r.lost {
		next := *r
		next.lost = true
		t.set(&next)
	}
}

// drop removes each record for which the function returns true.
func (t *records) drop(which func(*record) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, r := range t.all {
		if !which(r) {
			continue
		}
		if err := os.Remove(t.file(r)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.log.Warn("cannot remove the record of a pod's interface", "error", err)
		}
		delete(t.all, key)
		t.source.Release(key)
		t.changed()
	}
}

func (t *records) get(key model.EndpointKey) *record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all[key]
}

// list returns all records, sorted by the interfaces' names.
func (t *records) list() []*record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.SortedFunc(maps.Values(t.all), func(a, b *record) int { return strings.Compare(a.Interface, b.Interface) })
}

// adding notes that a CNI ADD is in progress, until the caller calls the returned function.
func (t *records) adding(r *cniapi.Request) (done func()) {
	add := &pendingAdd{pod: r.Pod}
	for _, a := range r.Attachments {
		add.endpoints = append(add.endpoints, model.EndpointKey{Namespace: r.Pod.Namespace, Name: a.Endpoint})
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.adds = append(t.adds, add)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.adds = slices.DeleteFunc(t.adds, func(x *pendingAdd) bool { return x == add })
	}
}

// isAdding reports whether a CNI ADD is in progress for a pod.
func (t *records) isAdding(namespace, pod string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.adds, func(x *pendingAdd) bool { return x.pod.Namespace == namespace && x.pod.Name == pod })
}

// lacks reports whether an endpoint has no record, and gets none from a CNI ADD in progress.
func (t *records) lacks(key model.EndpointKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all[key] == nil && !slices.ContainsFunc(t.adds, func(x *pendingAdd) bool { return slices.Contains(x.endpoints, key) })
}

// file returns the path of a record's file. The name is a hash, because namespace and name together can be
// too long for a file name.
func (t *records) file(r *record) string {
	return filepath.Join(t.dir, cniapi.ShortHash(r.key().String())+".json")
}

func (t *records) write(r *record) {
	text, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(t.dir, 0o700)
	}
	if err == nil {
		err = atomicfile.Write(t.file(r), text, atomicfile.Options{})
	}
	if err != nil {
		t.log.Warn("cannot write the record of a pod's interface", "endpoint", r.key().String(), "error", err)
	}
}
