// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
)

// The API server accepts an object with settings that would have no effect, but returns a warning to the client.
func TestSettingsWithoutEffectCauseAWarning(t *testing.T) {
	t.Parallel()
	s := server(t)
	api, err := rest.HTTPClientFor(s.Config())
	testkit.Must(t, err)
	const services = "/api/v1/namespaces/default/services"
	service := func(annotation string) string {
		return `{"metadata": {"name": "db", "annotations": {"` + annotation + `": "red"}}, "spec": {"clusterIP": "None"}}`
	}
	natNetwork := tenantNetwork(t, newNetwork, withNAT)
	warns := func(path, object, want string) error {
		res, err := api.Post(s.Config().Host+path+"?dryRun=All", "application/json", strings.NewReader(object))
		testkit.Must(t, err)
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body)
		if got := res.Header.Get("Warning"); res.StatusCode != http.StatusCreated || !strings.Contains(got, want) || (want == "" && got != "") {
			return fmt.Errorf("%s: %s with the warning %q, want %q", body, res.Status, got, want)
		}
		return nil
	}
	for _, c := range []struct{ path, object, warning string }{
		{services, service("picot.dev/network"), "names.enabled=true"},
		{services, service("picot.dev/selector"), "names.enabled=true"},
		{services, service("example.com/network"), ""},
		{networksAPI, natNetwork, "nat.enabled=true"},
		{networksAPI, tenantNetwork(t, newNetwork, `{}`), ""},
	} {
		if err := warns(c.path, c.object, c.warning); err != nil {
			t.Error(err)
		}
	}
	s.Apply(t, apitest.Manifest(t, "options/names.yaml"))
	testkit.Eventually(t, "no warning with picot-names", func() error { return warns(services, service("picot.dev/network"), "") })
	s.Apply(t, natManifests(t))
	testkit.Eventually(t, "no warning with picot-nat", func() error { return warns(networksAPI, natNetwork, "") })
}
