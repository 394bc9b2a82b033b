// SPDX-License-Identifier: Apache-2.0

package finding

import (
	"slices"
	"testing"

	"picot.dev/picot/internal/model"
)

func TestListsFilterWithoutChangingTheirFindings(t *testing.T) {
	note := Finding{Code: VersionsDiffer, Object: File("/a"), Severity: Note}
	problem := Finding{Code: Hung, Object: Node("b"), Severity: Problem}
	unready := Finding{Code: Hung, Object: Node("b"), Severity: Unready}
	l := List{note, unready, problem, note}
	for name, c := range map[string]struct{ got, want List }{
		"at least":  {l.AtLeast(Problem), List{unready, problem}},
		"only":      {l.Only(Problem), List{problem}},
		"by code":   {l.WithCode(Starting, Hung), List{unready, problem}},
		"by object": {l.About(File("/a")), List{note, note}},
		"sorted":    {l.Sorted(), List{unready, problem, note}},
		"capped":    {l.Capped(), List{note, problem, problem, note}},
		"unchanged": {l, List{note, unready, problem, note}},
	} {
		if !slices.Equal(c.got, c.want) {
			t.Errorf("%s: got %#v, want %#v", name, c.got, c.want)
		}
	}
	if l.Ready() || !l.Capped().Ready() {
		t.Error("readiness must depend on the severity Unready alone")
	}
}

func TestRejectedObjectGetsTheCodeOfItsProblem(t *testing.T) {
	for is, want := range map[error]Code{
		model.ErrInvalid: ObjectInvalid, model.ErrNoID: NetworkWithoutID, model.ErrDuplicate: ObjectConflict, model.ErrLinkInUse: ObjectConflict,
		model.ErrUnknown: UnknownNetwork, model.ErrOutside: AddressOutsideNetwork, model.ErrOverlap: PrefixOverlapsCluster, model.ErrNotSelected: NamespaceNotSelected,
	} {
		f := Of(model.Problem{Object: model.Ref{Kind: "Network", Name: "red"}, Field: "spec.id", Cause: "wrong", Remedy: "change it", Is: is})
		if f.Code != want || !f.Code.Rejected() || f.String() != "Network red: spec.id: wrong: change it" {
			t.Errorf("%v: got the finding %#v, want the code %s", is, f, want)
		}
	}
}
