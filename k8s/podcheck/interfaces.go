// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	cniapi "picot.dev/picot/k8s/cni/api"
)

const (
	// reportAfter is how long a pod must lack an interface before the agent reports that. The delay avoids
	// false reports: a Pod still appears to run for some time after the kubelet has removed its sandbox.
	reportAfter = 10 * time.Second
	// maxText is the maximum length in bytes of the problem text for one pod, which can quote the pod's
	// annotation.
	maxText = 600

	recreatePod = "recreate the pod"
)

// defect is one problem with a pod's interfaces.
type defect struct {
	model.Fault
	missing  bool   // missing is true if an interface of the pod is absent or does not work.
	restart  bool   // restart is true if recreating the pod would fix the problem.
	network  string // network is the interface's Network, if restart is true.
	ifname   string // ifname is the name of a deleted interface.
	byMultus bool   // byMultus is true if the pod asks Multus for the interface.
	minor    bool   // minor is true if the defect alone is only worth a note.
}

// fault tracks a pod whose interfaces have a problem.
type fault struct {
	since   time.Time
	found   finding.Finding // the zero value until the problem has lasted for reportAfter
	replace bool            // replace is true if the controller should replace the pod.
	kept    string          // kept explains why it should not, and is appended to the remedy.
	decided time.Time       // decided is when the agent last checked that a new pod could start.
}

func (f *fault) addTo(report *Report, pod *corev1.Pod) {
	if f.found.Code == "" {
		return
	}
	found := f.found
	found.Remedy += f.kept
	report.Findings = append(report.Findings, found)
	report.UIDs[found.Object] = string(pod.UID)
}

// podFinding combines the defects of a pod into one finding.
func podFinding(pod *corev1.Pod, defects []defect) finding.Finding {
	f := finding.Finding{Code: finding.NetworkEndpointMissing, Object: model.Ref{Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name}, Severity: finding.Workload}
	var causes, remedies []string
	for _, d := range defects {
		causes = append(causes, d.Cause)
		if d.Remedy != "" && !slices.Contains(remedies, d.Remedy) {
			remedies = append(remedies, d.Remedy)
		}
		if d.missing {
			f.Code = finding.NetworkInterfaceMissing
		}
	}
	if !slices.ContainsFunc(defects, func(d defect) bool { return !d.minor }) {
		f.Severity = finding.Note
	}
	join := func(texts []string) string {
		text := strings.Join(texts, "; ")
		return strings.ToValidUTF8(text[:min(len(text), maxText)], "")
	}
	f.Cause, f.Remedy = join(causes), join(remedies)
	return f
}

// checkPod checks a pod's interfaces, and reports problems that last longer than reportAfter. It returns the
// state of the pod's problem, for the next check, or nil if the pod has no problem.
func (c *checker) checkPod(ctx context.Context, pod *corev1.Pod, has []attached) *fault {
	f := c.faults[pod.UID]
	if !hasSandbox(pod) || c.o.Records.IsAdding(pod.Namespace, pod.Name) {
		if f == nil || f.found.Code == "" {
			// Report nothing while the pod's network is still being set up. If the CNI ADD fails, the kubelet
			// reports the failure.
			return nil
		}
		f.since = time.Now()
		f.replace = false
		return f
	}
	found := slices.Concat(c.unmet(ctx, pod, has), c.absentFromMultus(ctx, pod, has), c.broken(pod, has))
	if len(found) == 0 {
		if f != nil && f.found.Code != "" {
			c.o.Events.Pod(pod, false, "NetworkInterfacesReady", "the pod has all interfaces that it asks for")
		}
		return nil
	}
	if f == nil {
		f = &fault{since: time.Now()}
	}
	if time.Since(f.since) < reportAfter {
		return f
	}
	installation := c.o.Installer()
	for i := range found {
		found[i] = installation.explain(found[i])
	}
	f.found = podFinding(pod, found)
	c.decide(ctx, pod, f, found)
	return f
}

// explain replaces the advice to recreate a pod if the new pod would lack the interface too. That also prevents the
// pod's replacement.
func (n Installation) explain(d defect) defect {
	const noMultus = "annotation " + multusNetworksKey + " has no effect, because the node does not run Multus"
	problems := n.Findings.AtLeast(finding.Problem)
	switch {
	case !d.restart:
	case len(problems) > 0:
		d.restart = false
		d.Remedy = fmt.Sprintf("first fix %s on its node: %s", problems[0].Code, problems[0].Remedy)
	case d.byMultus && n.NoMultus && n.NoChain:
		return defect{missing: true, Cause: noMultus, Remedy: "install Multus on its node"}
	case d.byMultus && n.NoMultus:
		return defect{missing: true, Cause: noMultus, Remedy: fmt.Sprintf("ask for Network %s with the annotation %s", d.network, wellknown.NetworksAnnotation)}
	case !d.byMultus && n.NoChain && n.NoMultus:
		return defect{missing: true, Cause: "picot is installed for Multus, but the node does not run Multus", Remedy: "set the chart's cni.multus to false"}
	case !d.byMultus && n.NoChain:
		return needsMultus(d.network)
	}
	return d
}

// checkSuccessor returns a note if a pod has interfaces that a new pod with its annotations would not get, because
// the node has changed to or from Multus. has must not be empty.
func (n Installation) checkSuccessor(pod *corev1.Pod, has []attached) finding.List {
	byPicot := pod.Annotations[wellknown.NetworksAnnotation] != ""
	byMultus := pod.Annotations[multusNetworksKey] != ""
	if byPicot == byMultus {
		return nil
	}
	n.Findings = nil // they are reported for the node
	d := n.explain(defect{restart: true, byMultus: byMultus, network: string(has[0].Endpoint.Spec.Network)})
	if d.restart {
		return nil
	}
	note := requestIgnored(pod, fmt.Sprintf("a pod that replaces it would lack %s, because %s", has[0].Interface, d.Cause), d.Remedy)
	note.Severity = finding.Note
	return finding.List{note}
}

// needsMultus returns the defect of a pod that has picot's annotation on a node with Multus.
func needsMultus(network string) defect {
	return defect{missing: true, Cause: "annotation " + wellknown.NetworksAnnotation + " has no effect with Multus",
		Remedy: fmt.Sprintf("ask for Network %s with a NetworkAttachmentDefinition and the annotation %s", network, multusNetworksKey)}
}

// unmet returns a defect for each request in picot's annotations that the pod's interfaces do not meet.
func (c *checker) unmet(ctx context.Context, pod *corev1.Pod, has []attached) []defect {
	switch vm, known := c.vmOf(ctx, pod, has); {
	case !known:
		return nil
	case vm != nil:
		return append(c.absentFromVM(ctx, vm, pod, has), c.absentNetworks(ctx, vm, pod, has)...)
	}
	if found := absent(pod, has); len(found) > 0 {
		return found
	}
	return c.absentNetworks(ctx, nil, pod, has)
}

// absent returns a defect for each interface that a pod's annotation requests but the pod was not given.
func absent(pod *corev1.Pod, has []attached) (found []defect) {
	wants, err := cniapi.ParseNetworks(pod.Annotations[wellknown.NetworksAnnotation])
	switch {
	case err != nil:
		return []defect{{missing: true, Cause: fmt.Sprintf("invalid annotation %s: %v", wellknown.NetworksAnnotation, err), Remedy: "correct the annotation"}}
	case len(wants) > 0 && pod.Spec.HostNetwork:
		return []defect{{missing: true, Cause: "annotation " + wellknown.NetworksAnnotation + " has no effect on a pod with hostNetwork", Remedy: "remove one of the two"}}
	}
	for _, w := range wants {
		i := slices.IndexFunc(has, func(a attached) bool { return a.Endpoint.Name == cniapi.EndpointName(pod.Name, w.Interface) })
		if i >= 0 && satisfies(&has[i].Endpoint.Spec, &w) {
			continue
		}
		if attachedByMultus(pod) {
			return []defect{needsMultus(w.Network)}
		}
		if i >= 0 {
			found = append(found, defect{missing: true, restart: true, network: w.Network, Remedy: recreatePod, Cause: fmt.Sprintf(
				"interface %s has another Network, MAC or address than the annotation %s asks for", w.Interface, wellknown.NetworksAnnotation)})
			continue
		}
		found = append(found, defect{missing: true, restart: true, network: w.Network, Remedy: recreatePod, Cause: fmt.Sprintf(
			"no interface %s in Network %s, because picot was not ready on the node when the pod started, or the annotation %s was changed later",
			w.Interface, w.Network, wellknown.NetworksAnnotation)})
	}
	return found
}

// satisfies reports whether an endpoint has the network, the MAC and the addresses that a pod asks for.
func satisfies(e *v1alpha1.NetworkEndpointSpec, w *cniapi.Selection) bool {
	if mac, err := net.ParseMAC(w.MAC); string(e.Network) != w.Network || (err == nil && mac.String() != string(e.MAC)) {
		return false
	}
	for _, text := range w.IPs {
		text, _, _ = strings.Cut(text, "/")
		if ip, err := netip.ParseAddr(text); err == nil && !slices.Contains(e.Addresses, v1alpha1.IPAddress(ip.String())) {
			return false
		}
	}
	return true
}

// broken returns a defect for each interface that a pod was given but that has a problem now.
func (c *checker) broken(pod *corev1.Pod, has []attached) (found []defect) {
	for _, a := range has {
		name := fmt.Sprintf("interface %s in Network %s", a.Interface, a.Endpoint.Spec.Network)
		e, _ := c.o.Source.Endpoint(a.Key())
		ready := meta.FindStatusCondition(e.Status.Conditions, v1alpha1.ConditionReady)
		problems := slices.DeleteFunc(slices.Clone(c.o.Source.EndpointProblems(a.Key())), func(p model.Problem) bool { return p.Kept })
		switch {
		case a.Lost():
			found = append(found, defect{missing: true, restart: true, network: string(a.Endpoint.Spec.Network), ifname: cniapi.CardOf(a.Interface),
				byMultus: attachedByMultus(pod), Remedy: recreatePod, Cause: name + " was deleted"})
		case len(problems) > 0:
			found = append(found, defect{missing: true, Cause: fmt.Sprintf("%s does not work: %s", name, problems[0].Cause), Remedy: finding.Of(problems[0]).Remedy})
		case ready != nil && !e.Status.Connected():
			// The condition's message ends with its own remedy.
			found = append(found, defect{missing: true, Cause: name + ": " + ready.Message})
		case a.err != nil:
			found = append(found, defect{Cause: fmt.Sprintf("%s works, but its deleted NetworkEndpoint cannot be recreated: %v", name, a.err),
				Remedy: "remove that cause, or recreate the pod"})
		}
	}
	return found
}
