// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"picot.dev/picot/agent/trace"
)

// traceDocument is the output of "kubectl picot trace" as JSON or YAML.
type traceDocument struct {
	From    string `json:"from"` // the sender's NetworkEndpoint, as NAMESPACE/NAME
	To      string `json:"to"`   // an IP address
	Network string `json:"network"`
	// Delivered is true if picot would deliver the packet, and knows no fault on its path or on that of the reply.
	Delivered bool     `json:"delivered"`
	Result    []string `json:"result"`
	Note      string   `json:"note,omitempty"`
	Drops     []string `json:"drops,omitempty"`
	// Path and Reply have the output of picot trace for each node, in each network.
	Path  []trace.Result `json:"path"`
	Reply []trace.Result `json:"reply,omitempty"`
	Error string         `json:"error,omitempty"`
}

// documentOf returns the document of a trace. failure is the error of the receiver's node, or nil.
func documentOf(e *traceEndpoints, j *journey, found conclusion, failure error) traceDocument {
	d := traceDocument{
		From: e.from.Namespace + "/" + e.from.Name, To: e.to, Network: string(e.from.Spec.Network),
		Note: e.note, Drops: found.drops, Path: j.there, Reply: j.back,
	}
	for _, p := range found.answer {
		d.Result = append(d.Result, p.Error())
	}
	if failure != nil {
		d.Error = failure.Error()
		return d
	}
	d.Delivered = j.there[len(j.there)-1].Verdict == "local" && len(j.causes()) == 0
	return d
}
