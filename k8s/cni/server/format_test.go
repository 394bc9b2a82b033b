// SPDX-License-Identifier: Apache-2.0

package server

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
	r := savedtest.Filled[record]()
	r.Endpoint.Namespace = "shop"
	r.Endpoint.Name = "db.net1"
	r.Endpoint.OwnerReferences = []metav1.OwnerReference{{Kind: "Pod", Name: "db", UID: "uid"}}
	r.Endpoint.Status.LearnedAddresses = nil // newRecord saves no status
	r.Endpoint.Status.Definitions = nil
	r.Lease.DNS.Searches = []string{"example.org"}
	dir := t.TempDir()
	all := records{dir: RecordDir(dir), log: slog.Default()}
	all.write(&r)
	written, err := os.ReadFile(all.file(&r))
	testkit.Must(t, err)
	savedtest.Check(t, "attachment.json", written, func(data []byte) (any, error) {
		var got record
		err := json.Unmarshal(data, &got)
		return map[string]any{"record": got, "file": strings.TrimPrefix(all.file(&got), dir)}, err
	})
}

func TestSavedHistory(t *testing.T) {
	written, err := json.Marshal(history{"uid": {{Name: "net1", MAC: "02:00:00:00:00:05"}}})
	testkit.Must(t, err)
	savedtest.Check(t, "history.json", written, func(data []byte) (any, error) {
		var got history
		err := json.Unmarshal(data, &got)
		return map[string]any{"history": got, "file": HistoryPath("/state", "node1")}, err
	})
}
