// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/cni/cnitest"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/records"
)

const (
	withGateway = `"gateway": {"addresses": ["10.0.0.1"]}`
	dualStack   = `"prefixes": ["10.0.0.0/24", "fd00::/64"], "gateway": {"addresses": ["10.0.0.1", "fd00::1"]}`
	twoPrefixes = `"prefixes": ["10.0.0.0/24", "10.0.1.0/24"]`
	staticIPAM  = `, "ipam": {"type": "static", "addresses": [{"address": "10.0.0.77/24", "gateway": "10.0.0.1"}]}`
)

// routesTo returns spec.routes with these destinations.
func routesTo(destinations ...string) string {
	var list []string
	for _, to := range destinations {
		via := "10.0.0.2"
		if strings.Contains(to, ":") {
			via = "fd00::2"
		}
		list = append(list, fmt.Sprintf(`{"to": %q, "via": [%q]}`, to, via))
	}
	return `"routes": [` + strings.Join(list, ",") + `]`
}

// runningPod returns a running pod in a cluster that has only IPv4.
func runningPod(name string) *corev1.Pod {
	pod := cnitest.PodIn("shop", name)
	pod.Spec = corev1.PodSpec{NodeName: "node", Containers: []corev1.Container{{Name: "c"}}}
	pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIPs: []corev1.PodIP{{IP: "10.244.0.9"}}}
	return pod
}

// startInRed attaches a pod to red with its annotation, which has the given fields.
func (r *rig) startInRed(pod *corev1.Pod, fields string) {
	pod.Annotations[wellknown.NetworksAnnotation] = `[{"name": "red"` + fields + `}]`
	testkit.Must(r.T, r.Add(r.Request(pod, "", "eth0")))
}

// wantRouteMissing checks that the node has one finding RouteMissing with the text, or none if the text is empty.
func (r *rig) wantRouteMissing(text string) finding.List {
	r.T.Helper()
	r.checkFor(checkEvery)
	got := r.Report().Findings.WithCode(finding.RouteMissing)
	found := len(got) == 1 && strings.Contains(got[0].Cause, text)
	if (text == "" && len(got) > 0) || (text != "" && !found) {
		r.T.Fatalf("got %q, want %q", got.Strings(), text)
	}
	return got
}

func TestOnlyAPodThatLacksARouteOfANewPodIsReported(t *testing.T) {
	const wide = `, "routes": [{"dst": "10.8.0.0/13"%s}]`
	netAdmin := &corev1.SecurityContext{Capabilities: &corev1.Capabilities{Add: []corev1.Capability{"NET_ADMIN"}}}
	newRoute := routesTo("10.9.0.0/16")
	for name, x := range map[string]struct {
		before, change string // fields of the Network's spec; before is withGateway if empty
		asks           string // fields of the pod's annotation
		definition     string // fields of its definition, if it uses one
		edit           func(*corev1.Pod)
		want           string
		note           bool
	}{
		"a route":                      {change: newRoute, want: `net1 lacks the route to "10.9.0.0/16" that Network red`},
		"an IPv6 route":                {before: dualStack, change: routesTo("fd09::/64"), want: "fd09::/64"},
		"a prefix":                     {change: twoPrefixes, want: "10.0.1.0/24"},
		"a wider prefix":               {change: `"prefixes": ["10.0.0.0/23"]`, want: "10.0.0.0/23"},
		"a prefix without a gateway":   {before: `"mtu": 1400`, change: twoPrefixes},
		"a gateway":                    {before: twoPrefixes, change: withGateway, asks: `, "ips": ["10.0.0.5"]`, want: "10.0.1.0/24"},
		"a gateway of one prefix":      {before: `"mtu": 1400`, change: withGateway},
		"a moved gateway":              {before: withGateway + "," + newRoute, change: `"gateway": {"addresses": ["10.0.0.254"]}`, asks: `, "ips": ["10.0.0.5"]`, want: "10.9.0.0/16"},
		"a gateway in its own prefix":  {before: twoPrefixes + "," + withGateway + "," + newRoute, change: `"gateway": {"addresses": ["10.0.0.1", "10.0.1.1"]}`, asks: `, "ips": ["10.0.1.5"]`},
		"a family":                     {change: dualStack, want: "no address in the family of fd00::/64", note: true},
		"a family with a route":        {change: dualStack + "," + routesTo("fd09::/64"), want: "no address in the family"},
		"another next hop":             {before: withGateway + "," + newRoute, change: `"routes": [{"to": "10.9.0.0/16", "via": ["10.0.0.3"]}]`},
		"a removed route":              {before: withGateway + "," + newRoute, change: routesTo()},
		"a route inside an old one":    {before: withGateway + "," + newRoute, change: routesTo("10.9.0.0/16", "10.9.1.0/24")},
		"a default route":              {change: routesTo("0.0.0.0/0")},
		"a route beside a default":     {before: withGateway + "," + routesTo("0.0.0.0/0"), change: routesTo("0.0.0.0/0", "10.9.0.0/16"), want: "10.9.0.0/16"},
		"the only IPv6 default":        {before: dualStack, change: routesTo("::/0"), want: "::/0"},
		"a route inside that default":  {before: dualStack + "," + routesTo("::/0"), change: routesTo("::/0", "fd09::/64")},
		"it asked for the default":     {change: newRoute + "," + twoPrefixes, asks: `, "default-route": []`},
		"it asked for a wider route":   {change: newRoute, asks: fmt.Sprintf(wide, "")},
		"its wider route leads there":  {change: newRoute, asks: fmt.Sprintf(wide, `, "gw": "10.0.0.2"`)},
		"its wider route leads astray": {change: newRoute, asks: fmt.Sprintf(wide, `, "gw": "10.0.0.9"`), want: "10.9.0.0/16"},
		"it asked for that route":      {change: newRoute, asks: `, "routes": [{"dst": "10.9.0.0/16", "gw": "10.0.0.9"}]`},
		"it is the next hop":           {change: newRoute, asks: `, "ips": ["10.0.0.2"]`},
		"it has an interface there":    {before: `"prefixes": ["10.1.0.0/24"], "gateway": {"addresses": ["10.1.0.1"]}`, change: `"routes": [{"to": "10.0.0.0/24", "via": ["10.1.0.2"]}]`, asks: `}, {"name": "blue"`},
		"IPAM plugin and a route":      {change: newRoute, definition: staticIPAM, want: "10.9.0.0/16"},
		"IPAM plugin and a prefix":     {change: `"prefixes": ["10.0.0.0/24", "10.0.1.0/24", "fd00::/64"]`, definition: staticIPAM},
		"isDefaultGateway":             {change: newRoute, definition: `, "isDefaultGateway": true`},
		"default-route of Multus": {change: newRoute, definition: " ", edit: func(p *corev1.Pod) {
			p.Annotations[multus.Annotation] = `[{"name": "lan", "default-route": []}]`
		}},
		"an IPv6 default besides that of eth0": {before: dualStack, change: routesTo("::/0"), edit: func(p *corev1.Pod) {
			p.Status.PodIPs = append(p.Status.PodIPs, corev1.PodIP{IP: "fd88::9"})
		}},
		"it may set its own routes": {change: newRoute, edit: func(p *corev1.Pod) {
			p.Spec.InitContainers = []corev1.Container{{Name: "routes", SecurityContext: netAdmin}}
		}},
		"an IPv6 default and a foreign interface": {before: dualStack, change: routesTo("::/0"), edit: func(p *corev1.Pod) {
			p.Annotations[multus.Annotation] = "lan, macvlan"
		}},
		"a router of one Network": {before: withGateway + `, "grants": [{"namespaces": ["shop"], "roles": ["Router"]}]`, change: twoPrefixes, edit: func(p *corev1.Pod) {
			p.Annotations[wellknown.RouterAnnotation] = "true"
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				if x.before == "" {
					x.before = withGateway
				}
				r.EditRed("{" + x.before + "}")
				pod := runningPod("web")
				if x.edit != nil {
					x.edit(pod)
				}
				if x.definition == "" {
					r.startInRed(pod, x.asks)
				} else {
					config := `{"cniVersion": "1.0.0", "name": "lan", "type": "picot", "network": "red"` + x.definition + `}`
					r.Definition.Store(config)
					_, err := r.Invoke(pod, multus.Invocation{Config: []byte(config)}, "net1")
					testkit.Must(r.T, err)
				}
				r.checkFor(checkEvery)
				if got := r.Report().Findings.WithCode(finding.RouteMissing).Strings(); strings.Contains(fmt.Sprint(got), "lacks") {
					r.T.Errorf("before the change: %q", got)
				}
				before, _ := r.Source.Network("red")
				r.EditRed("{" + x.change + "}")
				if after, _ := r.Source.Network("red"); after.Generation == before.Generation {
					r.T.Fatal("the change is not in effect")
				}
				for _, f := range r.wantRouteMissing(x.want) {
					if (f.Severity == finding.Note) != x.note || f.Severity.AtLeast(finding.Problem) {
						r.T.Errorf("wrong severity %s", f.Severity)
					}
				}
			})
		})
	}
}

// picot router has NET_ADMIN, but edits no routes. Between two Networks it forwards by those that it was given. Another
// router may set its own.
func TestOnlyPicotRouterBetweenNetworksIsReportedForANewPrefix(t *testing.T) {
	for program, want := range map[string]string{"router": "10.0.1.0/24", "frr": ""} {
		inRig(t, func(r *rig) {
			const grants = `"grants": [{"namespaces": ["shop"], "roles": ["Router"]}]`
			r.EditRed("{" + withGateway + "," + grants + "}")
			patch := []byte(`{"spec": {"prefixes": ["10.1.0.0/24"], ` + grants + `}}`)
			_, err := r.Client.Networks().Patch(r.T.Context(), "blue", types.MergePatchType, patch, metav1.PatchOptions{})
			testkit.Must(r.T, err)
			r.checkFor(checkEvery)
			pod := runningPod("router")
			pod.Annotations[wellknown.RouterAnnotation] = "true"
			pod.Spec.Containers[0].Args = []string{program}
			pod.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{Privileged: new(true)}
			r.startInRed(pod, `}, {"name": "blue"`)
			r.wantRouteMissing("")
			r.EditRed("{" + twoPrefixes + "}")
			r.wantRouteMissing(want)
		})
	}
}

func TestTraceSaysThatAPodHasNotAskedForTheDefaultRoute(t *testing.T) {
	for asks, want := range map[string]bool{"": true, `, "default-route": []`: false, `, "routes": [{"dst": "192.0.2.0/24"}]`: false} {
		inRig(t, func(r *rig) {
			r.EditRed("{" + withGateway + "," + routesTo("0.0.0.0/0") + "}")
			r.startInRed(runningPod("web"), asks)
			r.wantRouteMissing("")
			for to, want := range map[string]bool{"192.0.2.1": want, "10.0.0.9": false, "2001:db8::1": false} {
				if fault, got := r.MissingRoute(r.Records.List()[0].Key(), netip.MustParseAddr(to)); got != want {
					r.T.Errorf("request %q, trace to %s: got the fault %q, want one: %t", asks, to, fault, want)
				}
			}
		})
	}
}

func TestGuestIsNotReportedForANewRoute(t *testing.T) {
	inRig(t, func(r *rig) {
		r.EditRed("{" + withGateway + "}")
		pod := r.VMPod("shop", "vm")
		pod.Spec.NodeName = "node"
		r.RunPod(pod)
		r.EditRed("{" + routesTo("10.9.0.0/16") + "}")
		r.wantRouteMissing("")
	})
}

func TestMissingRoutesAreOneFindingUntilTheyAreRemoved(t *testing.T) {
	inRig(t, func(r *rig) {
		var many []string
		for i := range 2000 {
			many = append(many, fmt.Sprintf("172.16.%d.%d/32", i/250, i%250+1))
		}
		r.EditRed("{" + withGateway + "," + routesTo(many[:1000]...) + "}")
		pod := runningPod("old")
		r.startInRed(pod, "")
		r.EditRed("{" + routesTo(many...) + "}")
		r.startInRed(runningPod("new"), "")
		const want = `"172.16.4.1/32", "172.16.4.2/32", "172.16.4.3/32" and 997 more`
		r.wantRouteMissing(want)
		check := r.routeCheckOf(pod.UID)
		r.wantRouteMissing(want)
		if r.routeCheckOf(pod.UID) != check {
			r.T.Error("the routes were compared again without a change")
		}

		// A new agent reads the records from their files.
		r.o.Records = records.New(r.RecordDir, r.Source, r.Log)
		r.o.Records.Load(func(_, _ string) (bool, error) { return true, nil })
		r.wantRouteMissing(want)

		for to, want := range map[string]bool{"172.16.4.1": true, "172.16.0.1": false, "10.0.0.9": false, "192.0.2.1": false} {
			endpoint := check.pod.interfaces[0].Key()
			if fault, got := r.MissingRoute(endpoint, netip.MustParseAddr(to)); got != want {
				r.T.Errorf("trace to %s: got the fault %q, want one: %t", to, fault, want)
			}
		}
		r.EditRed("{" + routesTo(many[:1000]...) + "}")
		r.wantRouteMissing("")
	})
}

// A record has no routes if an older agent wrote it, or if it was lost and made again from the endpoint.
func TestPodWithUnknownRoutesIsReportedOnlyForLaterChanges(t *testing.T) {
	inRig(t, func(r *rig) {
		r.EditRed("{" + withGateway + "," + twoPrefixes + "," + routesTo("10.8.0.0/16") + "}")
		r.startInRed(runningPod("plain"), "")
		r.startInRed(runningPod("default"), `, "default-route": []`)
		for _, x := range r.Records.List() {
			r.Records.Add(r.Records.NewRecord(&x.Endpoint, x.Interface))
		}
		r.wantRouteMissing("")
		r.EditRed("{" + routesTo("10.8.0.0/16", "10.9.0.0/16") + "}")
		if got := r.wantRouteMissing(`to "10.9.0.0/16" that`); got[0].Object.Name != "plain" {
			r.T.Errorf("got %v, want the pod plain", got)
		}
	})
}

// Such a pod of Multus gets the routes to the Network's prefixes unless its definition has an IPAM plugin.
func TestPodOfMultusWithUnknownRoutesIsReportedForANewPrefix(t *testing.T) {
	for ipam, want := range map[string]string{"": "10.0.1.0/24", staticIPAM: ""} {
		inRig(t, func(r *rig) {
			r.EditRed("{" + withGateway + "}")
			pod := runningPod("web")
			pod.Annotations[multus.Annotation] = "lan"
			config := `{"cniVersion": "1.0.0", "name": "lan", "type": "picot", "network": "red"` + ipam + `}`
			r.Definition.Store(config)
			_, err := r.Invoke(pod, multus.Invocation{Config: []byte(config)}, "net1")
			testkit.Must(r.T, err)
			x := r.Records.List()[0]
			r.Records.Add(r.Records.NewRecord(&x.Endpoint, x.Interface))
			r.wantRouteMissing("")
			r.EditRed("{" + twoPrefixes + "}")
			r.wantRouteMissing(want)
		})
	}
}
