// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
)

// Decode is a function that converts the JSON of the object in a watch event into an object. It must not
// retain the JSON. In a bookmark event the JSON has little more than a resourceVersion.
type Decode func(t watch.EventType, object []byte) (runtime.Object, error)

// Stream opens a watch like [Client.Watch], but calls decode for each object. This lets the caller parse a
// large collection directly into a compact form.
func (c *Client) Stream(ctx context.Context, r Resource, opts metav1.ListOptions, decode Decode) (watch.Interface, error) {
	opts.Watch = true
	body, err := c.read(r, &opts).Stream(ctx)
	if err != nil {
		return nil, err
	}
	return watch.NewStreamWatcher(newEvents(body, decode), apierrors.NewClientErrorReporter(http.StatusInternalServerError, http.MethodGet, "ClientWatchDecoding")), nil
}

// events decodes the response of a watch request, which has one JSON event per line.
type events struct {
	body   io.Closer
	lines  *bufio.Reader
	long   []byte // long is the buffer for a line of the response that does not fit into the bufio.Reader.
	decode Decode
}

func newEvents(body io.ReadCloser, decode Decode) *events {
	return &events{body: body, lines: bufio.NewReaderSize(body, 64<<10), decode: decode}
}

// Close implements watch.Decoder.
func (e *events) Close() { _ = e.body.Close() }

// Decode implements watch.Decoder.
func (e *events) Decode() (watch.EventType, runtime.Object, error) {
	line, err := e.line()
	if err != nil {
		return "", nil, err
	}
	t, object, err := envelope(line)
	if err != nil {
		return "", nil, fmt.Errorf("event of a watch: %w", err)
	}
	switch t {
	case watch.Added, watch.Modified, watch.Deleted, watch.Bookmark:
		o, err := e.decode(t, object)
		return t, o, err
	case watch.Error:
		var s metav1.Status
		if err := json.Unmarshal(object, &s); err != nil {
			return "", nil, fmt.Errorf("error of a watch: %w", err)
		}
		return t, &s, nil
	}
	return "", nil, fmt.Errorf("event of a watch: unknown type %q", t)
}

// line returns the next non-empty line of the response. The result is valid until the next call.
func (e *events) line() ([]byte, error) {
	for {
		part, err := e.lines.ReadSlice('\n')
		line := part
		e.long = e.long[:0]
		for errors.Is(err, bufio.ErrBufferFull) {
			e.long = append(e.long, part...)
			part, err = e.lines.ReadSlice('\n')
			line = nil
		}
		if line == nil {
			e.long = append(e.long, part...)
			line = e.long
		}
		line = bytes.TrimSpace(line)
		switch {
		case err != nil && errors.Is(err, io.EOF) && len(line) > 0:
			return nil, io.ErrUnexpectedEOF
		case err != nil:
			return nil, err
		case len(line) > 0:
			return line, nil
		}
	}
}

// envelope splits a watch event into its type and its object's JSON. It has a fast path for the exact form
// that API servers write, {"type":T,"object":O}, and uses encoding/json for any other form.
func envelope(line []byte) (t watch.EventType, object []byte, err error) {
	if rest, ok := bytes.CutPrefix(line, []byte(`{"type":"`)); ok {
		name, rest, ok := bytes.Cut(rest, []byte(`","object":{`))
		if ok && bytes.HasSuffix(rest, []byte("}}")) {
			object = line[len(line)-len(rest)-1 : len(line)-1]
			t = watch.EventType(name)
			switch t {
			case watch.Added, watch.Modified, watch.Deleted, watch.Bookmark, watch.Error:
				return t, object, nil
			}
		}
	}
	var e struct {
		Type   watch.EventType `json:"type"`
		Object json.RawMessage `json:"object"`
	}
	err = json.Unmarshal(line, &e)
	return e.Type, e.Object, err
}
