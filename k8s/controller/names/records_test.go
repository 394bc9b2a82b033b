// SPDX-License-Identifier: Apache-2.0

package names

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
)

func headless() *corev1.Service {
	return &corev1.Service{
		Namespace: "shop", Name: "db", UID: "one", Annotations: map[string]string{wellknown.ServiceNetworkAnnotation: "red", wellknown.ServiceSelectorAnnotation: "app=db"},
		Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone, IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol, corev1.IPv6Protocol}},
	}
}

func TestOnlyAHeadlessServiceWithoutSelectorGetsRecords(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*corev1.Service)
		finding string
		served  bool
	}{
		"a valid Service": {func(*corev1.Service) {}, "", true},
		"an ordinary Service": {func(s *corev1.Service) {
			s.Annotations = map[string]string{"a": "b"}
			s.Spec.ClusterIP = "10.96.0.9"
		}, "", false},
		"a deleted Service": {func(s *corev1.Service) { s.DeletionTimestamp = new(metav1.Now()) }, "", false},
		"spec.selector":     {func(s *corev1.Service) { s.Spec.Selector = map[string]string{"app": "db"} }, "instead of spec.selector", false},
		"a cluster IP":      {func(s *corev1.Service) { s.Spec.ClusterIP = "10.96.0.9" }, "clusterIP: None", false},
		"ExternalName":      {func(s *corev1.Service) { s.Spec.ClusterIP = "" }, "clusterIP: None", false},
		"no network":        {func(s *corev1.Service) { delete(s.Annotations, wellknown.ServiceNetworkAnnotation) }, "names no Network", false},
		"no selector":       {func(s *corev1.Service) { delete(s.Annotations, wellknown.ServiceSelectorAnnotation) }, "selects no pods", false},
		"a blank selector":  {func(s *corev1.Service) { s.Annotations[wellknown.ServiceSelectorAnnotation] = " " }, "selects no pods", false},
		"a huge selector": {func(s *corev1.Service) {
			s.Annotations[wellknown.ServiceSelectorAnnotation] = strings.Repeat("!a,", 50000) + "b"
		}, "longer than", false},
		"YAML": {func(s *corev1.Service) { s.Annotations[wellknown.ServiceSelectorAnnotation] = "app: db" }, "such as app=db", false},
	} {
		object := headless()
		c.change(object)
		s, found := parseService(trimService(trimService(object)))
		if text := strings.Join(found.Strings(), ""); (s != nil) != c.served || !strings.Contains(text, c.finding) || (text == "") != (c.finding == "") {
			t.Errorf("%s: served %t with the finding %q, want %t and %q", name, s != nil, text, c.served, c.finding)
		}
	}
}

// workload is a ready pod of the Service, together with the pod's NetworkEndpoint.
type workload struct {
	s *corev1.Service
	p *corev1.Pod
	e *v1alpha1.NetworkEndpoint
}

func newWorkload(s *corev1.Service, name string) workload {
	w := workload{s, &corev1.Pod{}, &v1alpha1.NetworkEndpoint{}}
	w.p.Name = name
	w.p.Labels = map[string]string{"app": "db"}
	w.p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	w.e.Spec = v1alpha1.NetworkEndpointSpec{Network: "red", Addresses: []v1alpha1.IPAddress{"10.0.0.5"}, Hostname: "guest"}
	w.e.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue}}
	return w
}

func unready(w workload)     { w.p.Status.Conditions[0].Status = corev1.ConditionFalse }
func terminating(w workload) { w.p.DeletionTimestamp = new(metav1.Now()) }
func publishAll(w workload)  { w.s.Spec.PublishNotReadyAddresses = true }

func because(reason string) func(workload) {
	return func(w workload) {
		w.e.Status.Conditions[0].Status = metav1.ConditionFalse
		w.e.Status.Conditions[0].Reason = reason
	}
}

func ofVM(name string) func(workload) {
	return func(w workload) {
		w.p.OwnerReferences = []metav1.OwnerReference{{Name: name, UID: "instance", Controller: new(true)}}
		w.e.Spec.InstanceID = "instance"
	}
}

func inSubdomain(name string) func(workload) {
	return func(w workload) {
		w.p.Spec.Hostname = "db-0"
		w.p.Spec.Subdomain = name
	}
}

func withAddresses(list ...v1alpha1.IPAddress) func(workload) {
	return func(w workload) { w.e.Spec.Addresses = list }
}

func withPorts(w workload) {
	for _, target := range []string{"80", "sql", "side", "init", "udp"} {
		w.s.Spec.Ports = append(w.s.Spec.Ports, corev1.ServicePort{Name: target, Protocol: corev1.ProtocolTCP, TargetPort: intstr.Parse(target)})
	}
	port := func(name string, number int32, protocol corev1.Protocol) []corev1.ContainerPort {
		return []corev1.ContainerPort{{Name: name, ContainerPort: number, Protocol: protocol}}
	}
	w.p.Spec.Containers = []corev1.Container{{Ports: port("udp", 53, corev1.ProtocolUDP)}, {Ports: port("sql", 5432, corev1.ProtocolTCP)}}
	w.p.Spec.InitContainers = []corev1.Container{
		{Ports: port("init", 1, corev1.ProtocolTCP)},
		{Ports: port("side", 2, corev1.ProtocolTCP), RestartPolicy: new(corev1.ContainerRestartPolicyAlways)},
	}
}

// describe returns the DNS records and findings for the workloads as text. It first trims the objects as the informers
// do.
func describe(object *corev1.Service, workloads []workload) string {
	s, _ := parseService(trimService(object))
	s.Name = object.Name
	var pods []*corev1.Pod
	endpoints := map[*corev1.Pod][]*v1alpha1.NetworkEndpoint{}
	for _, w := range workloads {
		p := trimPod(trimPod(w.p))
		p.Name = w.p.Name
		pods = append(pods, p)
		endpoints[p] = []*v1alpha1.NetworkEndpoint{trimEndpoint(w.e)}
	}
	records, found := s.records(pods, func(p *corev1.Pod) []*v1alpha1.NetworkEndpoint { return endpoints[p] })
	var words []string
	for _, address := range slices.Sorted(maps.Keys(records)) {
		r := records[address]
		words = append(words, r.TargetRef.Name+"@"+address)
		if !*r.Conditions.Ready {
			words = append(words, "unready")
		}
		if r.Hostname != nil {
			words = append(words, *r.Hostname)
		}
		for _, p := range r.ports {
			words = append(words, fmt.Sprint(*p.Name, "=", *p.Port))
		}
	}
	for _, f := range found {
		words = append(words, string(f.Code))
	}
	return strings.Join(words, " ")
}

func TestRecordsFollowTheRulesOfKubernetes(t *testing.T) {
	type pod = []func(workload)
	const a, none = "a@10.0.0.5", "ServiceWithoutAddresses"
	conflict := func(w workload) {
		w.e.Status.Conditions = append(w.e.Status.Conditions, metav1.Condition{Type: v1alpha1.ConditionConflict, Status: metav1.ConditionTrue})
	}
	vm := ofVM("vm")
	both := withAddresses("10.0.0.5", "fd00:0::5", "fe80::5", "169.254.0.5")
	for name, c := range map[string]struct {
		pods []pod
		want string
	}{
		"ready":                           {[]pod{{}}, a},
		"not ready":                       {[]pod{{unready}}, a + " unready"},
		"terminating":                     {[]pod{{terminating}}, a + " unready"},
		"published anyway":                {[]pod{{unready, terminating, publishAll}}, a},
		"finished":                        {[]pod{{publishAll, func(w workload) { w.p.Status.Phase = corev1.PodSucceeded }}}, ""},
		"another label":                   {[]pod{{func(w workload) { w.p.Labels["app"] = "web" }}}, ""},
		"another network":                 {[]pod{{func(w workload) { w.e.Spec.Network = "blue" }}}, none},
		"starting":                        {[]pod{{unready, func(w workload) { w.e.Status.Conditions = nil }}}, ""},
		"node down":                       {[]pod{{because(v1alpha1.ReasonNodeDown)}}, a + " unready"},
		"no port":                         {[]pod{{because(v1alpha1.ReasonNoPort)}}, a + " unready"},
		"not admitted":                    {[]pod{{publishAll, because("NamespaceNotSelected")}}, none},
		"the address of another endpoint": {[]pod{{publishAll, conflict}}, none},
		"both families":                   {[]pod{{both}}, a + " a@fd00::5"},
		"one family":                      {[]pod{{both, func(w workload) { w.s.Spec.IPFamilies = w.s.Spec.IPFamilies[1:] }}}, "a@fd00::5"},
		"its subdomain":                   {[]pod{{inSubdomain("db")}}, a + " db-0"},
		"another subdomain":               {[]pod{{inSubdomain("web")}}, a},
		"ports":                           {[]pod{{withPorts}}, a + " 80=80 sql=5432 side=2"},
		"a VM":                            {[]pod{{vm}}, a + " vm"},
		"a VM with a dot":                 {[]pod{{ofVM("vm.example")}}, a + " guest"},
		"a pod that only names a VM":      {[]pod{{vm, func(w workload) { w.e.Spec.InstanceID = "" }}}, a},
		"a migration begins":              {[]pod{{vm, unready, because(v1alpha1.ReasonStandby)}, {vm}}, "b@10.0.0.5 vm"},
		"its target is ready":             {[]pod{{vm, because(v1alpha1.ReasonStandby)}, {vm}}, "b@10.0.0.5 vm"},
		"the guest arrives first":         {[]pod{{vm, unready}, {vm, because(v1alpha1.ReasonMigrated)}}, "b@10.0.0.5 vm"},
		"its source ends":                 {[]pod{{vm, terminating}, {vm, because(v1alpha1.ReasonStandby)}}, "b@10.0.0.5 vm"},
	} {
		s := headless()
		var workloads []workload
		for i, changes := range c.pods {
			workloads = append(workloads, newWorkload(s, string(rune('a'+i))))
			for _, change := range changes {
				change(workloads[i])
			}
		}
		for range 2 { // the order of the objects in the cache must not matter
			if got := describe(s, workloads); got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
			slices.Reverse(workloads)
		}
	}
}
