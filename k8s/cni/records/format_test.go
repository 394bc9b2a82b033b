// SPDX-License-Identifier: Apache-2.0

package records

import (
	"encoding/json"
	"log/slog"
	"os"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/savedtest"
	"picot.dev/picot/internal/testkit"
)

func TestSavedRecord(t *testing.T) {
	r := savedtest.Filled[Record]()
	r.Endpoint.Namespace = "shop"
	r.Endpoint.Name = "db.net1"
	r.Endpoint.OwnerReferences = []metav1.OwnerReference{{Kind: "Pod", Name: "db", UID: "uid"}}
	r.Endpoint.Status.LearnedAddresses = nil // NewRecord saves no status
	r.Endpoint.Status.Definitions = nil
	r.Lease.DNS.Searches = []string{"example.org"}
	dir := t.TempDir()
	all := New(Dir(dir), nil, slog.Default())
	all.write(&r)
	written, err := os.ReadFile(all.file(&r))
	testkit.Must(t, err)
	savedtest.Check(t, "attachment.json", written, func(data []byte) (any, error) {
		var got Record
		err := json.Unmarshal(data, &got)
		return map[string]any{"record": got, "file": strings.TrimPrefix(all.file(&got), dir)}, err
	})
}
