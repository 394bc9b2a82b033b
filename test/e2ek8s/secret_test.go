// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
)

const (
	secretsPath = "/api/v1/namespaces/picot-system/secrets"
	secretPath  = secretsPath + "/picot-udp"
)

// wantRotation waits until the Secret has a value and shows a progress, and returns the value.
func (c *cluster) wantRotation(progress string) string {
	c.t.Helper()
	var o corev1.Secret
	c.eventually(2*time.Minute, fmt.Sprintf("the rotation to show %q", progress), func() error {
		o = corev1.Secret{}
		c.read(secretPath, &o)
		if got := o.Annotations[v1alpha1.RotationAnnotation]; got != progress || len(o.Data) == 0 {
			return fmt.Errorf("it shows %q, with %d keys", got, len(o.Data))
		}
		return nil
	})
	return string(o.Data["secret"])
}

// wantHidden fails the test if a secret occurs in the agents' logs or status, or in an object that tenants
// may read.
func (c *cluster) wantHidden(secrets ...string) {
	c.t.Helper()
	texts := map[string]string{}
	for _, n := range c.Nodes() {
		s, err := n.Status(testnet.Within(c.t, time.Minute))
		testnet.Must(c.t, err)
		text, err := json.Marshal(s)
		testnet.Must(c.t, err)
		texts["the status of "+n.Name], texts["the log of "+n.Name] = string(text), n.Log()+n.Controller.Log()
	}
	for _, path := range []string{"/api/v1/events", "/apis/coordination.k8s.io/v1/leases", "/apis/" + v1alpha1.APIVersion + "/srv6nodes"} {
		_, texts[path] = c.request(c.server.Config(), http.MethodGet, path, "")
	}
	for _, secret := range secrets {
		number, err := strconv.ParseUint(secret, 16, 64)
		testnet.Must(c.t, err)
		for where, text := range texts {
			for _, form := range []string{fmt.Sprintf("%x", number), fmt.Sprint(number), base64.RawStdEncoding.EncodeToString([]byte(secret))} {
				if strings.Contains(text, form) {
					c.t.Errorf("%s contains the secret as %s", where, form)
				}
			}
		}
	}
}

// The active replica's node loses the API server, so the other replica begins the rotation and has to wait.
// No ping is lost. Later an agent restarts while the API server is down, and has the new secret.
func TestSecretIsRotatedWithoutLoss(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, lab.Options{Transport: model.UDP, Families: lab.IPv4}, apitest.Options{}, "--log-level=debug", "--election-lease=3s")
	pods := c.fourReadyPods()
	c.reaches(pods[0], pods[2])
	old := c.wantRotation("")
	floods := c.floods(pods[0], pods[2])

	active := c.activeReplica()
	way := c.way[1+slices.Index(c.Nodes(), active)]
	way.Cut()
	c.server.Patch(t, secretPath, `{"metadata":{"annotations":{"picot.dev/rotation":"start"}}}`)
	if c.wantRotation("step 1 of 3: waiting for "+active.Name) != old {
		t.Error("the nodes send the new secret before all of them accept it")
	}
	way.Restore()
	current := c.wantRotation("done")
	if current == old {
		t.Error("the secret has not changed")
	}
	for _, f := range floods {
		f.end(t)
	}

	c.way.Cut()
	testnet.Must(t, c.n1.Kill())
	testnet.Must(t, c.n1.Start(testnet.Within(t, time.Minute)))
	c.reaches(pods[0], pods[2])
	c.way.Restore()

	c.server.Delete(t, secretPath)
	c.wantProblemWith(c.n2, "Secret picot-system/picot-udp: it does not exist")
	c.reaches(pods[0], pods[2])
	c.wantHidden(old, current)
}

// The agents may read no other Secret. Without the permission for their own, native SRv6 still works.
func TestForbiddenSecretBlocksNothing(t *testing.T) {
	t.Parallel()
	c := newClusterOn(t, lab.Options{Transport: model.UDP}, apitest.Options{}, "--transport=native")
	agent := c.server.AgentConfig(t, c.n1.Name)
	for _, r := range [][2]string{{http.MethodGet, secretsPath}, {http.MethodPost, secretsPath}, {http.MethodPut, secretsPath + "/other"}} {
		if code, text := c.request(agent, r[0], r[1], "{}"); code != http.StatusForbidden {
			t.Errorf("%s %s: status %d: %s", r[0], r[1], code, text)
		}
	}
	c.server.JSONPatch(t, "/apis/rbac.authorization.k8s.io/v1/namespaces/picot-system/roles/picot-agent",
		`[{"op":"test","path":"/rules/1/resources/0","value":"secrets"},{"op":"remove","path":"/rules/1"}]`)
	pods := c.fourReadyPods()
	c.reaches(pods[0], pods[2])
	c.wantProblemWith(c.n1, "Secret picot-system/picot-udp: the agent may not read it")
}
