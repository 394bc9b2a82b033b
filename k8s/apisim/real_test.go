// SPDX-License-Identifier: Apache-2.0

package apisim

import (
	"fmt"
	"slices"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/api/wellknown"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/k8s/client"
)

// transcript makes the kinds of requests that agents make. It returns their results and the events of two watches.
func transcript(t *testing.T, config *rest.Config) (lines []string) {
	api, err := client.New(config)
	testkit.Must(t, err)
	ctx := t.Context()
	fdb := client.Resource{Name: v1alpha1.ResourceFDBEntries}
	var list v1alpha1.FDBEntryList
	testkit.Must(t, api.List(ctx, fdb, metav1.ListOptions{}, &list))
	start := list.ResourceVersion
	var versions []string // the real server's resource versions are not consecutive
	describe := func(e *v1alpha1.FDBEntry) string {
		if !slices.Contains(versions, e.ResourceVersion) {
			versions = append(versions, e.ResourceVersion)
		}
		return fmt.Sprintln(e.Name, nodeOf(e), slices.Index(versions, e.ResourceVersion), e.Generation, e.DeletionTimestamp != nil)
	}
	e := &v1alpha1.FDBEntry{}
	note := func(what string, err error) {
		t.Log(what, err)
		lines = append(lines, fmt.Sprint(what, ": ", err == nil, apierrors.ReasonForError(err), " ", describe(e)))
	}
	create := func(digit string) {
		e = &v1alpha1.FDBEntry{Name: "red.02-00-00-00-00-0" + digit, Labels: map[string]string{wellknown.NetworkLabel: "red"},
			Spec:   v1alpha1.FDBEntrySpec{Network: "red", MAC: v1alpha1.MACAddress("02:00:00:00:00:0" + digit), Source: v1alpha1.SourceLearned},
			Status: &v1alpha1.FDBEntryStatus{ManagingNode: "n1", Endpoint: &v1alpha1.EndpointReference{Namespace: "default", Name: "a"}}}
		note("create", api.Create(ctx, fdb, e))
	}
	patch := func(text string) error { return api.Patch(ctx, fdb, e.Name, "", []byte(text), e) }
	create("1")
	t.Logf("%s: an FDBEntry has %d bytes", config.Host, len(encode(e)))
	create("1")
	create("2")
	first := e.ResourceVersion
	note("move", patch(`{"status":{"managingNode":"n2"}}`))
	note("no change", patch(`{"status":{"managingNode":"n2"}}`))
	note("patch of an old version", patch(`{"metadata":{"resourceVersion":"`+first+`"},"status":{"managingNode":"n3"}}`))
	note("delete of an old version", api.Delete(ctx, fdb, e.Name, "", first))
	note("delete of another UID", api.Delete(ctx, fdb, e.Name, "other", ""))
	note("move back", patch(`{"status":{"managingNode":"n1"}}`))
	for range 2 {
		o := metav1.ListOptions{Limit: 1, Continue: list.Continue}
		list = v1alpha1.FDBEntryList{}
		testkit.Must(t, api.List(ctx, fdb, o, &list))
		note(fmt.Sprintln("page", len(list.Items), list.Items[0].Name, list.Continue != ""), nil)
	}
	note("finalizer", patch(`{"metadata":{"finalizers":["example.com/keep"]}}`))
	note("delete", api.Delete(ctx, fdb, e.Name, string(e.UID), e.ResourceVersion))
	note("get", api.Get(ctx, fdb, e.Name, e))
	note("no finalizer", api.Patch(ctx, fdb, e.Name, "", []byte(`{"metadata":{"finalizers":[]}}`), &v1alpha1.FDBEntry{}))
	note("get", api.Get(ctx, fdb, e.Name, e))
	create("3")
	for _, o := range []metav1.ListOptions{{FieldSelector: "status.managingNode=n1"}, {LabelSelector: wellknown.NetworkLabel + " in (blue,red)"}} {
		o.ResourceVersion = start
		o.TimeoutSeconds = new(int64(120))
		w, err := api.Watch(ctx, fdb, o)
		testkit.Must(t, err)
		for x := range w.ResultChan() {
			got, ok := x.Object.(*v1alpha1.FDBEntry)
			if !ok {
				t.Fatal(x.Object)
			}
			lines = append(lines, string(x.Type)+" "+describe(got))
			if got.Name == e.Name {
				break
			}
		}
		w.Stop()
	}
	return lines
}

func TestAnswersAsTheRealServer(t *testing.T) {
	got := transcript(t, New().Link().Config())
	want := transcript(t, apitest.Start(t, apitest.Options{}).Config())
	if !slices.Equal(got, want) {
		t.Errorf("the simulated server answered:\n%s\nthe real server answered:\n%s", got, want)
	}
}
