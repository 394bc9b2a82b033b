// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	cniapi "picot.dev/picot/k8s/cni/api"
)

func TestAgentWithoutACNIServerAnswersEveryRequestWithTheRemedy(t *testing.T) {
	for remedy, a := range map[string]*Agent{"--kubeconfig": {}, "--cni=false": {kube: &kube{}}} {
		mux := http.NewServeMux()
		a.handleCNI(mux)
		for _, path := range []string{
			cniapi.PathStatus, cniapi.PathAsks, cniapi.PathPlan, cniapi.PathAttach, cniapi.PathPlanDHCP,
			cniapi.PathAttachDHCP, cniapi.PathDetach, cniapi.PathGC, cniapi.PathFailed,
		} {
			answer := httptest.NewRecorder()
			mux.ServeHTTP(answer, httptest.NewRequest(http.MethodPost, path, strings.NewReader("{}")))
			if answer.Code == http.StatusOK || !strings.Contains(answer.Body.String(), remedy) {
				t.Errorf("%s: got %d %s, want a refusal that names %s", path, answer.Code, answer.Body, remedy)
			}
		}
	}
}
