// SPDX-License-Identifier: Apache-2.0

package ovnkube

import (
	"os"
	"path/filepath"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestFindingEndsWhenAFileIsReadableAgain(t *testing.T) {
	r := dirReader{dir: t.TempDir()}
	target := filepath.Join(t.TempDir(), "target")
	testkit.Must(t, os.Symlink(target, filepath.Join(r.dir, "nodes.yaml")))
	for step, readable := range []bool{true, false, true} {
		testkit.Must(t, os.RemoveAll(target))
		if readable {
			testkit.Must(t, os.WriteFile(target, []byte("{apiVersion: v1, kind: List, items: []}"), 0o600))
		}
		if found := r.read().Findings; (len(found) == 0) != readable {
			t.Errorf("step %d: got the findings %v", step, found)
		}
	}
}
