// SPDX-License-Identifier: Apache-2.0

package boundedfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestOnlyAFileBeyondTheLimitIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	testkit.Must(t, os.WriteFile(path, []byte("four"), 0o600))
	if text, err := Read(path, 4); string(text) != "four" || err != nil {
		t.Errorf("at the limit: got %q, %v", text, err)
	}
	if _, err := Read(path, 3); !errors.Is(err, ErrTooLarge) {
		t.Errorf("beyond the limit: got %v", err)
	}
}
