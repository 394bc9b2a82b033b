// SPDX-License-Identifier: Apache-2.0

package integration

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/controller"
)

const definitionsCRD = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/network-attachment-definitions.k8s.cni.cncf.io"

func definitionsAPI(namespace string) string {
	return "/apis/k8s.cni.cncf.io/v1/namespaces/" + namespace + "/network-attachment-definitions/"
}

// definitionLab is an API server with a controller, whose requests for definitions are counted. No garbage collector
// runs: TestGeneratedDefinitions of package e2ecluster has the real one.
type definitionLab struct {
	*apitest.Server
	c       *client.Client
	replica *replica

	reads, creates atomic.Int64
	stall          sync.RWMutex // while it is locked, the creation of a definition gets no answer
}

type countingTransport struct {
	http.RoundTripper
	l *definitionLab
}

func (c countingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	isDefinition := strings.Contains(r.URL.Path, client.ResourceDefinitions)
	switch {
	case isDefinition && r.Method == http.MethodGet:
		c.l.reads.Add(1)
	case isDefinition:
		c.l.creates.Add(1)
		c.l.stall.RLock()
		defer c.l.stall.RUnlock()
	}
	return c.RoundTripper.RoundTrip(r)
}

// start starts a controller that runs until t ends.
func (l *definitionLab) start(t *testing.T) {
	config := l.TokenConfig(t, controller.Name, "")
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return countingTransport{next, l} })
	l.replica = startController(t, l.Server, controller.Options{Config: config})
}

func (l *definitionLab) addNamespace(t *testing.T, name, team string) {
	t.Helper()
	l.Apply(t, fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {team: %q}}}", name, team))
}

// generating returns a Network that asks for definitions in the namespaces of a team.
func generating(name, team string) *v1alpha1.Network {
	n := network(name, 0)
	n.Spec.NamespaceSelector.MatchLabels = map[string]string{"team": team}
	n.Spec.AttachmentDefinitions = v1alpha1.AttachmentDefinitionsGenerate
	return n
}

func (l *definitionLab) addDefinition(t *testing.T, namespace, name, config string) {
	t.Helper()
	const format = "{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: %s, namespace: %s}, spec: {config: '%s'}}"
	l.Apply(t, fmt.Sprintf(format, name, namespace, config))
}

func (l *definitionLab) await(t *testing.T, namespace, name string) (d *client.NetworkAttachmentDefinition) {
	t.Helper()
	testkit.Eventually(t, "the definition "+namespace+"/"+name, func() (err error) {
		d, err = l.c.Definitions(namespace).Get(ctx(), name, metav1.GetOptions{})
		return err
	})
	return d
}

func (l *definitionLab) awaitID(t *testing.T, name string) {
	t.Helper()
	testkit.Until(t, "the ID of "+name, func() bool {
		n, err := l.c.Networks().Get(ctx(), name, metav1.GetOptions{})
		return err == nil && n.Status.ID != 0
	})
}

// settle waits until the controller has seen the earlier changes of namespaces and Networks, and has acted on them.
func (l *definitionLab) settle(t *testing.T) {
	t.Helper()
	name := unique("marker")
	l.addNamespace(t, name, name)
	testkit.Must(t, create(l.c, generating(name, name)))
	l.await(t, name, name)
}

// wantIn checks which namespaces have a definition of a name.
func (l *definitionLab) wantIn(t *testing.T, name string, want ...string) {
	t.Helper()
	for _, namespace := range want {
		l.await(t, namespace, name)
	}
	l.settle(t)
	list, err := l.c.Definitions("").List(ctx(), metav1.ListOptions{FieldSelector: "metadata.name=" + name})
	testkit.Must(t, err)
	var got []string
	for _, d := range list.Items {
		got = append(got, d.Namespace)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the namespaces %q have the definition %s, want %q", got, name, want)
	}
}

// awaitFinding waits until the findings with a code contain a text, or until there are none if the text is empty.
func (l *definitionLab) awaitFinding(t *testing.T, code finding.Code, text string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("the finding %s with %q", code, text), func() error {
		list := l.replica.Findings().WithCode(code)
		got := strings.Join(list.Only(finding.Workload).Strings(), "; ")
		if (len(list) == 0) != (text == "") || !strings.Contains(got, text) {
			return fmt.Errorf("got %v", list)
		}
		return nil
	})
}

// The steps share one server, because a server that has had Multus' CRD is not reused.
func TestControllerGeneratesDefinitions(t *testing.T) {
	t.Parallel()
	l := &definitionLab{Server: server(t)}
	l.c = l.Client(t)
	l.start(t)
	t.Run("only on request, and only with Multus", l.testOptional)
	t.Run("in the selected namespaces", l.testSelection)
	t.Run("again after a deletion", l.testDeletion)
	t.Run("never over a user's definition", l.testTaken)
	t.Run("for at most 256 namespaces", l.testTooMany)
	t.Run("with no right to write others", l.testRights)
	t.Run("without delaying IDs, and not again after a restart", l.testCost)
	t.Run("for the routers of spec.nat", l.testNAT)
}

func (l *definitionLab) testOptional(t *testing.T) {
	l.addNamespace(t, "first", "first")
	for name, value := range map[string]v1alpha1.AttachmentDefinitions{"unset": "", "none": v1alpha1.AttachmentDefinitionsNone} {
		n := generating(name, "first")
		n.Spec.AttachmentDefinitions = value
		testkit.Must(t, create(l.c, n))
		l.awaitID(t, name)
	}
	if n := l.reads.Load(); n > 0 {
		t.Errorf("the controller has read definitions %d times, although no Network asks for them", n)
	}

	testkit.Must(t, create(l.c, generating("early", "first")))
	l.awaitID(t, "early")
	testkit.Until(t, "the controller to ask for definitions", func() bool { return l.reads.Load() > 0 })
	testkit.Until(t, "a controller without findings", func() bool { return len(l.replica.Findings()) == 0 })
	if n := l.creates.Load(); n > 0 {
		t.Errorf("without Multus the controller wrote %d definitions", n)
	}

	l.InstallDefinitions(t)
	l.wantIn(t, "early", "first")
	l.wantIn(t, "unset")
	l.wantIn(t, "none")
	l.Patch(t, networksAPI+"unset", `{"spec": {"attachmentDefinitions": "Generate"}}`)
	l.await(t, "first", "unset")

	// Multus is installed again.
	before, err := l.c.Definitions("").List(ctx(), metav1.ListOptions{})
	testkit.Must(t, err)
	l.Delete(t, definitionsCRD)
	testkit.Until(t, "the CRD to be gone", func() bool {
		_, err := l.c.CRDs().Get(ctx(), client.FullName(client.ResourceDefinitions), metav1.GetOptions{})
		return apierrors.IsNotFound(err)
	})
	l.InstallDefinitions(t)
	for _, d := range before.Items {
		l.await(t, d.Namespace, d.Name)
	}
	l.awaitFinding(t, finding.ControllerWatchFailed, "")
}

func (l *definitionLab) testSelection(t *testing.T) {
	l.addNamespace(t, "shop", "sales")
	l.addNamespace(t, "bank", "other")
	l.addNamespace(t, "closing", "sales")
	l.Delete(t, "/api/v1/namespaces/closing") // it stays, because no namespace controller runs
	l.settle(t)
	before := l.creates.Load()
	n := generating("sales", "sales")
	n.Labels = map[string]string{"app.kubernetes.io/instance": "shop"}
	n.Annotations = map[string]string{"argocd.argoproj.io/tracking-id": "shop"}
	testkit.Must(t, create(l.c, n))

	d := l.await(t, "shop", "sales")
	if want := `{"config":"{\"cniVersion\":\"1.0.0\",\"type\":\"picot\",\"name\":\"sales\",\"network\":\"sales\"}"}`; string(d.Spec) != want {
		t.Errorf("the spec is %s, want %s", d.Spec, want)
	}
	owners := []metav1.OwnerReference{{APIVersion: v1alpha1.APIVersion, Kind: "Network", Name: "sales", UID: n.UID}}
	labels := map[string]string{"app.kubernetes.io/managed-by": "picot"}
	if !slices.Equal(d.OwnerReferences, owners) || !maps.Equal(d.Labels, labels) || len(d.Annotations)+len(d.Finalizers) > 0 {
		t.Errorf("the metadata is %+v, want only %v and %v", d.ObjectMeta, owners, labels)
	}
	l.wantIn(t, "sales", "shop")
	if n := l.creates.Load() - before; n != 2 {
		t.Errorf("the controller sent %d writes, want one for shop and one for the test's marker", n)
	}

	l.Patch(t, "/api/v1/namespaces/bank", `{"metadata": {"labels": {"team": "sales"}}}`)
	l.addNamespace(t, "new", "sales")
	l.wantIn(t, "sales", "bank", "new", "shop")

	// A definition that is no longer wanted stays, but does not return.
	l.Patch(t, "/api/v1/namespaces/bank", `{"metadata": {"labels": {"team": null}}}`)
	l.wantIn(t, "sales", "bank", "new", "shop")
	l.Delete(t, definitionsAPI("bank")+"sales")
	l.Patch(t, networksAPI+"sales", `{"spec": {"attachmentDefinitions": null}}`)
	l.wantIn(t, "sales", "new", "shop")
	l.Delete(t, definitionsAPI("new")+"sales")
	l.wantIn(t, "sales", "shop")
}

func (l *definitionLab) testDeletion(t *testing.T) {
	l.addNamespace(t, "again", "again")
	testkit.Must(t, create(l.c, generating("again", "again")))
	replace := func() *client.NetworkAttachmentDefinition {
		t.Helper()
		l.wantIn(t, "again", "again")
		l.Delete(t, definitionsAPI("again")+"again")
		return l.await(t, "again", "again")
	}
	replace()

	// A new Network of that name finds the definition of its predecessor, which the garbage collector then deletes.
	l.Delete(t, networksAPI+"again")
	successor := generating("again", "again")
	successor.Finalizers = []string{"example.com/in-use"}
	testkit.Must(t, create(l.c, successor))
	if owner := replace().OwnerReferences[0].UID; owner != successor.UID {
		t.Errorf("the owner is %s, want the new Network %s", owner, successor.UID)
	}

	// The controller does not work against a foreground deletion, but a Network that outlasts it gets its definition back.
	testkit.Must(t, l.c.Networks().Delete(ctx(), "again", metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationForeground)}))
	l.settle(t)
	l.Delete(t, definitionsAPI("again")+"again")
	l.wantIn(t, "again")
	l.Patch(t, networksAPI+"again", `{"metadata": {"finalizers": ["example.com/in-use"]}}`)
	l.await(t, "again", "again")
}

func (l *definitionLab) testTaken(t *testing.T) {
	versions := map[string]string{}
	for namespace, config := range map[string]string{
		"bridged":   `{"type": "bridge"}`,
		"elsewhere": `{"type": "picot", "network": "other"}`,
		"own":       `{"plugins": [{"type": "picot", "network": "lan", "deviceType": "tap"}, {"type": "tuning"}]}`,
		"in-a-file": "",
	} {
		l.addNamespace(t, namespace, "lan")
		l.addDefinition(t, namespace, "lan", config)
		versions[namespace] = l.await(t, namespace, "lan").ResourceVersion
	}
	testkit.Must(t, create(l.c, generating("lan", "lan")))
	l.awaitFinding(t, finding.DefinitionTaken, `Network lan: the NetworkAttachmentDefinition lan in namespace "bridged" and "elsewhere" does not`)
	for namespace, version := range versions {
		if l.await(t, namespace, "lan").ResourceVersion != version {
			t.Errorf("the definition in %s has changed", namespace)
		}
	}
	l.Delete(t, definitionsAPI("bridged")+"lan")
	l.Patch(t, definitionsAPI("elsewhere")+"lan", `{"spec": {"config": "{\"type\": \"picot\", \"network\": \"lan\"}"}}`)
	l.await(t, "bridged", "lan")
	l.awaitFinding(t, finding.DefinitionTaken, "")

	l.Patch(t, definitionsAPI("bridged")+"lan", `{"spec": {"config": "{\"type\": \"macvlan\"}"}}`)
	l.awaitFinding(t, finding.DefinitionTaken, `in namespace "bridged" does not`)
	l.Delete(t, networksAPI+"lan")
	l.awaitFinding(t, finding.DefinitionTaken, "")
}

func (l *definitionLab) testTooMany(t *testing.T) {
	var names []string
	for i := range 257 {
		names = append(names, fmt.Sprintf("many-%03d", i))
		l.addNamespace(t, names[i], "many")
	}
	l.settle(t)
	testkit.Must(t, create(l.c, generating("many", "many")))
	l.awaitFinding(t, finding.TooManyNamespaces, "Network many: it selects more than 256 namespaces")
	l.wantIn(t, "many")
	l.Delete(t, "/api/v1/namespaces/many-256")
	l.awaitFinding(t, finding.TooManyNamespaces, "")
	l.wantIn(t, "many", names[:256]...)
}

func (l *definitionLab) testRights(t *testing.T) {
	const owner = `"ownerReferences":[{"apiVersion":"picot.dev/v1alpha1","kind":"Network","name":"red","uid":"u"}]`
	const plain = `{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":"red",` + owner + `},
		"spec":{"config":"{\"cniVersion\":\"1.0.0\",\"type\":\"picot\",\"name\":\"red\",\"network\":\"red\"}"}}`
	with := func(old, replacement string) attack {
		return attack{"POST", definitionsAPI("default"), strings.Replace(plain, old, replacement, 1)}
	}
	token := l.TokenConfig(t, controller.Name, "")
	with("", "").wantAllowed(t, token)
	with(owner, owner+`,"labels":{"added-by":"webhook"},"annotations":{"added-by":"webhook"}`).wantAllowed(t, token)
	for _, a := range []attack{
		with(`\"picot\"`, `\"bridge\"`),
		with(`\"network\":\"red\"`, `\"network\":\"lan\"`),
		with(`\"red\"}`, `\"red\",\"ipam\":{\"type\":\"dhcp\"}}`),
		with(`"config"`, `"other"`), // Multus would read a file of the node
		with(owner, owner+`,"annotations":{"k8s.v1.cni.cncf.io/resourceName":"example.com/vf"}`),
		with(owner, owner+","+foreignFinalizer),
		with(owner, missingOwner),
		with(","+owner, ""),
		with(`"uid":"u"`, `"uid":"u","blockOwnerDeletion":true`),
		{"PATCH", definitionsAPI("first") + "early", `{"spec":{"config":"{}"}}`},
		{methodApply, definitionsAPI("default") + "red", plain},
		{"DELETE", definitionsAPI("first") + "early", ""},
	} {
		a.wantRefused(t, l.Config(), token)
	}
}

func (l *definitionLab) testCost(t *testing.T) {
	const workers = 4
	count := testkit.Size(40, 10_000)
	l.addNamespace(t, "busy", "busy")
	func() {
		l.stall.Lock()
		defer l.stall.Unlock()
		var group sync.WaitGroup
		for first := range workers {
			group.Go(func() {
				for i := first; i < count; i += workers {
					wantErr(t, create(l.c, generating(fmt.Sprint("busy-", i), "busy")), "")
				}
			})
		}
		group.Wait()
		for i := range count {
			l.awaitID(t, fmt.Sprint("busy-", i))
		}
	}()
	for i := range count {
		l.await(t, "busy", fmt.Sprint("busy-", i))
	}
	versions := l.networkVersions(t)

	l.replica.end()
	l.creates.Store(0)
	l.start(t)
	l.settle(t)
	if n := l.creates.Load(); n != 1 {
		t.Errorf("after a restart the controller wrote %d definitions, want only that of the test's marker", n)
	}
	began := time.Now()
	testkit.Must(t, create(l.c, generating("latest", "busy")))
	l.awaitID(t, "latest")
	t.Logf("beside %d Networks, a new one got its ID in %v", count, time.Since(began))
	after := l.networkVersions(t)
	for name, version := range versions {
		if after[name] != version {
			t.Fatalf("after a restart the controller wrote the Network %s", name)
		}
	}
}

// networkVersions returns the resourceVersions of the Networks of testCost.
func (l *definitionLab) networkVersions(t *testing.T) map[string]string {
	versions := map[string]string{}
	testkit.Must(t, client.Each(ctx(), l.c.Networks(), metav1.ListOptions{}, func(n *v1alpha1.Network) error {
		if strings.HasPrefix(n.Name, "busy-") {
			versions[n.Name] = n.ResourceVersion
		}
		return nil
	}))
	return versions
}
