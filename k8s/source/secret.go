// SPDX-License-Identifier: Apache-2.0

package source

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
)

// secret is the Source's state of the Secret of the UDP transport. The Source's lock guards its fields.
type secret struct {
	// valid holds the last valid secrets. They stay in effect if the Secret is deleted, emptied or invalid.
	valid    model.Secrets
	taken    model.Secrets // the secrets that Source.Take last returned
	findings finding.List  // why the Secret is unusable; empty if it is valid or waits to be filled
}

// SecretFindings returns a finding if the Secret of the UDP transport is missing, forbidden or invalid.
// [Source.Problems] and [Source.WatchFindings] omit the Secret, because native SRv6 works without it.
func (s *Source) SecretFindings() finding.List {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.secret.findings
}

func (s *Source) secretRef() model.Ref {
	return model.Ref{Kind: resolve.KindSecret, Namespace: s.opts.SecretNamespace, Name: resolve.SecretName}
}

// followSecret watches the Secret of the UDP transport until ctx ends.
func (s *Source) followSecret(ctx context.Context) {
	if s.opts.SecretNamespace == "" {
		return
	}
	sel := selector{namespace: s.opts.SecretNamespace, field: fields.OneTermEqualSelector("metadata.name", resolve.SecretName).String()}
	follow(ctx, s, client.ResourceSecrets, sel, &corev1.Secret{}, func() runtime.Object { return &corev1.SecretList{} }, &sink[*corev1.Secret]{
		synced: func() { s.markSynced(resolve.KindSecret) },
		set: func(_ *projection, o *corev1.Secret, gone bool) []Object {
			if gone {
				o = nil
			}
			s.setSecret(o)
			return nil
		},
		replace: func(_ *projection, list []*corev1.Secret, _ string) ([]Object, bool) {
			s.setSecret(append(list, nil)[0])
			return nil, true
		},
	})
}

// setSecret records a new state of the Secret, or its absence if o is nil. The caller must hold the lock.
func (s *Source) setSecret(o *corev1.Secret) {
	s.secret.findings = nil
	switch {
	case o == nil:
		s.rejectSecret("it does not exist", "install picot's chart or manifests again, including data.yaml")
	case len(o.Data) > 0:
		if value, problems := resolve.ParseSecret(o); len(problems) == 0 {
			s.secret.valid = value
		} else {
			s.rejectSecret(finding.Of(problems[0]).Cause, "remove all keys, so that the controller writes the last valid secret again")
		}
	}
}

// rejectSecret records why the Secret is unusable. The caller must hold the lock.
func (s *Source) rejectSecret(cause, remedy string) {
	s.secret.findings = finding.List{{Code: finding.SecretUnusable, Object: s.secretRef(), Severity: finding.Problem, Cause: cause, Remedy: remedy}}
}

// recordSecretResult records the result of a list or watch request for the Secret. After a failed list, the
// gates open without the Secret, so that a missing permission does not delay the other objects.
func (s *Source) recordSecretResult(r request, err error) {
	if apierrors.IsForbidden(err) {
		s.mu.Lock()
		s.rejectSecret("the agent may not read it", "install picot's chart or manifests again")
		s.mu.Unlock()
	}
	if err != nil && !r.watch {
		s.markSynced(resolve.KindSecret)
	}
}
