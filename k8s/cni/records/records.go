// SPDX-License-Identifier: Apache-2.0

// Package records stores a file for each interface that a pod of this node was given. With these files the node keeps an
// endpoint while its pod has the device, even if the NetworkEndpoint is deleted or the agent restarts.
//
// The CNI server (k8s/cni/server) adds and drops the records, and k8s/podcheck compares the running pods with them.
package records

import (
	"encoding/json"
	"errors"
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
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/source"
)

// Record describes one interface that a pod of this node was given. The agent recreates a deleted endpoint
// from its record, never from the Pod's annotations, which a tenant can change. Records are immutable.
type Record struct {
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
	// Routes is nil if the agent that attached the pod has left none.
	Routes *Routes `json:"routes,omitempty"`

	lost bool
}

// NewRecord returns the record for the pod interface ifname, whose NetworkEndpoint is e. The first owner
// reference of e must be its Pod.
func (t *Store) NewRecord(e *v1alpha1.NetworkEndpoint, ifname string) *Record {
	return &Record{ID: e.Labels[cniapi.Label], Interface: ifname, NetworkUID: t.source.NetworkUID(string(e.Spec.Network)), Endpoint: v1alpha1.NetworkEndpoint{
		TypeMeta: metav1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint},
		ObjectMeta: metav1.ObjectMeta{
			Namespace: e.Namespace, Name: e.Name, UID: e.UID, Labels: e.Labels, OwnerReferences: e.OwnerReferences[:1],
		},
		Spec: e.Spec,
	}}
}

// Lost reports whether the device of the pod's interface no longer exists.
func (r *Record) Lost() bool { return r.lost }

// Key returns the key of the record's endpoint.
func (r *Record) Key() model.EndpointKey {
	return model.EndpointKey{Namespace: r.Endpoint.Namespace, Name: r.Endpoint.Name}
}

// Owner returns the reference to the record's Pod.
func (r *Record) Owner() metav1.OwnerReference { return r.Endpoint.OwnerReferences[0] }

// PodKey returns the "namespace/name" key of the record's Pod.
func (r *Record) PodKey() string { return r.Endpoint.Namespace + "/" + r.Owner().Name }

// Dir returns the directory below an agent's run directory that holds the records of the pods'
// interfaces.
func Dir(runDir string) string { return filepath.Join(runDir, "attachments") }

// Store holds a record of each pod interface on this node, in memory and as a file. As long as a recorded
// interface has its device, its endpoint stays in effect even if the NetworkEndpoint is deleted
// (source.Source.Keep). A failed write is retried and the pod still starts, because the file is not needed until the
// agent restarts. A Store is safe for concurrent use.
type Store struct {
	dir     string
	source  *source.Source
	log     *slog.Logger
	changed func()

	mu    sync.Mutex
	saver *atomicfile.Saver
	all   map[model.EndpointKey]*Record
	// adds holds the CNI ADD calls in progress.
	adds []*pendingAdd
}

// New returns an empty Store for the files in dir.
func New(dir string, cache *source.Source, log *slog.Logger) *Store {
	return &Store{dir: dir, source: cache, log: log, changed: func() {}, saver: newSaver(log), all: map[model.EndpointKey]*Record{}}
}

func newSaver(log *slog.Logger) *atomicfile.Saver {
	return atomicfile.NewSaver(atomicfile.Options{}, log, "cannot update the record of a pod's interface")
}

// OnChange sets the function that is called when a record is added, lost or dropped. The function must not block or
// use the Store. Call OnChange before any other method.
func (t *Store) OnChange(f func()) { t.changed = f }

// Flush retries the failed writes one last time. Call it before another agent takes the files over.
func (t *Store) Flush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.saver.Close()
	t.saver = newSaver(t.log) // this agent continues if the takeover fails
}

// pendingAdd is a CNI ADD in progress.
type pendingAdd struct {
	pod       cniapi.Pod
	endpoints []model.EndpointKey
}

// Load reads the files that record the pods' interfaces, including those that a previous agent of this node
// wrote.
func (t *Store) Load(hasDevice func(id, device string) (bool, error)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	files, _ := filepath.Glob(filepath.Join(t.dir, "*.json"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		r := &Record{}
		if err == nil {
			err = json.Unmarshal(text, r)
		}
		if err != nil || len(r.Endpoint.OwnerReferences) == 0 {
			t.log.Warn("removing an unreadable record of a pod's interface", "file", file, "error", errors.Join(err, os.Remove(file)))
			continue
		}
		if known := t.all[r.Key()]; known != nil && known.ID == r.ID {
			continue
		}
		there, err := hasDevice(r.ID, r.Endpoint.Spec.Interface)
		r.lost = !there && err == nil
		t.set(r)
	}
}

// RemoveIncomplete removes the files that an earlier agent was writing when it died.
func (t *Store) RemoveIncomplete() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := atomicfile.RemoveIncomplete(t.dir); err != nil {
		t.log.Warn("cannot remove an incomplete record of a pod's interface", "error", err)
	}
}

// set stores the record of a pod's interface in memory. It protects the interface's endpoint from deletion
// unless the device is gone. The caller must hold t.mu.
func (t *Store) set(r *Record) {
	t.all[r.Key()] = r
	if r.lost {
		t.source.Release(r.Key())
	} else {
		t.source.Keep(&r.Endpoint, r.NetworkUID)
	}
	t.changed()
}

// Add stores a record, and replaces any other of its endpoint.
func (t *Store) Add(r *Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.set(r)
	t.write(r)
}

// Refresh updates a record with the current UID and spec of its NetworkEndpoint, and returns the updated
// record. It returns nil if the record was dropped or replaced meanwhile.
func (t *Store) Refresh(r *Record) *Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all[r.Key()] != r {
		return nil
	}
	kept := t.source.Kept(r.Key())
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
	t.all[r.Key()] = &next
	t.write(&next)
	return &next
}

// MarkLost records that the device of a pod's interface is gone. From then on, the interface's endpoint is no
// longer protected from deletion. The record stays until the pod ends, to show that the pod lacks an
// interface.
func (t *Store) MarkLost(key model.EndpointKey, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.all[key]; r != nil && r.ID == id && !r.lost {
		next := *r
		next.lost = true
		t.set(&next)
	}
}

// Drop removes each record for which the function returns true.
func (t *Store) Drop(which func(*Record) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, r := range t.all {
		if !which(r) {
			continue
		}
		t.saver.Remove(t.file(r))
		delete(t.all, key)
		t.source.Release(key)
		t.changed()
	}
}

// Get returns the record of an endpoint, or nil.
func (t *Store) Get(key model.EndpointKey) *Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all[key]
}

// List returns all records, sorted by the interfaces' names.
func (t *Store) List() []*Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.SortedFunc(maps.Values(t.all), func(a, b *Record) int { return strings.Compare(a.Interface, b.Interface) })
}

// WithPod calls f with the records of the Pod "namespace/name". No record changes, and no other call of f begins,
// until f returns.
func (t *Store) WithPod(podKey string, f func([]*Record)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	namespace, name, _ := strings.Cut(podKey, "/")
	var list []*Record
	for key, r := range t.all {
		if key.Namespace == namespace && r.Owner().Name == name {
			list = append(list, r)
		}
	}
	f(list)
}

// Adding notes that a CNI ADD is in progress, until the caller calls the returned function.
func (t *Store) Adding(r *cniapi.Request) (done func()) {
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

// IsAdding reports whether a CNI ADD is in progress for a pod.
func (t *Store) IsAdding(namespace, pod string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.adds, func(x *pendingAdd) bool { return x.pod.Namespace == namespace && x.pod.Name == pod })
}

// Lacks reports whether an endpoint has no record, and gets none from a CNI ADD in progress.
func (t *Store) Lacks(key model.EndpointKey) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.all[key] == nil && !slices.ContainsFunc(t.adds, func(x *pendingAdd) bool { return slices.Contains(x.endpoints, key) })
}

// file returns the path of a record's file. The name is a hash, because namespace and name together can be
// too long for a file name.
func (t *Store) file(r *Record) string {
	return filepath.Join(t.dir, cniapi.ShortHash(r.Key().String())+".json")
}

func (t *Store) write(r *Record) { t.saver.Save(t.file(r), r) }

// RecordDefinition passes the name of a NetworkAttachmentDefinition, NAME or NAMESPACE/NAME, to an endpoint. It
// ignores an invalid name.
func (t *Store) RecordDefinition(key model.EndpointKey, attachment, name string) {
	for _, d := range multus.Definitions(key.Namespace, name) {
		t.source.SetPodDefinition(key, attachment, d.Namespace, d.Name)
	}
}
