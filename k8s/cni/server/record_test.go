// SPDX-License-Identifier: Apache-2.0

package server

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"picot.dev/picot/internal/testkit"
)

func TestHalfWrittenRecordIsRemovedOnceNoOtherAgentWrites(t *testing.T) {
	inRig(t, func(r *rig) {
		file := filepath.Join(r.RecordDir, ".0123abcd-json-123")
		testkit.Must(r.T, os.WriteFile(file, nil, 0o600))
		r.Load() // the old agent of an upgrade may still be writing the file
		_, err := os.Stat(file)
		testkit.Must(r.T, err)
		go r.Run(r.T.Context())
		time.Sleep(time.Second)
		if _, err := os.Stat(file); err == nil {
			r.T.Error("the file remains")
		}
	})
}
