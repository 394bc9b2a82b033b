// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/netns"
	"picot.dev/picot/internal/testkit"
)

// steps maps the name of a pod to the step of CNI ADD at which the test blocks that pod. The first and last steps are
// just before and after the plugin runs. The other steps are writes to the API server.
var steps = map[string]string{
	"step1": "before",
	"step2": "CREATE neighbors", // reserves an address
	"step3": "CREATE networkendpoints",
	"step4": "CREATE fdbentries",
	"step5": "CREATE neighbors", // claims a free address
	"step6": "UPDATE networkendpoints status",
	"step7": "UPDATE neighbors", // claims a reserved address
	"step8": "after",
}

// reserving lists the pods whose step exists only if the agent reserves their addresses. An agent does that when its
// cache turns out to be outdated, so the holder answers the first creation of their endpoints with "already exists".
var reserving = []string{"step2", "step7"}

var stepPod = regexp.MustCompile(`step\d`)

// The test blocks one pod at each step of CNI ADD, and kills a program meanwhile. Afterwards all pods start without
// help, and nothing is left over.
func TestProgramsKilledAtEachStepOfAdd(t *testing.T) {
	c := start(t)
	c.install(t)
	c.scale(t, 0, 0)
	h := c.holdAtSteps(t)
	for _, program := range []string{"agent", "kubelet", "containerd", "apiserver"} {
		release := h.arm()
		defer release()
		c.run(t, `for n in {1..8}; do sed "s/NAME/step$n/; s/NODE/node$((n % 2 + 1))/" test/e2ecluster/testdata/step.yaml; done | kubectl create -f -`)
		testkit.Eventually(t, "a pod waits at each step", h.allWait)
		c.kill(t, program)
		release()
		c.awaitAPI(t)
		c.run(t, "kubectl -n peers wait --for=condition=Ready pods --all --timeout=5m")
		c.checkPorts(t, len(steps))
		c.checkPeers(t, len(steps))
		c.run(t, "kubectl -n peers delete pods --all")
		c.checkPorts(t, 0)
		c.checkBindings(t, nil)
	}
}

// holder is an HTTP server that blocks the requests for the pods in steps. The requests come from an admission webhook,
// and from a script that wraps the CNI plugin.
type holder struct {
	mu      sync.Mutex
	armed   context.Context
	waiting map[string]int  // the number of blocked requests for each pod name
	refused map[string]bool // the pods in reserving that have got their refusal since the last call of arm
}

func (h *holder) arm() (release func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.armed, release = context.WithCancel(context.Background())
	h.refused = map[string]bool{}
	return release
}

// refusesOnce reports whether a pod is in reserving, and has not got its refusal yet.
func (h *holder) refusesOnce(pod string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	first := !h.refused[pod]
	h.refused[pod] = true
	return first && slices.Contains(reserving, pod)
}

func (h *holder) count(pod string, n int) context.Context {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.waiting[pod] += n
	return h.armed
}

func (h *holder) allWait() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for pod, step := range steps {
		if h.waiting[pod] == 0 {
			return fmt.Errorf("no pod waits at the step %q: %v", step, h.waiting)
		}
	}
	return nil
}

func (h *holder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	pod, step := string(stepPod.Find(body)), r.URL.Path[1:]
	var review admissionv1.AdmissionReview
	if json.Unmarshal(body, &review) == nil {
		q := review.Request
		step = strings.TrimSpace(fmt.Sprintln(q.Operation, q.Resource.Resource, q.SubResource))
		review.Request = nil
		review.Response = &admissionv1.AdmissionResponse{UID: q.UID, Allowed: true}
		if step == "CREATE networkendpoints" && h.refusesOnce(pod) {
			review.Response.Allowed = false
			review.Response.Result = &metav1.Status{Code: http.StatusConflict, Reason: metav1.StatusReasonAlreadyExists}
		}
	}
	if steps[pod] == step {
		select {
		case <-h.count(pod, 1).Done():
		case <-r.Context().Done():
		}
		h.count(pod, -1)
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(review)
}

// holdAtSteps runs a holder (the server that blocks requests) on the control machine until the test ends.
func (c *cluster) holdAtSteps(t *testing.T) *holder {
	h := &holder{waiting: map[string]int{}}
	h.arm()()
	listen := func(address string) *httptest.Server {
		s := &httptest.Server{Config: &http.Server{Handler: h}}
		testkit.Must(t, netns.DoAt(c.namespaceOf(t, "control"), func() (err error) {
			s.Listener, err = net.Listen("tcp", address)
			return err
		}))
		t.Cleanup(s.Close)
		return s
	}
	listen("172.30.0.1:8099").Start()
	webhook := listen("127.0.0.1:0")
	webhook.StartTLS()
	ca := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: webhook.Certificate().Raw}))
	c.run(t, fmt.Sprintf("sed 's|URL|%s|; s|BUNDLE|%s|' test/e2ecluster/testdata/webhook.yaml | kubectl apply -f -", webhook.URL, ca))
	t.Cleanup(func() {
		c.try("kubectl delete validatingwebhookconfiguration steps; kubectl -n peers delete pods --all")
	})
	// Mount the wrapper script over the plugin, because the installer would restore a replaced file. The container
	// runtime sees the node's mount, but the installer does not.
	for _, node := range nodes {
		c.run(t, "test/lab/cluster/cluster exec "+node+` sh -ec 'cd /opt/cni/bin; ln picot picot.real; cat >picot.held; chmod +x picot.held
			mount --bind picot.held picot' <test/e2ecluster/testdata/plugin.sh`)
		t.Cleanup(func() { c.on(t, node, "cd /opt/cni/bin && umount --lazy picot && rm picot.real picot.held") })
	}
	return h
}
