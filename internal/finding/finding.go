// SPDX-License-Identifier: Apache-2.0

// Package finding defines how picot reports a fault to its operator.
//
// The package that owns a rule makes the rule's [Finding], and reports it for as long as the fault lasts.
// Readiness, status, doctor, Events, alerts and the status page only filter and print findings. They decide
// by code, object and severity, and never by the text.
//
// The files codes_*.go list the codes by their owner. Findings are plain values, which any goroutine may use.
package finding

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"picot.dev/picot/internal/model"
)

//go:generate go test -run TestFindingsDocument -update

// Code names the rule that a finding is about, such as "UplinkDown". It is also the reason of the finding's
// Event and the label of its metric, so scripts may rely on it.
type Code string

// StartWithin is how long the agents of a cluster may need to start and reach each other, if CPU time is short.
const StartWithin = 2 * time.Minute

// Severity is the importance of a finding.
type Severity string

const (
	// Note is a fact that the operator should know. Nothing is broken.
	Note Severity = "note"
	// Workload means that a pod, or the members of one Network, do not get what they ask for. A tenant can cause that
	// at will, so it raises no alert and fails no check of the cluster. Unlike a note, it causes an Event.
	Workload Severity = "workload"
	// Problem means that something does not work. The program that reports it stays ready.
	Problem Severity = "problem"
	// Unready means that the program that reports it cannot do its job, and fails its readiness probe.
	Unready Severity = "unready"
)

// AtLeast reports whether s is as severe as other, or more severe.
func (s Severity) AtLeast(other Severity) bool { return s.rank() >= other.rank() }

// UnreadyIf returns Unready for a fault that cuts the node off, and otherwise Problem.
func UnreadyIf(cutOff bool) Severity {
	if cutOff {
		return Unready
	}
	return Problem
}

func (s Severity) rank() int { return slices.Index([]Severity{Note, Workload, Problem, Unready}, s) }

// Finding describes one fault of one object. Code and Object together identify it.
type Finding struct {
	Code Code `json:"code"`
	// Object is the API object, node or device that has the fault.
	Object   model.Ref `json:"object"`
	Severity Severity  `json:"severity"`
	// The cause is printed after the object's name, and does not repeat that name.
	model.Fault
	// LossyPaths is set if a node reports [PathLossy] about itself. It counts the nodes to which that node loses packets.
	// Of many nodes with such a finding, the one with the most lossy paths is closest to the fault.
	LossyPaths int `json:"lossyPaths,omitempty"`
}

// Node returns the object of a finding about a whole node, or about the path to that node.
func Node(name string) model.Ref { return model.Ref{Kind: "Node", Name: name} }

// Device returns the object of a finding about a network device of the node that reports it.
func Device(name string) model.Ref { return model.Ref{Kind: "Device", Name: name} }

// File returns the object of a finding about a file or directory of the node that reports it.
func File(path string) model.Ref { return model.Ref{Kind: "File", Name: path} }

// Unreachable returns a problem about another node to which this one has no path. cause continues "because".
func Unreachable(node string, code Code, cause, remedy string) Finding {
	return Finding{Code: code, Object: Node(node), Severity: Problem, Cause: "it is unreachable, because " + cause, Remedy: remedy}
}

// Down returns the finding about a node that neither renews its Lease nor answers probes.
func Down(node string) Finding {
	return Finding{
		Code: NodeDown, Object: Node(node), Severity: Problem,
		Cause:  "it is down with all its workloads, because its agent neither renews its Lease nor answers probes",
		Remedy: "start the node and its agent. If it is gone for good, delete its Node, and the NetworkEndpoints that you wrote for it",
	}
}

// OfWorkload reports whether the finding is about a tenant's object. The agent records the Events of such findings,
// and the controller those of all others.
func (f Finding) OfWorkload() bool {
	return slices.Contains([]string{"Pod", "NetworkEndpoint", model.KindPolicy}, f.Object.Kind)
}

// Names returns a list of names for a message, such as `"closed", "db" and 2 more`. It shows at most limit names. The
// quotes keep a name that a user has chosen from being read as a word of the sentence.
func Names(names []string, limit int) string {
	var parts []string
	for _, name := range names[:min(len(names), limit)] {
		parts = append(parts, strconv.Quote(name))
	}
	if more := len(names) - limit; more > 0 {
		parts = append(parts, strconv.Itoa(more)+" more")
	}
	last := len(parts) - 1
	if last < 1 {
		return strings.Join(parts, "")
	}
	return strings.Join(parts[:last], ", ") + " and " + parts[last]
}

// String returns the finding as one line: "Kind name: cause: remedy".
func (f Finding) String() string { return f.Object.String() + ": " + f.Text() }

// Text returns "cause: remedy", for places that already name the object.
func (f Finding) Text() string { return f.Disclosed().Error() }

// Public returns the finding as tenants may read it.
func (f Finding) Public() Finding {
	f.Private = ""
	return f
}

// Error returns the same line as String. A function can thus return a finding as its error, and a caller can
// recover it with errors.As.
func (f Finding) Error() string { return f.String() }

// List is a set of findings. Its methods never change it.
type List []Finding

// AtLeast returns the findings that have the given severity or a higher one.
func (l List) AtLeast(s Severity) List {
	return l.filter(func(f Finding) bool { return f.Severity.AtLeast(s) })
}

// Only returns the findings that have exactly the given severity.
func (l List) Only(s Severity) List {
	return l.filter(func(f Finding) bool { return f.Severity == s })
}

// WithCode returns the findings that have one of the codes.
func (l List) WithCode(codes ...Code) List {
	return l.filter(func(f Finding) bool { return slices.Contains(codes, f.Code) })
}

// About returns the findings about the object.
func (l List) About(object model.Ref) List {
	return l.filter(func(f Finding) bool { return f.Object == object })
}

func (l List) filter(keep func(Finding) bool) (kept List) {
	for _, f := range l {
		if keep(f) {
			kept = append(kept, f)
		}
	}
	return kept
}

// Capped returns the findings with Problem in place of Unready. A program uses it to pass on the findings of
// another program, which must not affect its own readiness.
func (l List) Capped() List {
	l = slices.Clone(l)
	for i := range l {
		if l[i].Severity == Unready {
			l[i].Severity = Problem
		}
	}
	return l
}

// Ready reports whether no finding has the severity Unready.
func (l List) Ready() bool { return len(l.AtLeast(Unready)) == 0 }

// Sorted returns the findings in the order in which to print them: the most severe first, then by object.
// Equal findings appear once.
func (l List) Sorted() List {
	return slices.Compact(slices.SortedFunc(slices.Values(l), Compare))
}

// Compare orders two findings as [List.Sorted] does.
func Compare(a, b Finding) int {
	return cmp.Or(
		cmp.Compare(b.Severity.rank(), a.Severity.rank()),
		cmp.Compare(a.Object.Kind, b.Object.Kind),
		cmp.Compare(a.Object.Namespace, b.Object.Namespace),
		cmp.Compare(a.Object.Name, b.Object.Name),
		cmp.Compare(a.Code, b.Code),
		cmp.Compare(a.Cause, b.Cause),
		cmp.Compare(a.Private, b.Private),
		cmp.Compare(a.Remedy, b.Remedy),
	)
}

// Strings returns one line for each finding.
func (l List) Strings() (lines []string) {
	for _, f := range l {
		lines = append(lines, f.String())
	}
	return lines
}
