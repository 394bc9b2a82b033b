// SPDX-License-Identifier: Apache-2.0

package status

// API describes the agent's communication with the Kubernetes API server.
type API struct {
	// FailingWatches is the number of list or watch requests that have been failing for at least 2 minutes.
	FailingWatches int `json:"failingWatches,omitempty"`
	// Queued counts the Kubernetes objects with an unfinished write: the write has not been sent, must be
	// retried, or has not yet appeared in the agent's watch. The map's keys are the priorities of the writes:
	// static, learned and refresh.
	Queued map[string]int `json:"queued"`
	Writes []APIWrites    `json:"writes,omitempty"`
}

// APIWrites counts the write requests with the same resource, verb and result.
type APIWrites struct {
	Resource string `json:"resource"`
	Verb     string `json:"verb"`
	// Result is "ok", "conflict" if the object had changed in the meantime, "transport" for a connection
	// error, or the reason in the API server's error.
	Result string `json:"result"`
	Count  uint64 `json:"count"`
}
