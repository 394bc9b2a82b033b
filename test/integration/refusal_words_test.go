// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
)

// The API server tells some refusals apart only in words, so this test makes it say each phrase that package client knows.
func TestRealServerSaysWhatPicotReadsInItsRefusals(t *testing.T) {
	t.Parallel()
	s := apitest.Start(t, apitest.Options{Bare: true, Quota: 4 << 20})
	config := s.Config()
	config.Impersonate.UserName = "unprivileged"
	unprivileged, err := client.New(config)
	testkit.Must(t, err)
	admin, err := client.New(s.Config()) // the transport of s.Client does not recognize a server that starts
	testkit.Must(t, err)

	err = createPodIn(unprivileged, "default")
	if !client.LacksRight(err) || !strings.Contains(client.RefusalRemedy(err), "which grant this right") {
		t.Errorf("%v is not recognized as a missing right", err)
	}
	wantAdmissionRecognized(t, s, admin)
	wantStartRecognized(t, s, admin, unprivileged)

	s.Delete(t, "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:public-info-viewer")
	s.Delete(t, "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/system:discovery")
	awaitText(t, "allow this user to get the path /readyz", func() error { return createPodIn(unprivileged, "default") })

	blob := strings.Repeat("x", 512<<10)
	awaitText(t, "NOSPACE", func() error {
		_, err := admin.Core().ConfigMaps("default").Create(ctx(), &corev1.ConfigMap{Name: unique("blob"), Data: map[string]string{"blob": blob}}, metav1.CreateOptions{})
		return withRemedy(err)
	})
}

func wantAdmissionRecognized(t *testing.T, s *apitest.Server, admin *client.Client) {
	webhook := httptest.NewTLSServer(http.HandlerFunc(denyAdmission))
	defer webhook.Close()
	ca := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: webhook.Certificate().Raw}))
	// Each refuser has the name of the only namespace that it concerns.
	const (
		api       = `apiVersion: admissionregistration.k8s.io/v1, metadata: {name: NAME}, `
		pods      = `[{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}], namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: NAME}}`
		webhookAt = `{` + api + `kind: ValidatingWebhookConfiguration, webhooks: [{name: NAME.example.com, admissionReviewVersions: [v1], sideEffects: None,
			clientConfig: {url: %q, caBundle: %q}, rules: ` + pods + `}]}`
		policy = `{` + api + `kind: ValidatingAdmissionPolicy, spec: {validations: [{expression: "false"}], matchConstraints: {resourceRules: ` + pods + "}}}\n---\n" +
			`{` + api + `kind: ValidatingAdmissionPolicyBinding, spec: {policyName: NAME, validationActions: [Deny]}}`
	)
	refusers := map[string]struct{ object, quotaStatus, remedy string }{
		"dead":      {object: fmt.Sprintf(webhookAt, webhook.URL+"/dead", ca), remedy: "repair the admission webhook dead.example.com,"},
		"denying":   {object: fmt.Sprintf(webhookAt, webhook.URL, ca), remedy: "rule of the admission webhook denying.example.com"},
		"foreign":   {object: policy, remedy: "from the ValidatingAdmissionPolicy foreign"},
		"picot-own": {object: policy, remedy: "in the version of its image"},
		"exceeded":  {quotaStatus: `{"hard": {"pods": "0"}, "used": {"pods": "0"}}`, remedy: "delete the ResourceQuota exceeded"},
		"unlimited": {quotaStatus: `{"hard": {"cpu": "1"}, "used": {"cpu": "0"}}`, remedy: "delete the ResourceQuota unlimited"},
		"uncounted": {quotaStatus: `{"hard": {"pods": "1"}}`, remedy: "delete the ResourceQuota uncounted"},
	}
	for name, x := range refusers {
		s.Apply(t, "{apiVersion: v1, kind: Namespace, metadata: {name: "+name+"}}")
		if x.object != "" {
			s.Apply(t, strings.ReplaceAll(x.object, "NAME", name))
			continue
		}
		_, err := admin.Core().ResourceQuotas(name).Create(ctx(), &corev1.ResourceQuota{Name: name}, metav1.CreateOptions{})
		testkit.Must(t, err)
		s.Patch(t, "/api/v1/namespaces/"+name+"/resourcequotas/"+name+"/status", `{"status": `+x.quotaStatus+`}`)
	}
	for name, x := range refusers {
		awaitText(t, x.remedy, func() error { return withRemedy(createPodIn(admin, name)) })
		if err := createPodIn(admin, name); client.LacksRight(err) || client.ViolatesPodSecurity(err.Error()) {
			t.Errorf("%v is taken for another refusal", err)
		}
	}
	s.Apply(t, "{apiVersion: v1, kind: Namespace, metadata: {name: secure, labels: {pod-security.kubernetes.io/enforce: restricted}}}")
	if err := createPodIn(admin, "secure"); !client.ViolatesPodSecurity(fmt.Sprint(err)) {
		t.Errorf("%v is not recognized as a refusal of Pod Security Admission", err)
	}
}

func denyAdmission(w http.ResponseWriter, r *http.Request) {
	var review admissionv1.AdmissionReview
	if json.NewDecoder(r.Body).Decode(&review) != nil || r.URL.Path == "/dead" {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(review)
}

// wantStartRecognized holds up a restart with an admission rule that the server cannot decode.
func wantStartRecognized(t *testing.T, s *apitest.Server, admin, unprivileged *client.Client) {
	store := func(text string) {
		s.LoadEncoded(t, "mutatingwebhookconfigurations", maps.All(map[string][]byte{"rule": []byte(text)}))
	}
	store("damaged")
	s.Kill(t)
	var restart sync.WaitGroup
	restart.Go(func() { s.Restart(t) })
	defer restart.Wait()
	defer store(`{"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration", "metadata": {"name": "rule"}}`)

	const starting = "the API server is starting"
	awaitText(t, starting, func() error { return createPodIn(admin, "default") })
	// By now the server has read its roles, so only the check informer-sync shows that it is starting.
	if text := fmt.Sprint(createPodIn(unprivileged, "default")); !strings.Contains(text, starting) || strings.Contains(text, "/readyz") {
		t.Errorf("a request without the right got %q, want %q", text, starting)
	}
}

// createPodIn asks whether the server would admit a pod.
func createPodIn(c *client.Client, namespace string) error {
	pod := &corev1.Pod{Name: "p", Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "none"}}}}
	_, err := c.Core().Pods(namespace).Create(ctx(), pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	return err
}

func withRemedy(err error) error {
	if err == nil {
		return errors.New("the request was accepted")
	}
	return fmt.Errorf("%w: %s", err, client.RefusalRemedy(err))
}

// awaitText repeats a request until its error has a text, because the server applies a new rule after a moment.
func awaitText(t *testing.T, text string, request func() error) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("an error with %q", text), func() error {
		if got := fmt.Sprint(request()); !strings.Contains(got, text) {
			return errors.New(got)
		}
		return nil
	})
}
