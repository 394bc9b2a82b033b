// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
)

// withoutNetworks is an API server that lacks the CRD of Networks.
type withoutNetworks struct{ http.RoundTripper }

func (s withoutNetworks) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "/networks") {
		return &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody, Request: r}, nil
	}
	return s.RoundTripper.RoundTrip(r)
}

func TestClientReportsOnlyTheFaultsOfRunningWatches(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		link := apisim.New().Link()
		link.Set(apisim.Faults{BrokenWatches: "namespaces"})
		config := link.Config()
		config.Transport = withoutNetworks{config.Transport}
		c, err := New(config)
		testkit.Must(t, err)
		start := func(run func(context.Context)) (stop func()) {
			ctx, stop := context.WithCancel(t.Context())
			go run(ctx)
			return stop
		}
		want := func(step, prefix string) {
			t.Helper()
			time.Sleep(time.Minute)
			err := c.WatchError()
			if (err == nil) != (prefix == "") || (err != nil && !strings.HasPrefix(err.Error(), prefix)) {
				t.Fatalf("%s: got the error %v, want one that begins with %q", step, err, prefix)
			}
		}

		start(NewInformer(c.Networks(), InformerOptions[*v1alpha1.Network]{Optional: true}).Run)
		want("an optional CRD is missing", "")
		stopBroken := start(NewInformer(c.Core().Namespaces(), InformerOptions[*corev1.Namespace]{}).Run)
		want("a watch fails", "watch namespaces: ")
		stopMissing := start(NewInformer(c.Networks(), InformerOptions[*v1alpha1.Network]{}).Run)
		want("a required CRD is missing too", "watch networks: ")
		if err := c.WatchError(); !apierrors.IsNotFound(err) {
			t.Errorf("the error %v has lost its status", err)
		}
		stopMissing()
		stopBroken()
		want("both have ended", "")
	})
}
