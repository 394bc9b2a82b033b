// SPDX-License-Identifier: Apache-2.0

package ovsdb

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/boundedfile"
	"picot.dev/picot/internal/testkit"
)

func TestAPEMFileOverTheLimitIsRefused(t *testing.T) {
	large := filepath.Join(t.TempDir(), "large.pem")
	testkit.Must(t, os.WriteFile(large, nil, 0o600))
	testkit.Must(t, os.Truncate(large, maxPEM+1))
	_, ca := Files{CA: large}.tlsConfig()
	_, certificate := Files{Certificate: large, Key: os.DevNull}.keyPair()
	_, key := Files{Certificate: os.DevNull, Key: large}.keyPair()
	for name, err := range map[string]error{"CA": ca, "certificate": certificate, "key": key} {
		if !errors.Is(err, boundedfile.ErrTooLarge) {
			t.Errorf("%s: got %v, want ErrTooLarge", name, err)
		}
	}
}
