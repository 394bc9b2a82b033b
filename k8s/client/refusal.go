// SPDX-License-Identifier: Apache-2.0

package client

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/api/v1alpha1"
)

// Refusal describes a write that admission, a quota or RBAC keeps refusing.
type Refusal struct {
	Resource        string // such as "leases" or "pods/status"
	Namespace, Name string // Name is empty if the request creates an object.
	Message         string // the API server's answer
}

// Error returns the API server's answer.
func (r Refusal) Error() string { return r.Message }

// refuser is one of the parts of the API server that refuse writes.
type refuser struct {
	message *regexp.Regexp
	remedy  string // $1 stands for the first group of message
	kind    refusalKind
}

// refusalKind groups the refusers that picot treats alike. The zero value stands for no refusal.
type refusalKind int

const (
	brokenRule refusalKind = iota + 1 // a tenant can provoke it in its own namespace
	deadWebhook
	fullDatabase
	missingRight
)

// refusers is never changed. The API server's status codes do not tell these apart, so only its messages can. Test:
// TestRealServerSaysWhatPicotReadsInItsRefusals.
var refusers = []refuser{
	{regexp.MustCompile(`failed calling webhook "([^"]+)"`),
		"repair the admission webhook $1, or exempt picot's service accounts in its configuration", deadWebhook},
	{regexp.MustCompile(`admission webhook "([^"]+)" denied`),
		"exempt picot's service accounts from that rule of the admission webhook $1", brokenRule},
	{regexp.MustCompile(`ValidatingAdmissionPolicy 'picot-`),
		"install picot's chart or manifests again, in the version of its image", brokenRule},
	{regexp.MustCompile(`ValidatingAdmissionPolicy '([^']+)'`),
		"exempt picot's service accounts from the ValidatingAdmissionPolicy $1", brokenRule},
	{regexp.MustCompile(`(?:exceeded|failed|status unknown for) quota: ([^\s,:]+)`),
		"raise or delete the ResourceQuota $1", brokenRule},
	{regexp.MustCompile(`database space exceeded`),
		"free space in etcd, and disarm its alarm NOSPACE", fullDatabase},
	{regexp.MustCompile(`forbidden: User "[^"]+" cannot`),
		"install picot's chart or manifests again, which grant this right", missingRight},
}

// refuserOf returns the remedy for the message of a refusal, and its kind. The remedy is empty if the message is no
// refusal. The leftmost phrase counts, because the server's own words precede those of a webhook or a policy.
func refuserOf(message string) (remedy string, kind refusalKind) {
	first := len(message)
	for _, r := range refusers {
		if match := r.message.FindStringSubmatchIndex(message); match != nil && match[0] < first {
			first = match[0]
			remedy, kind = string(r.message.ExpandString(nil, r.remedy, message, match)), r.kind
		}
	}
	return remedy, kind
}

// LacksRight reports whether the API server's authorizer has refused a request. Admission uses the same status code.
func LacksRight(err error) bool {
	_, kind := refuserOf(err.Error())
	return kind == missingRight
}

// ViolatesPodSecurity reports whether Pod Security Admission has refused a pod. It takes a message, because an Event
// keeps nothing else of a refusal. Test: TestRealServerSaysWhatPicotReadsInItsRefusals.
func ViolatesPodSecurity(message string) bool {
	return strings.Contains(message, "is forbidden: violates PodSecurity")
}

// RefusalRemedy returns the remedy for an error of the API server, or "" if the error is no refusal.
func RefusalRemedy(err error) string {
	remedy, _ := refuserOf(err.Error())
	return remedy
}

// RefusalFindings returns one finding about a program for each cause of its refused writes. system is the
// namespace in which picot is installed.
func RefusalFindings(all []Refusal, program model.Ref, system string) (list finding.List) {
	for _, r := range all {
		remedy, kind := refuserOf(r.Message)
		f := finding.Finding{
			Code: finding.WriteRefused, Object: program, Severity: finding.Problem, Remedy: remedy,
			Cause: fmt.Sprintf("the API server refuses to write %s: %s", r.Resource, r.Message),
		}
		if kind == brokenRule && !slices.Contains([]string{"", system, v1alpha1.NodesNamespace}, r.Namespace) {
			f.Severity = finding.Workload
			f.Cause = fmt.Sprintf("the API server refuses to write %s in namespace %s: %s", r.Resource, r.Namespace, r.Message)
		}
		if !slices.ContainsFunc(list, func(x finding.Finding) bool { return x.Remedy == f.Remedy && x.Severity == f.Severity }) {
			list = append(list, f)
		}
	}
	return list
}

// targetOf returns the resource, namespace and name in the path of a request. A proxy may have added a prefix.
func targetOf(path string) (r Refusal) {
	parts := strings.Split(path, "/")
	switch i := slices.IndexFunc(parts, func(p string) bool { return p == "api" || p == "apis" }); {
	case i < 0 || len(parts) < i+4:
		return r
	case parts[i] == "api":
		parts = parts[i+2:]
	default:
		parts = parts[i+3:]
	}
	if len(parts) > 2 && parts[0] == ResourceNamespaces {
		r.Namespace = parts[1]
		parts = parts[2:]
	}
	r.Resource = parts[0]
	if len(parts) > 1 {
		r.Name = parts[1]
	}
	if len(parts) > 2 {
		r.Resource += "/" + parts[2]
	}
	return r
}
