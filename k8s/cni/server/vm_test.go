// SPDX-License-Identifier: Apache-2.0

package server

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

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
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
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", UID: "pod"}}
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
		c := &checker{Server: &Server{o: Options{Client: connection}}}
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

func TestATenantCannotMakeAStoredVMLarge(t *testing.T) {
	long := strings.Repeat("a", 1<<16)
	vm := parseVM(t, fmt.Sprintf(`spec: {networks: [{name: a}, {name: b}], domain: {devices: {interfaces:
  [{name: a, dhcpOptions: {bootFileName: %s}}, {name: b, dhcpOptions: {ntpServers: [%[1]s]}}]}}}`, long))
	vm.Labels = map[string]string{}
	for i := range model.MaxProfileItems + 1 {
		vm.Labels[fmt.Sprint("key", i)] = ""
	}
	vm.TemplateLabels = map[string]string{"app": "db"}
	request.TrimVM(vm)
	for _, x := range vm.Interfaces {
		if x.DHCPOptions != nil || x.DHCPProblem == nil || len(x.DHCPProblem.Reason) > maxText {
			t.Errorf("interface %s keeps its options, or lacks a short problem", x.Name)
		}
	}
	if len(vm.Labels) != 0 || len(vm.TemplateLabels) != 1 {
		t.Errorf("got %d labels and the template's labels %v, want only the latter", len(vm.Labels), vm.TemplateLabels)
	}
}

func TestPodCannotPoseAsTheLauncherOfAnotherInstance(t *testing.T) {
	inRig(t, func(r *rig) {
		const own = "instance-shop-web"
		for _, c := range []struct {
			namespace, owner, label string
			want                    bool
		}{
			{"shop", own, own, true},
			{"bank", own, own, false},
			{"shop", own, "earlier", false},
			{"shop", "earlier", "earlier", false},
		} {
			pod := r.vmPod("shop", "web")
			pod.Namespace = c.namespace
			pod.OwnerReferences[0].UID = types.UID(c.owner)
			pod.Labels[request.CreatedByLabel] = c.label
			vm, err := r.readVM(r.t.Context(), &pod.ObjectMeta)
			if err != nil || (vm != nil) != c.want {
				r.t.Errorf("%+v: got the VM %v and the error %v", c, vm, err)
			}
		}
	})
}

func TestInstanceBelongsOnlyToTheVirtualMachineOfItsName(t *testing.T) {
	inRig(t, func(r *rig) {
		r.owners.Store("shop/virtualmachines/web", metav1.ObjectMeta{Name: "web", UID: "vm"})
		machine := metav1.OwnerReference{APIVersion: "kubevirt.io/v1", Kind: request.KindVirtualMachine, Name: "web", UID: "vm", Controller: new(true)}
		for name, want := range map[string]string{"web": request.KindVirtualMachine, "db": request.KindInstance} {
			pod := r.vmPod("shop", name)
			instance := metav1.ObjectMeta{Name: name, UID: pod.OwnerReferences[0].UID, OwnerReferences: []metav1.OwnerReference{machine}}
			r.owners.Store("shop/virtualmachineinstances/"+name, instance)
			vm, err := r.readVM(r.t.Context(), &pod.ObjectMeta)
			testkit.Must(r.t, err)
			if vm.Owner.Kind != want {
				r.t.Errorf("the addresses of %s belong to a %s, want a %s", name, vm.Owner.Kind, want)
			}
		}
	})
}

func TestMACFollowsOneInterfaceOfOneVM(t *testing.T) {
	inRig(t, func(r *rig) {
		macAt := func(namespace, network, ifname string) string {
			call := r.request(r.vmPod(namespace, "web"), network, ifname)
			testkit.Must(r.t, r.add(call))
			r.del(call)
			return call.Attachments[0].MAC
		}
		first := macAt("shop", "red", firstNIC)
		second := macAt("shop", "red", secondNIC)
		if second == first {
			r.t.Error("two interfaces share a MAC")
		}
		if macAt("bank", "blue", firstNIC) == first {
			r.t.Error("a VM got the MAC of its namesake in another namespace")
		}
		if macAt("shop", "blue", secondNIC) != second || macAt("shop", "red", firstNIC) != first {
			r.t.Error("an interface lost its MAC")
		}
	})
}

func TestVMBringsNoChosenMACIntoANetworkThatForbidsIt(t *testing.T) {
	inRig(t, func(r *rig) {
		r.editRed(`{"grants": [{"namespaces": ["shop"], "chooseMAC": false}]}`)
		for name, mac := range map[string]string{"default": "", "chosen": "02:00:00:00:00:01"} {
			call := r.request(r.vmPod("shop", name), "blue", firstNIC)
			call.MAC = mac
			testkit.Must(r.t, r.add(call))
			r.del(call)
		}
		r.run(r.vmPod("shop", "default"))
		r.refuses(r.request(r.vmPod("shop", "chosen"), "red", firstNIC), "does not let this VM")
	})
}
