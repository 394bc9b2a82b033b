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
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/client"
	"picot.dev/picot/k8s/resolve"
)

// secretCache watches the Secret of the UDP transport. It also runs while the replica stands by, so that every
// replica can restore the value of an emptied Secret.
type secretCache struct {
	*client.Informer[*corev1.Secret]
	namespace string
	lastValid atomic.Pointer[model.Secrets] // nil until the Secret was valid once
}

func newSecretCache(api *client.Client, namespace string, log *slog.Logger) *secretCache {
	c := &secretCache{namespace: namespace}
	c.Informer = client.NewInformer(api.Core().Secrets(namespace), client.InformerOptions[*corev1.Secret]{
		FieldSelector: "metadata.name=" + resolve.SecretName, Log: log,
		Changed: func(o *corev1.Secret, _ bool) {
			if s, problems := resolve.ParseSecret(o); len(o.Data) > 0 && len(problems) == 0 {
				c.lastValid.Store(&s)
			}
		},
	})
	return c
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

// The controller writes these values into the annotation [v1alpha1.RotationAnnotation]. Any other value
// starts a rotation.
const (
	rotationStep = "step " // the prefix of the progress, as in "step 1 of 3: waiting for node-b"
	rotationDone = "done"
)

// secretKeeper fills the Secret of the UDP transport and takes it through the steps of a rotation (see
// [model.Secrets]). The keys of the Secret show the current step, so the next active replica continues a
// rotation. Each write requires the resourceVersion that was read, so two replicas cannot overwrite each other.
type secretKeeper struct {
	cache   *secretCache
	behind  func(step int) (names []string, known bool) // see nodes.behind
	failure finding.Latest                              // holds a finding while writes fail
	client  *client.Client
	log     *slog.Logger
	// All nodes have reported the step of the secrets "reached" since the time "since".
	reached model.Secrets
	since   time.Time
}

// run maintains the Secret until ctx ends.
func (k *secretKeeper) run(ctx context.Context) {
	for ok := true; ok; ok = retry.Sleep(ctx, secretInterval) {
		k.failure.Set(k.write(ctx)...)
	}
}

// write stores the next state of the Secret, if there is one. It returns a finding if that fails.
func (k *secretKeeper) write(ctx context.Context) finding.List {
	o := k.decide(time.Now())
	if o == nil {
		return nil
	}
	_, err := k.client.Core().Secrets(o.Namespace).Update(ctx, o, metav1.UpdateOptions{})
	if err == nil {
		k.log.Info("wrote the Secret of the UDP transport", "rotation", cmp.Or(o.Annotations[v1alpha1.RotationAnnotation], "none"))
	}
	if client.IgnoreOutdated(err) == nil {
		return nil
	}
	return finding.List{{
		Code: finding.SecretNotWritten, Object: model.Ref{Kind: resolve.KindSecret, Namespace: o.Namespace, Name: o.Name}, Severity: finding.Problem,
		Cause: fmt.Sprintf("the controller cannot write it: %v", err), Remedy: requestRemedy(err),
	}}
}

// decide returns the next state of the Secret, or nil if the Secret needs no write. It leaves a missing or
// invalid Secret to the user.
func (k *secretKeeper) decide(now time.Time) *corev1.Secret {
	old, exists := k.cache.Get(k.cache.namespace + "/" + resolve.SecretName)
	if !exists {
		return nil
	}
	o := old.DeepCopy()
	if len(old.Data) == 0 {
		o.Data = resolve.SecretData(*cmp.Or(k.cache.lastValid.Load(), &model.Secrets{Current: newSecret()}))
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
	behind, known := k.behind(step)
	if !known {
		return s, progress
	}
	if len(behind) > 0 {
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
// down, and those on which no agent has ever run. The result "known" is false while the cache of SRv6Nodes is
// incomplete.
func (n *nodes) behind(step int) (names []string, known bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, x := range n.stored {
		if r := x.parsed.Receives; r != nil && r.RotationStep != step && n.mayForward(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, n.watching[srv6Nodes]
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
