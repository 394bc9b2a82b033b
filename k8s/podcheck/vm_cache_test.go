// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/request"
)

func TestUneditedVMCostsOneCachedReadInAMinute(t *testing.T) {
	var requests atomic.Int32
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		cheap := r.FormValue("resourceVersion") == "0" && strings.Contains(r.Header.Get("Accept"), "as=PartialObjectMetadata;")
		if !cheap || !strings.HasSuffix(r.URL.Path, "/default/virtualmachines/vm") {
			t.Errorf("got %s with %v, want a read of the VM's cached metadata", r.URL, r.Header)
		}
		fmt.Fprint(w, `{"metadata": {"resourceVersion": "7"}}`)
	}))
	defer api.Close()
	connection, err := client.New(&rest.Config{Host: api.URL})
	if err != nil {
		t.Fatal(err)
	}
	pod := &corev1.Pod{Namespace: "default", UID: "pod"}
	for name, want := range map[string]struct {
		age      time.Duration
		version  string
		requests int32
		expired  bool
	}{
		"just read": {0, "6", 0, false},
		"unedited":  {vmPoll, "7", 1, false},
		"edited":    {vmPoll, "6", 1, true},
	} {
		vm := &request.VM{Owner: metav1.OwnerReference{Kind: request.KindVirtualMachine, Name: "vm"}, Instance: &multus.VM{}, Machine: &multus.VM{}}
		vm.Machine.ResourceVersion = want.version
		read := time.Now().Add(-want.age)
		c := &checker{Checker: &Checker{o: Options{Client: connection}}}
		c.vms = map[types.UID]cachedVM{pod.UID: {vm: vm, checked: read, expires: read.Add(vmTTL)}}
		for range 3 {
			c.pollVM(t.Context(), pod)
		}
		expired := !time.Now().Before(c.vms[pod.UID].expires)
		if n := requests.Swap(0); n != want.requests || expired != want.expired {
			t.Errorf("%s: got %d requests and expired=%t, want %+v", name, n, expired, want)
		}
	}
}
