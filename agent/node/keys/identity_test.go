// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"errors"
	"os"
	"testing"

	"picot.dev/picot/internal/boundedfile"
	"picot.dev/picot/internal/testkit"
)

func TestAKeyFileOverTheLimitIsRefused(t *testing.T) {
	path := Path(t.TempDir(), "n1")
	testkit.Must(t, os.WriteFile(path, make([]byte, boundedfile.MiB+1), 0o600))
	for _, read := range []func(string) (Identity, error){LoadIdentity, ReadIdentity} {
		if _, err := read(path); !errors.Is(err, boundedfile.ErrTooLarge) {
			t.Errorf("got %v, want ErrTooLarge", err)
		}
	}
}
