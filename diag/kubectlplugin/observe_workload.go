// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/control/status"
)

// selectWorkload narrows a filter to the workload that the flag --pod names, if any. Unlike findWorkload it needs no
// running pod, because the agents remember the drops of deleted ones.
func (c *cluster) selectWorkload(ctx context.Context, f *status.Filter, text string) error {
	if text == "" {
		return nil
	}
	asked, err := parseObserved(text, c.namespace)
	if err != nil {
		return cli.ErrorIn(err, "--pod")
	}
	if f.Namespace != "" && f.Namespace != asked.namespace {
		return fmt.Errorf("--pod %s is in namespace %s, but --namespace is %s: give only one namespace", text, asked.namespace, f.Namespace)
	}
	w := &asked
	var object []byte
	if !asked.isSingle() {
		w, object, err = c.lookUp(ctx, &asked)
	}
	switch {
	case w == nil && asked.kind.name == "" && (err == nil || apierrors.IsForbidden(err)):
		f.Namespace = asked.namespace
		f.Pod = asked.name
		return f.Check()
	case err != nil:
		return err
	case w == nil:
		return c.noSuchWorkload(ctx, &asked)
	}
	f.Namespace = w.namespace
	switch {
	case w.isSingle():
		f.Pod = w.name
	case w.hostname != "":
		if err := c.findPods(ctx, w, object); err != nil {
			return err
		}
		f.Pod = cmp.Or(vmOfPod(&w.pods[0]), w.pods[0].Name)
	default:
		return addSelector(f, w, object)
	}
	f.Exact = true
	return nil
}

// parseObserved is like parseWorkload. It also takes vm/NAMESPACE/NAME, as the output has it, and the start of a name.
func parseObserved(text, namespace string) (workload, error) {
	whole := strings.TrimRight(text, "-")
	w, err := parseWorkload(whole, namespace)
	parts := strings.Split(whole, "/")
	if err != nil && len(parts) == 3 && parts[0] == "vm" {
		w, err = parseWorkload(parts[1]+"/vm/"+parts[2], namespace)
	}
	w.name += text[len(whole):]
	return w, err
}

// isSingle reports whether the workload is a pod, a VM or an endpoint, whose name the flows have.
func (w *workload) isSingle() bool { return w.kind.name == "Pod" || w.isVM() || w.kind.isEndpoint() }

// addSelector narrows a filter to the pods that a workload selects. object is the workload's JSON.
func addSelector(f *status.Filter, w *workload, object []byte) error {
	selector, err := w.selector(object)
	if err != nil || selector.Empty() {
		return err
	}
	for i := range f.Labels {
		f.Labels[i] += "," + selector.String()
	}
	if len(f.Labels) == 0 {
		f.Labels = []string{selector.String()}
	}
	return nil
}
