// SPDX-License-Identifier: Apache-2.0

package controller

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
	"picot.dev/picot/k8s/source"
)

// SecretOptions configures how the elected agent creates and rotates the secret of the UDP transport.
type SecretOptions struct {
	Source *source.Source // the agent's running Source, which watches the Secret and the SRv6Nodes
	// MayForward reports whether a node whose Lease is stale may still be forwarding. A rotation waits for
	// such a node.
	MayForward func(node string) bool
}

const (
	// secretInterval is the time between two checks of the cached Secret.
	secretInterval = time.Second
	// stepDelay is how long a step of a rotation lasts after the last node has reported it. In this time
	// queued packets arrive, and the agents write the step to their checkpoints.
	stepDelay = 3 * time.Second
	// maxNamedNodes is the maximum number of nodes that the progress of a rotation names.
	maxNamedNodes = 3
)

// The elected agent writes these values into the annotation [v1alpha1.RotationAnnotation]. Any other value
// starts a rotation.
const (
	rotationStep = "step " // the prefix of the progress, as in "step 1 of 3: waiting for node-b"
	rotationDone = "done"
)

// secretKeeper fills the Secret of the UDP transport and takes it through the steps of a rotation (see
// [model.Secrets]). The keys of the Secret show the current step, so a newly elected agent continues a
// rotation. Each write requires the resourceVersion that was read, so two agents cannot overwrite each other.
type secretKeeper struct {
	SecretOptions
	client *client.Client
	log    *slog.Logger
	// All nodes have reported the step of the secrets "reached" since the time "since".
	reached model.Secrets
	since   time.Time
}

// run maintains the Secret until ctx ends.
func (k *secretKeeper) run(ctx context.Context) {
	limit := retry.Limiter[struct{}]{Interval: time.Minute}
	for ok := true; ok; ok = retry.Sleep(ctx, secretInterval) {
		o := k.decide(time.Now())
		if o == nil {
			continue
		}
		_, err := k.client.Core().Secrets(o.Namespace).Update(ctx, o, metav1.UpdateOptions{})
		switch {
		case err == nil:
			k.log.Info("wrote the Secret of the UDP transport", "rotation", cmp.Or(o.Annotations[v1alpha1.RotationAnnotation], "none"))
		case ctx.Err() == nil && !apierrors.IsConflict(err):
			if _, allowed := limit.Allow(struct{}{}, time.Now()); allowed {
				k.log.Warn("cannot write the Secret of the UDP transport; retrying", "error", err)
			}
		}
	}
}

// decide returns the next state of the Secret, or nil if the Secret needs no write. It leaves a missing or
// invalid Secret to the user.
func (k *secretKeeper) decide(now time.Time) *corev1.Secret {
	old, lastValid := k.Source.Secret()
	if old == nil {
		return nil
	}
	o := old.DeepCopy()
	if len(old.Data) == 0 {
		o.Data = resolve.SecretData(cmp.Or(lastValid, model.Secrets{Current: newSecret()}))
		return o
	}
	s, problems := resolve.ParseSecret(old)
	if len(problems) > 0 {
		return nil
	}
	progress := old.Annotations[v1alpha1.RotationAnnotation]
	next, nextProgress := k.rotate(now, s, progress)
	if next == s && nextProgress == progress {
		return nil
	}
	o.Data = resolve.SecretData(next)
	metav1.SetMetaDataAnnotation(&o.ObjectMeta, v1alpha1.RotationAnnotation, nextProgress)
	return o
}

// rotate takes the secrets and the value of the rotation annotation, and returns their next values.
func (k *secretKeeper) rotate(now time.Time, s model.Secrets, progress string) (model.Secrets, string) {
	step := s.RotationStep()
	if step == 0 && !strings.HasPrefix(progress, rotationStep) {
		if progress == "" || progress == rotationDone {
			return s, progress
		}
		return model.Secrets{Current: s.Current, Next: newSecret()}, progressOf(1, nil)
	}
	if behind := k.behind(step); len(behind) > 0 {
		k.reached = model.Secrets{}
		return s, progressOf(step, behind)
	}
	if k.reached != s {
		k.reached, k.since = s, now
	}
	switch {
	case now.Sub(k.since) < stepDelay:
		return s, progressOf(step, nil)
	case step == 1:
		return model.Secrets{Current: s.Next, Previous: s.Current}, progressOf(2, nil)
	case step == 2:
		return model.Secrets{Current: s.Current}, progressOf(0, nil)
	}
	return s, rotationDone
}

// behind returns the sorted names of the nodes that have not reported a step. It omits the nodes that are
// down, and those on which no agent has ever run.
func (k *secretKeeper) behind(step int) (names []string) {
	for name, n := range k.Source.Nodes() {
		if n.Receives != nil && n.Receives.RotationStep != step && (!n.Dead || k.MayForward(name)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// progressOf describes a step of a rotation and the nodes that it waits for. The step 0 is the last one.
func progressOf(step int, behind []string) string {
	text := fmt.Sprintf("%s%d of 3", rotationStep, cmp.Or(step, 3))
	if len(behind) > 0 {
		text += ": waiting for " + strings.Join(behind[:min(len(behind), maxNamedNodes)], ", ")
	}
	if len(behind) > maxNamedNodes {
		text += " and others"
	}
	return text
}

// newSecret returns a random secret that is not zero.
func newSecret() model.Secret {
	var b [8]byte
	for b == [8]byte{} {
		_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
	}
	return model.Secret(binary.BigEndian.Uint64(b[:]))
}
