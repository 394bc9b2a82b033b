// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
)

const (
	// MaxSize is the maximum size of a configuration in bytes. The plugin's input may include a pod's 256 KiB of
	// annotations, which JSON's escapes can make six times as long.
	MaxSize = 4 << 20
	// MaxDepth is the maximum nesting of objects and lists in a configuration.
	MaxDepth = 100
)

// ErrTooLarge is the error for a configuration of more than [MaxSize] bytes.
var ErrTooLarge = errors.New("it is larger than the limit of 4 MiB")

// Read returns a configuration, or [ErrTooLarge]. It does not look at the content.
func Read(r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxSize+1))
	if len(text) > MaxSize {
		return nil, ErrTooLarge
	}
	return text, err
}

// ReadFile returns the configuration in a file, if it passes [Check].
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := Read(f)
	if err != nil {
		return nil, err
	}
	if err := Check(text); err != nil {
		return nil, fmt.Errorf("decode it: %w", err)
	}
	return text, nil
}

// Check returns an error unless text is JSON within the limits.
func Check(text []byte) error {
	if len(text) > MaxSize {
		return ErrTooLarge
	}
	if err := json.Unmarshal(text, new(json.RawMessage)); err != nil {
		return explainSyntax(text, err)
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	for depth := 0; depth <= MaxDepth; {
		switch token, _ := d.Token(); token { // the JSON is valid, so the only error is its end
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if depth == 0 {
			return nil
		}
	}
	return fmt.Errorf("line %d is nested deeper than the limit of %d levels", lineAt(text, d.InputOffset()), MaxDepth)
}

// explainSyntax adds the place to an error, or names the encoding that has caused it.
func explainSyntax(text []byte, err error) error {
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	switch {
	case bytes.IndexByte(text[:min(len(text), 4)], 0) >= 0:
		return errors.New("it is UTF-16 or UTF-32, but CNI requires UTF-8")
	case bytes.HasPrefix(text, []byte("\ufeff")):
		return errors.New("it begins with a byte order mark (BOM), but CNI requires UTF-8 without one")
	case ok:
		return fmt.Errorf("line %d is not valid JSON: %w", lineAt(text, syntax.Offset), err)
	}
	return err
}

// lineAt returns the line of the last byte before an offset.
func lineAt(text []byte, offset int64) int {
	return 1 + bytes.Count(text[:max(offset-1, 0)], []byte("\n"))
}
