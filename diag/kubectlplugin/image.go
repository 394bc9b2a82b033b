// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/internal/model"
)

// agentPod returns the pod of an agent, whose image the test pods run too. As a side effect it records whether
// Multus attaches pods to networks in this cluster. It returns an error if picot attaches no pods.
func (t *connectivity) agentPod(ctx context.Context) (*corev1.Pod, error) {
	a := t.agents[0]
	p, err := t.core.Pods(a.namespace).Get(ctx, a.pod, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	if slices.Contains(p.Spec.Containers[0].Args, "--cni=false") {
		return nil, model.Fault{
			Cause:  "this command starts pods, but picot was installed with cni.enabled=false",
			Remedy: "use kubectl picot status and trace instead",
		}
	}
	for _, c := range p.Spec.InitContainers {
		t.multus = t.multus || slices.Contains(c.Args, "--chain=false")
	}
	return p, nil
}

// pullSecrets returns the imagePullSecrets of the test pods. The kubelet gives an image that it pulled with
// credentials only to pods that have them too, and a pod can use only the Secrets of its own namespace.
//
// So pullSecrets copies the agents' Secrets into the test's own namespace. It never copies them into an existing
// one, whose users could read them. A missing Secret is no error, because the nodes may not need it.
func (t *connectivity) pullSecrets(ctx context.Context, agentPod *corev1.Pod) (usable []corev1.LocalObjectReference) {
	for _, ref := range agentPod.Spec.ImagePullSecrets {
		var err error
		remedy := "if they cannot pull their image, run the test as a user who may read and create that Secret"
		if t.guest == "" {
			err = t.copySecret(ctx, agentPod.Namespace, ref.Name)
		} else {
			_, err = t.core.Secrets(t.name).Get(ctx, ref.Name, metav1.GetOptions{})
			remedy = "if they cannot pull their image, create that Secret in namespace " + t.name
		}
		// A pod may use a Secret that the user may not read.
		if err == nil || (t.guest != "" && apierrors.IsForbidden(err)) {
			usable = append(usable, ref)
			continue
		}
		t.progress("the pods lack the agents' pull secret %s: %v: %s", ref.Name, err, remedy)
	}
	return usable
}

func (t *connectivity) copySecret(ctx context.Context, from, name string) error {
	s, err := t.core.Secrets(from).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	_, err = t.core.Secrets(t.name).Create(ctx, &corev1.Secret{Name: name, Type: s.Type, Data: s.Data}, metav1.CreateOptions{})
	return err
}
