// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/manifests"
)

func TestARefusedManifestIsPreviewedWithTheStoredContent(t *testing.T) {
	c := &Config{Manifests: t.TempDir()}
	path := filepath.Join(c.Manifests, "red.yaml")
	testkit.Must(t, os.WriteFile(path, []byte("{apiVersion: picot.dev/v1alpha1, kind: Network, metadata: {name: red}, spec: {id: 1}}"), 0o600))
	good, _ := manifests.Load(c.Manifests)
	testkit.Must(t, os.WriteFile(path, []byte("kind: ["), 0o600))
	for want, stored := range map[string]*manifests.Accepted{"stays in effect": good.Accepted, "does not start to forward": nil} {
		c.stored = func() (*manifests.Accepted, error) { return stored, nil }
		d := readManifests(c)
		if !strings.Contains(fmt.Sprint(d.findings), want) || d.incomplete != (stored == nil) || (len(d.Networks) == 0) != d.incomplete {
			t.Errorf("got %+v, want a finding with %q", d, want)
		}
	}
}
