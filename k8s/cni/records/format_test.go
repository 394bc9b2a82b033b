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
	"picot.dev/picot/k8s/api/v1alpha1"
	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestSavedRecord(t *testing.T) {
	r := savedtest.Filled[Record]()
	r.Endpoint.TypeMeta = metav1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNetworkEndpoint}
	r.Endpoint.ObjectMeta = metav1.ObjectMeta{
		Namespace: "shop", Name: "db.net1", UID: "endpoint-uid", Labels: map[string]string{cniapi.Label: r.ID},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: "db", UID: "uid"}},
	}
	r.Endpoint.Status.Conditions[0].Type = "Ready"
	testkit.Must(t, r.Routes.NetworkRoutes.UnmarshalText([]byte(someRoutes)))
	dir := t.TempDir()
	all := New(Dir(dir), nil, slog.Default())
	all.write(&r)
	written, err := os.ReadFile(all.file(&r))
	testkit.Must(t, err)
	savedtest.Check(t, "attachment.json", written, func(data []byte) (any, error) {
		var got Record
		err := json.Unmarshal(data, &got)
		meaning := map[string]any{"record": got, "file": strings.TrimPrefix(all.file(&got), dir)}
		if got.Routes != nil {
			meaning["networkRoutes"] = got.Routes.NetworkRoutes.routes()
		}
		return meaning, err
	})
}
