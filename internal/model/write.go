// SPDX-License-Identifier: Apache-2.0

package model

// Op is the reason for a [Write]. It determines the write's priority and how it is counted.
type Op uint8

// These are the operations of a [Write]. Except for OpCreate, an operation fails if the stored binding has
// changed since it was read. OpRefresh may be delayed; all other operations are urgent.
const (
	OpCreate  Op = iota + 1 // create the binding; fails if it already exists
	OpRefresh               // update only when and in which VLAN a binding's host was last seen
	OpMove                  // move a learned binding from another owner to this node
	OpUpdate                // change the profile, endpoint, MAC or Router flag of this node's binding
	OpDelete
	NumOps
)

func (o Op) String() string {
	// These names are keys in the JSON status and labels of a metric, so they must not change.
	return [NumOps]string{"none", "create", "refresh", "takeover", "update", "delete"}[o%NumOps]
}

// Write is a request to create, update or delete a learned binding in the API server. For each binding, at
// most one Write is in progress. A new Write replaces an earlier one for the same binding that has not been
// sent yet. The learning code receives the result as a [Feedback].
type Write struct {
	Seq  uint64
	Op   Op
	Key  Key
	New  Binding // the binding to store, unused for OpDelete; the binding's field Version is ignored
	From Version // the version that the stored binding must have for the write to succeed; zero for OpCreate
}

// Outcome is the result of a Write.
type Outcome uint8

const (
	// Stored means that the API server applied the write.
	Stored Outcome = iota
	// Conflict means that the precondition failed: the object had changed, already existed, or was deleted.
	// Learning then decides again.
	Conflict
	// Failed means that it is unknown whether the write was applied. Learning decides again after a backoff.
	Failed
)

// Result is the answer to a [Write].
type Result struct {
	Outcome Outcome
	Version Version // the binding's version after the write; set only if Outcome is Stored
	// Known and Current apply only if Outcome is Conflict. Known is true if the object was read again after
	// the conflict. Current is then the stored binding, or nil if there is none. If Known is false, learning
	// must wait until the watch on the API server reports the object.
	Known   bool
	Current *Binding
}

// FeedbackKind is the type of a [Feedback] message.
type FeedbackKind uint8

// These are the kinds of [Feedback].
const (
	BindingStored  FeedbackKind = iota + 1 // a binding was created or changed; the fields Key and Binding describe it
	BindingGone                            // a binding was deleted; the fields Key and Binding describe its last state
	WriteDone                              // a Write has finished; the fields Key and Seq identify it, and Result is its outcome
	ServerRestored                         // the API server was restored from a backup, and all bindings are reported again
)

// Feedback is a message from the Kubernetes side to learning. It reports a change of a stored binding
// or the result of a [Write]. Kind determines which of the other fields are set.
type Feedback struct {
	Kind FeedbackKind
	Key  Key
	// Binding is the binding that changed. The receiver must not modify it, because the sender keeps using
	// it.
	Binding *Binding
	Seq     uint64
	Result  Result
}
