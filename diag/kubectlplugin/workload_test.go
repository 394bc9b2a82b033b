// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

// endpointCounter counts the endpoints in the API server's answers, which it recognizes by the end of their names.
type endpointCounter struct {
	next  http.RoundTripper
	count int
}

func (c *endpointCounter) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := c.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	c.count += bytes.Count(body, []byte(`.net1"`))
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, err
}

func TestFindingAPodReadsOnlyTheEndpointsOfItsNode(t *testing.T) {
	const nodes, podsOfNode = 20, 3
	apisim.Test(t, func(t *testing.T) {
		server := apisim.New()
		var pods []corev1.Pod
		for i := range nodes * podsOfNode {
			pod := runningPod(fmt.Sprint("web-", i), fmt.Sprint("node", i%nodes))
			pods = append(pods, pod)
			server.Put(&v1alpha1.NetworkEndpoint{
				Namespace: pod.Namespace, Name: pod.Name + ".net1",
				OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name}},
				Spec:            v1alpha1.NetworkEndpointSpec{Network: "red", NodeName: pod.Spec.NodeName},
			})
		}
		config := server.Link().Config()
		read := &endpointCounter{next: config.Transport}
		config.Transport = read
		api, err := client.New(config)
		testkit.Must(t, err)
		c := &cluster{api: api, core: api.Core()}

		one := &workload{namespace: "default", pods: pods[:1]}
		testkit.Must(t, c.findEndpoints(t.Context(), one))
		if len(one.endpoints) != 1 || read.count != podsOfNode {
			t.Errorf("found %d endpoints among %d, want 1 among %d", len(one.endpoints), read.count, podsOfNode)
		}
		spread := &workload{namespace: "default", pods: pods[:2]}
		testkit.Must(t, c.findEndpoints(t.Context(), spread))
		if len(spread.endpoints) != 2 {
			t.Errorf("found %d endpoints of two pods on two nodes", len(spread.endpoints))
		}
	})
}
