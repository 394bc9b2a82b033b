// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/panics"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/client"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
	"picot.dev/picot/k8s/cni/records"
	"picot.dev/picot/k8s/cni/request"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/k8s/source"
)

const (
	// checkEvery is the longest time between two checks of the node's pods. Periodic checks are needed
	// because the server gets no event when a device is deleted.
	checkEvery = 5 * time.Second
	// checkPause is the shortest time between two checks of the node's pods, so that one check handles a
	// burst of changes.
	checkPause = 500 * time.Millisecond
	// requestTimeout is the timeout of a request with which the agent checks or repairs a pod.
	requestTimeout = 10 * time.Second
)

// Options configures a Checker.
type Options struct {
	Client  *client.Client
	Source  *source.Source
	Records *records.Store
	Node    string
	// Shapers, if set, returns the rates to which qdiscs are meant to limit the workloads behind these devices. It
	// leaves out the devices that have no such qdisc.
	Shapers func(devices map[string]bool) (map[string]Shaper, error)
	// HistoryFile is the file of [HistoryPath], which must survive a reboot. If it is empty, no file is written.
	HistoryFile string
	// Installer returns the report of install-cni.
	Installer func() Installation
	Events    *events.Recorder
	Log       *slog.Logger
	Guard     *panics.Guard
}

// Installation is what install-cni knows about the node's CNI files.
type Installation struct {
	Findings finding.List
	NoChain  bool // NoChain is true if the container runtime does not run picot for each pod.
	NoMultus bool // NoMultus is true if the container runtime is known not to run Multus.
}

// Server is what the checks need of the CNI server. k8s/cni/server implements it, and describes the methods.
type Server interface {
	ClusterID() string
	HasDevice(id, device string) (bool, error)
	ReadVM(ctx context.Context, pod *metav1.ObjectMeta) (*request.VM, error)
	Rehearse(pod *corev1.Pod) func(ctx context.Context, call multus.Invocation, ifname string) ([]cniapi.Attachment, error)
	Predict(call multus.Invocation, ifname string, primary []netip.Addr, decide func(r *cniapi.Request, dhcp bool) ([]cniapi.Attachment, error)) (_ []cniapi.Attachment, complete bool, _ error)
	Remove(ctx context.Context, e model.EndpointRef) error
}

// Checker checks the interfaces of the node's pods. It is safe for concurrent use.
type Checker struct {
	o    Options
	wake chan struct{} // wake tells Run to check the node's pods.
	// vmEvents holds the warnings that Run records on the VM of their pod, if it has one.
	vmEvents chan vmEvent
	// refusedMigrations holds a refusedMigration for each waiting target of a migration, by the pod's types.UID.
	refusedMigrations sync.Map

	unready atomic.Pointer[map[model.EndpointKey]bool] // unready holds the results of Unready.
	report  atomic.Pointer[Report]
	// routeChecks holds the last comparison of each pod's routes, by the pod's UID.
	routeChecks atomic.Pointer[map[types.UID]*routeCheck]
}

// New returns a Checker. It registers callbacks with the Source and the Records in o, so call it before using those.
func New(o Options) *Checker {
	s := &Checker{o: o, wake: make(chan struct{}, 1), vmEvents: make(chan vmEvent, maxVMEvents)}
	o.Records.OnChange(s.scheduleCheck)
	o.Source.OnChange(func(changed source.Object) {
		if changed.Kind == v1alpha1.KindNetworkEndpoint {
			s.scheduleCheck()
		}
	})
	return s
}

// Report is the result of the last check of the node's pods.
type Report struct {
	Findings finding.List
	UIDs     map[model.Ref]string // the UID of each pod that has a finding; the caller must not change it
}

// Report returns the result of the last check of the node's pods.
func (s *Checker) Report() Report {
	if r := s.report.Load(); r != nil {
		return *r
	}
	return Report{}
}

// forbidden returns the finding about a request for pods that the API server has refused.
func (s *Checker) forbidden(err error) finding.List {
	return finding.List{{
		Code: finding.PodAccessForbidden, Object: finding.Node(s.o.Node), Severity: finding.Problem,
		Cause: err.Error(), Remedy: "install picot's chart or manifests again, and check the cluster's admission policies",
	}}
}

// scheduleCheck schedules a check of the pods. It never blocks.
func (s *Checker) scheduleCheck() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// checker holds the state of one call of [Checker.Run].
type checker struct {
	*Checker
	server  Server
	pods    *client.Informer[*corev1.Pod]
	adopted bool
	// faults holds the current problem of each pod that has one, by the pod's UID.
	faults map[types.UID]*fault

	definitions  map[types.NamespacedName]definition
	history      history
	historySaver *atomicfile.Saver
	// vms holds the VM of each pod that names one, by the pod's UID.
	vms map[types.UID]cachedVM
	// shapers holds the last result of Options.Shapers.
	shapers map[string]Shaper
}

func (s *Checker) newChecker(server Server) *checker {
	return &checker{
		Checker: s, server: server, definitions: map[types.NamespacedName]definition{}, vms: map[types.UID]cachedVM{},
		history: readHistory(s.o.HistoryFile, s.o.Log), historySaver: newHistorySaver(s.o.Log),
	}
}

// Run checks the node's pods until ctx ends. Only one agent of a node may run it at a time.
func (s *Checker) Run(ctx context.Context, server Server) {
	c := s.newChecker(server)
	defer c.historySaver.Close()
	c.pods = client.NewInformer(s.o.Client.Core().Pods(""), client.InformerOptions[*corev1.Pod]{
		// A tenant can bind any number of pods to a node, but the kubelet fails those for which it has no room.
		FieldSelector: "spec.nodeName=" + s.o.Node + ",status.phase!=Failed,status.phase!=Succeeded",
		Trim:          stripPod, Synced: s.scheduleCheck, Log: s.o.Log,
		Changed: func(pod *corev1.Pod, _ bool) {
			c.relabel(pod.Namespace + "/" + pod.Name)
			s.scheduleCheck()
		},
	})
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { c.pods.Run(ctx) })
	group.Go(func() { c.recordVMEvents(ctx) })
	s.o.Guard.Run("reading the qdiscs", c.enforceShapers) // no other state has these limits after a restart
	for retry.Sleep(ctx, checkPause) {
		s.o.Guard.Run("checking the pods", func() { c.checkAll(ctx) })
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-time.After(checkEvery - checkPause):
		}
	}
}

// checkAll checks each recorded interface and each pod of the node once, and stores the resulting Report.
func (c *checker) checkAll(ctx context.Context) {
	for _, r := range c.o.Records.List() {
		if there, err := c.server.HasDevice(r.ID, r.Endpoint.Spec.Interface); !there && err == nil {
			c.o.Records.MarkLost(r.Key(), r.ID)
		}
	}
	c.enforceShapers()
	if err := c.pods.Err(); apierrors.IsForbidden(err) || errors.Is(err, client.ErrWatchKeepsFailing) {
		c.report.Store(&Report{Findings: c.forbidden(fmt.Errorf("watch the pods of this node: %w", err))})
		return
	}
	if !c.pods.Watching() || !c.o.Source.Ready() {
		return
	}
	if !c.adopted {
		c.adopted = c.adopt(ctx) == nil
		if !c.adopted {
			return
		}
	}
	c.noteUnready()
	// given holds the interfaces that each pod was given, by the pod's "namespace/name".
	given := map[string][]attached{}
	for _, r := range c.o.Records.List() {
		r = c.o.Records.Refresh(r)
		if r == nil {
			continue
		}
		c.relabel(r.PodKey()) // the labels may have changed before the record was made
		if err := c.maintain(ctx, r); c.o.Records.Get(r.Key()) != nil {
			given[r.PodKey()] = append(given[r.PodKey()], attached{r, err})
		}
	}
	installation := sync.OnceValue(c.o.Installer)
	report := Report{UIDs: map[model.Ref]string{}}
	faults := map[types.UID]*fault{}
	routeChecks := map[types.UID]*routeCheck{}
	pods := c.pods.List()
	for _, pod := range pods {
		if pod.DeletionTimestamp != nil || ended(pod) {
			continue
		}
		has := slices.DeleteFunc(given[pod.Namespace+"/"+pod.Name], func(a attached) bool { return !belongsTo(a.Record, pod) })
		first := len(report.Findings)
		f := c.checkPod(ctx, pod, has)
		if f != nil {
			faults[pod.UID] = f
			f.addTo(&report, pod)
		}
		// The next check repeats a failed write, and the client reports one that the API server keeps refusing.
		if err := errors.Join(c.writeStatus(ctx, pod, has), c.label(ctx, pod, f != nil && f.replace)); err != nil {
			c.o.Log.Debug("update a pod", "pod", pod.Namespace+"/"+pod.Name, "error", err)
		}
		routeChecks[pod.UID] = c.checkRoutes(ctx, pod, has)
		c.checkSettings(&report, pod, has, routeChecks[pod.UID])
		for _, refused := range c.checkMigration(pod, has) {
			(&fault{found: refused}).addTo(&report, pod)
		}
		if vm, known := c.vmOf(ctx, pod, has); known {
			refused := c.nextStart(ctx, vm, pod, has)
			found := slices.Concat(report.Findings[first:], ignored(pod, vm, has, restartStep(refused)), c.bypassedShapers(pod, has))
			if vm != nil {
				found = c.checkVM(ctx, vm, pod, has, found, refused)
			} else if f == nil && len(has) > 0 {
				found = append(found, installation().checkSuccessor(pod, has)...)
			}
			report.Findings = append(report.Findings[:first], found...)
			for _, f := range found {
				report.UIDs[f.Object] = string(pod.UID)
			}
		}
	}
	c.faults = faults
	c.routeChecks.Store(&routeChecks)
	c.saveHistory(pods)
	c.forgetRefusedMigrations(pods)
	maps.DeleteFunc(c.definitions, func(_ types.NamespacedName, d definition) bool { return time.Since(d.read) > definitionTTL })
	maps.DeleteFunc(c.vms, func(_ types.UID, x cachedVM) bool { return time.Since(x.expires) > vmTTL })
	c.report.Store(&report)
}

// attached is the record of a pod's interface. err is set if the interface's NetworkEndpoint was deleted and
// could not be recreated.
type attached struct {
	*records.Record
	err error
}

// stripPod returns a copy of a Pod with only the fields that the checker reads. A tenant cannot make the copy
// large by writing into the Pod or its status.
func stripPod(pod *corev1.Pod) *corev1.Pod {
	out := &corev1.Pod{
		DeletionTimestamp: pod.DeletionTimestamp, Annotations: request.TrimAnnotations(pod.Annotations),
		Spec:   corev1.PodSpec{HostNetwork: pod.Spec.HostNetwork},
		Status: corev1.PodStatus{Phase: request.Cut(pod.Status.Phase, cniapi.MaxName)},
	}
	out.Annotations[profileKey] = string(profileOf(pod))
	if mayEditRoutes(pod) {
		out.Annotations[netAdminKey] = "true"
	}
	for _, x := range pod.Status.PodIPs[:min(len(pod.Status.PodIPs), 2)] { // one for each IP family
		out.Status.PodIPs = append(out.Status.PodIPs, corev1.PodIP{IP: request.Cut(x.IP, cniapi.MaxName)})
	}
	if o := metav1.GetControllerOf(pod); o != nil {
		const n = cniapi.MaxName
		out.OwnerReferences = []metav1.OwnerReference{{APIVersion: request.Cut(o.APIVersion, n), Kind: request.Cut(o.Kind, n), Name: request.Cut(o.Name, n), UID: request.Cut(o.UID, n), Controller: o.Controller}}
	}
	for _, key := range []string{statusKey, corev1.MirrorPodAnnotationKey, multus.DefaultAnnotation} {
		if value, ok := pod.Annotations[key]; ok {
			out.Annotations[key] = request.Cut(value, cniapi.MaxAnnotation+1)
		}
	}
	for _, key := range append(request.KnownAnnotations(), request.LauncherLabel, request.CreatedByLabel, wellknown.ReplaceLabel) {
		if value, ok := pod.Labels[key]; ok {
			metav1.SetMetaDataLabel(&out.ObjectMeta, key, value)
		}
	}
	for _, kind := range []corev1.PodConditionType{corev1.PodReadyToStartContainers, corev1.ContainersReady} {
		if i := slices.IndexFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == kind }); i >= 0 {
			out.Status.Conditions = append(out.Status.Conditions, corev1.PodCondition{Type: kind, Status: request.Cut(pod.Status.Conditions[i].Status, cniapi.MaxName)})
		}
	}
	return out
}

// hasSandbox reports whether the container runtime has finished setting up a pod's network. It relies on the
// condition PodReadyToStartContainers. The pod's phase is only a fallback, because the phase is still Pending
// while init containers run, and still Running while the sandbox is recreated.
func hasSandbox(pod *corev1.Pod) bool {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReadyToStartContainers {
			return c.Status == corev1.ConditionTrue
		}
	}
	return pod.Status.Phase == corev1.PodRunning
}

func ended(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

// isStatic reports whether a Pod is the mirror of a static pod. A static pod keeps running when its mirror
// Pod is deleted, and the kubelet creates a new mirror Pod.
func isStatic(pod *corev1.Pod) bool {
	_, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]
	return mirror
}

// belongsTo reports whether a recorded interface belongs to this Pod and not to an earlier Pod with the same
// name.
func belongsTo(r *records.Record, pod *corev1.Pod) bool {
	return r.Owner().UID == pod.UID || (r.Static && isStatic(pod))
}
