// SPDX-License-Identifier: Apache-2.0

// Package checkpoint saves the desired state that the agent last applied to a file in the run directory. An
// agent that starts while the API server is down forwards frames from this state. It deletes no leftovers and
// writes no API objects until it has listed the objects again.
//
// Only the agent's user may read the file, because it holds the names and addresses of all tenants' workloads.
//
// The file is a gob stream:
//
//	header, part, part, ... | part, part, ...
//	the complete state      | later changes, appended
//
// The file is rewritten once the appended changes outnumber the objects. If the agent dies while it appends,
// the last part is truncated, and Load ignores that part.
package checkpoint

import (
	"bufio"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
)

// File is the checkpoint of one node. It is not safe for concurrent use.
type File struct {
	path string
	node string
	next time.Time
	// failure is the error of the last write of the checkpoint file, or nil.
	failure error
	// writing is non-nil while a background goroutine writes the checkpoint. During that time only that
	// goroutine may use the fields file, encoder and maxSize.
	writing chan error

	created  bool        // true once this process has written a checkpoint file that it can append to
	rewrite  bool        // true if the next write must replace the whole checkpoint file
	urgent   bool        // true if the next write must not wait for writeInterval
	changes  model.Delta // the changes of the desired state that the next write appends to the checkpoint file
	appended int         // the number of changes appended to the checkpoint file since it was last rewritten

	file    *os.File // the checkpoint file, open for appending; nil if it is closed
	encoder *gob.Encoder
	maxSize int64 // the size of the file above which the next write replaces it
}

// format is the version of the file layout. Increase it for a change that gob cannot decode compatibly.
// That includes a field of filePart or of package model that is renamed or moved: gob matches fields by name.
// Also increase it if a stored value gets another meaning, such as a level of port security.
const format = 5

const (
	// writeInterval is the minimum time between two writes of bindings and nodes. A crash loses only the
	// changes made since the last write.
	writeInterval = 2 * time.Second
	// urgentPoll is how often an urgent write checks whether the write before it has ended.
	urgentPoll = 20 * time.Millisecond
	// retryInterval is how long to wait before writing the checkpoint file again after a write has failed.
	retryInterval = 30 * time.Second
	// maxPartBindings is the maximum number of bindings in one record (filePart) of the checkpoint file. It
	// limits the memory that encoding a record needs.
	maxPartBindings = 1024
	// minAppendLimit prevents frequent rewrites of a small checkpoint file. At least this many changes can be
	// appended before the whole file is rewritten.
	minAppendLimit = 1000
	// minAppendBytes is the same in bytes, because one change can be large. The file may also double its size.
	minAppendBytes = 4 << 20
)

type fileHeader struct {
	Format int
	Node   string
}

// filePart is one gob-encoded record of the checkpoint file. It is a model.Delta with lists instead of maps,
// because gob cannot encode a nil pointer in a map.
type filePart struct {
	Networks       []change[string, model.Network]
	Endpoints      []change[model.EndpointKey, model.Endpoint]
	Nodes          []change[string, model.Node]
	FDB, Neighbors []change[model.Key, model.Binding]
	Policies       []change[model.PolicyKey, model.Policy]
	Namespaces     []change[string, model.Namespace]
	Felix          []change[string, model.Felix]
}

// change sets the object with a key, or deletes it if Value is nil.
type change[K comparable, V any] struct {
	Key   K
	Value *V
}

// New returns the checkpoint of a node in its run directory. It opens nothing yet.
func New(dir, node string) *File {
	return &File{path: Path(dir), node: node}
}

// Path returns the path of the checkpoint file in a run directory.
func Path(dir string) string { return filepath.Join(dir, "checkpoint") }

// TempPattern is the name pattern of a checkpoint file that is still being written.
const TempPattern = ".checkpoint-*"

// Incomplete returns the paths of the temporary files that agents left behind when they died during a write.
func Incomplete(dir string) []string { return atomicfile.Incomplete(Path(dir)) }

// Load reads the checkpoint. ok is false if the file is missing, or belongs to another node or format.
func (c *File) Load() (s model.State, ok bool, err error) { return c.load(true) }

// LoadObjects is like Load, but omits the bindings, which can take much memory.
func (c *File) LoadObjects() (s model.State, ok bool, err error) { return c.load(false) }

func (c *File) load(bindings bool) (s model.State, ok bool, err error) {
	f, err := os.Open(c.path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, false, nil
	}
	if err != nil {
		return s, false, fmt.Errorf("checkpoint: %w", err)
	}
	defer f.Close()
	decoder := gob.NewDecoder(bufio.NewReader(f))
	var header fileHeader
	if err := decoder.Decode(&header); err != nil {
		return s, false, fmt.Errorf("checkpoint %s: %w", c.path, err)
	}
	if header.Format != format || header.Node != c.node {
		return s, false, nil
	}
	s = model.NewState()
	for {
		var p filePart
		switch err := decoder.Decode(&p); {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return s, true, nil
		case err != nil:
			return s, false, fmt.Errorf("checkpoint %s: %w", c.path, err)
		}
		if !bindings {
			p.FDB, p.Neighbors = nil, nil
		}
		for _, entry := range p.FDB {
			if b := entry.Value; b != nil {
				b.Profile = b.Profile.Shared()
				// A file of release 0.1.0 lacks the field Notice, and marks such an entry by an endpoint without a name.
				b.Notice = b.Notice || (b.Endpoint.Namespace != "" && b.Endpoint.Name == "")
			}
		}
		s.Apply(p.delta())
	}
}

// Note queues the change d for the next write of the checkpoint. s is the whole desired state before the
// change.
func (c *File) Note(d model.Delta, s *model.State) {
	n := d.Len()
	if n == 0 {
		return
	}
	// A crash must not bring back rules that allow more. Rewrites are rare, so these writes are small.
	c.urgent = c.urgent || len(d.Policies)+len(d.Namespaces)+len(d.Networks)+len(d.Endpoints) > 0 || c.relabels(d, s)
	c.appended += n
	objects := len(s.FDB) + len(s.Neighbors) + len(s.Networks) + len(s.Namespaces) + len(s.Policies)
	if c.rewrite || !c.created || c.appended > max(minAppendLimit, objects) {
		c.rewrite = true
		c.changes = model.Delta{}
		return
	}
	c.changes.Merge(d)
}

// relabels reports whether d may give a MAC in the checkpoint file other labels, named ports or another namespace.
// Those of a remote workload are only in its FDBEntry.
func (c *File) relabels(d model.Delta, s *model.State) bool {
	for k, b := range d.FDB {
		if b == nil {
			continue
		}
		if old := s.FDB[k]; old != nil {
			if old.Profile != b.Profile || old.Endpoint.Namespace != b.Endpoint.Namespace {
				return true
			}
		} else if _, deleted := c.changes.FDB[k]; deleted || c.rewrite {
			return true // the file may still have the MAC's previous owner
		}
	}
	return false
}

// Sync starts writing the queued changes to the checkpoint file if a write is due. It returns when to call
// Sync again, or the zero time if nothing is pending. The write runs in another goroutine, which is safe
// because the objects in the desired state s are immutable.
func (c *File) Sync(now time.Time, s model.State) (next time.Time) {
	if c.writing != nil {
		select {
		case err := <-c.writing:
			c.finishWrite(err)
			if err != nil {
				c.next = now.Add(retryInterval)
			}
		default:
			if c.urgent {
				return now.Add(urgentPoll)
			}
			return now.Add(writeInterval)
		}
	}
	if !c.rewrite && c.changes.Len() == 0 {
		return time.Time{}
	}
	if now.Before(c.next) && (!c.urgent || c.failure != nil) {
		return c.next
	}
	c.next = now.Add(writeInterval)
	c.urgent = false
	write := c.write(s)
	c.writing = make(chan error, 1)
	go func(done chan<- error) { done <- write() }(c.writing)
	return c.next
}

// Flush writes all queued changes, waits for the result and closes the file. The agent calls it before it
// exits.
func (c *File) Flush(s model.State) error {
	if c.writing != nil {
		c.finishWrite(<-c.writing)
	}
	var err error
	if c.rewrite || c.changes.Len() > 0 {
		err = c.write(s)()
	}
	c.close()
	return err
}

// Findings reports a failure of the last write.
func (c *File) Findings() finding.List {
	if c.failure == nil {
		return nil
	}
	return finding.List{{
		Code: finding.CheckpointNotWritten, Object: finding.File(c.path), Severity: finding.Problem,
		Cause:  "if the agent restarts while the API server is down, it uses an older checkpoint or forwards nothing: " + c.failure.Error(),
		Remedy: "make --run-dir writable, and free space there",
	}}
}

// finishWrite records the result of writing the checkpoint file. After an error, the next write
// replaces the whole file.
func (c *File) finishWrite(err error) {
	c.writing = nil
	c.failure = err
	if err != nil {
		c.close()
		c.created = false
		c.rewrite = true
		c.changes = model.Delta{}
	}
}

func (c *File) close() {
	if c.file != nil {
		_ = c.file.Close()
	}
	c.file, c.encoder = nil, nil
}

// write returns a function that writes the queued changes, or the whole desired state, to the checkpoint
// file. Call that function exactly once.
func (c *File) write(s model.State) func() error {
	if c.rewrite || c.size() > c.maxSize {
		c.created = true
		c.rewrite = false
		c.changes = model.Delta{}
		c.appended = 0
		parts := partsOf(s)
		return func() error { return c.replace(parts) }
	}
	p := partOf(c.changes)
	c.changes = model.Delta{}
	return func() error { return c.encoder.Encode(p) }
}

// replace atomically replaces the checkpoint file, and keeps the new file open for appending.
func (c *File) replace(parts []*filePart) error {
	c.close()
	for _, left := range Incomplete(filepath.Dir(c.path)) {
		_ = os.Remove(left) // ignore the error: a leftover temporary file only wastes disk space
	}
	var encoder *gob.Encoder
	f, err := atomicfile.Create(c.path, atomicfile.Options{}, func(w io.Writer) error {
		// The checkpoint file needs no write buffer, because the gob encoder writes each value with a single
		// call.
		encoder = gob.NewEncoder(w)
		if err := encoder.Encode(fileHeader{Format: format, Node: c.node}); err != nil {
			return err
		}
		for _, p := range parts {
			if err := encoder.Encode(p); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.file, c.encoder = f, encoder
	c.maxSize = 2*c.size() + minAppendBytes
	return nil
}

// size returns the size of the open checkpoint file, or 0.
func (c *File) size() int64 {
	info, err := c.file.Stat()
	if err != nil {
		return 0
	}
	return info.Size()
}

// partsOf splits the desired state into filePart values for the checkpoint file. It copies only pointers to
// the bindings. Any goroutine may use the result.
func partsOf(s model.State) []*filePart {
	objects := s
	objects.FDB = nil
	objects.Neighbors = nil
	parts := []*filePart{partOf(model.Diff(model.State{}, objects))}
	for some := range slices.Chunk(listOf(s.FDB), maxPartBindings) {
		parts = append(parts, &filePart{FDB: some})
	}
	for some := range slices.Chunk(listOf(s.Neighbors), maxPartBindings) {
		parts = append(parts, &filePart{Neighbors: some})
	}
	return parts
}

func partOf(d model.Delta) *filePart {
	return &filePart{
		listOf(d.Networks), listOf(d.Endpoints), listOf(d.Nodes), listOf(d.FDB), listOf(d.Neighbors),
		listOf(d.Policies), listOf(d.Namespaces), listOf(d.Felix),
	}
}

func (p *filePart) delta() model.Delta {
	return model.Delta{
		Networks: mapOf(p.Networks), Endpoints: mapOf(p.Endpoints), Nodes: mapOf(p.Nodes),
		FDB: mapOf(p.FDB), Neighbors: mapOf(p.Neighbors), Policies: mapOf(p.Policies), Namespaces: mapOf(p.Namespaces),
		Felix: mapOf(p.Felix),
	}
}

func listOf[K comparable, V any](m map[K]*V) []change[K, V] {
	list := make([]change[K, V], 0, len(m))
	for k, v := range m {
		list = append(list, change[K, V]{k, v})
	}
	return list
}

func mapOf[K comparable, V any](list []change[K, V]) map[K]*V {
	m := make(map[K]*V, len(list))
	for _, c := range list {
		m[c.Key] = c.Value
	}
	return m
}
