// SPDX-License-Identifier: Apache-2.0

package e2ecluster

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"text/template"
	"time"

	"picot.dev/picot/internal/lab/testnet"
)

// podInterface is KubeVirt's name for the pod's interface in the network that the example's VM calls "lan": "pod" and
// the first 11 hex digits of that name's SHA-256.
const podInterface = "pod094a367b026"

// buildGuest returns a directory with the guest and its launcher.
func buildGuest(t *testing.T) string {
	t.Helper()
	files := t.TempDir()
	if out, err := exec.Command("testdata/vm/build", files).CombinedOutput(); err != nil {
		t.Fatalf("build the guest: %v\n%s", err, out)
	}
	return files
}

// kubeVirt does for the VM of examples/virtual-machine.yaml what KubeVirt's controllers would do. It writes Pods and
// KubeVirt's own kinds, and never an object of picot.
type kubeVirt struct {
	c           *cluster
	files       string // the result of buildGuest
	binding     string
	instanceUID string    // the UID of the VirtualMachineInstance
	pods        int       // how many launcher pods it has created
	running     *launcher // the pod in which the guest runs
}

// installKubeVirt installs picot with Multus, and stubs of KubeVirt's kinds. The caller must set the binding.
func (c *cluster) installKubeVirt(t *testing.T) *kubeVirt {
	t.Helper()
	c.installWithMultus(t)
	const stubs = " -f k8s/apitest/testdata/kubevirt.yaml"
	c.run(t, "kubectl apply"+stubs+"; kubectl wait --for=condition=Established"+stubs)
	t.Cleanup(func() { c.try("kubectl delete" + stubs) })
	return &kubeVirt{c: c, files: buildGuest(t)}
}

// launcher is a launcher pod with its QEMU. The exported fields fill testdata/vm/pod.yaml.
type launcher struct {
	*qemu
	Name, Node, Binding, Interface, Files, InstanceUID string
	SourceNode, Migration, MigrationUID                string // only in the target of a migration
}

// start starts the VM on a node.
func (k *kubeVirt) start(t *testing.T, node string) {
	t.Helper()
	k.instanceUID = k.c.run(t, `kubectl create -o jsonpath={.metadata.uid} -f - <<<"{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, metadata: {name: fedora,
		ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachine, name: fedora, controller: true, blockOwnerDeletion: true,
		uid: $(kubectl get virtualmachine fedora -o jsonpath={.metadata.uid})}]}}"`)
	k.running = k.launch(t, &launcher{Node: node})
	k.c.run(t, "kubectl label pod "+k.running.Name+" kubevirt.io/nodeName="+node)
}

// stop stops the VM, and waits until its pods and their endpoints are gone.
func (k *kubeVirt) stop(t *testing.T) {
	t.Helper()
	k.c.run(t, "kubectl delete virtualmachineinstance fedora; kubectl delete pods -l kubevirt.io=virt-launcher --ignore-not-found")
	k.c.await(t, `[ -z "$(kubectl get nep -o name | grep virt-launcher)" ]`)
}

// launch creates a launcher pod, and waits until its QEMU runs.
func (k *kubeVirt) launch(t *testing.T, l *launcher) *launcher {
	t.Helper()
	k.pods++
	l.Name = fmt.Sprintf("virt-launcher-fedora-%d", k.pods)
	l.Binding, l.Interface, l.Files, l.InstanceUID = k.binding, podInterface, k.files, k.instanceUID
	pod, err := template.ParseFiles("testdata/vm/pod.yaml")
	testnet.Must(t, err)
	var manifest strings.Builder
	testnet.Must(t, pod.Execute(&manifest, l))
	k.c.run(t, "kubectl create -f - <<'END'\n"+manifest.String()+"END")
	l.qemu = dialQEMU(t, k.files+"/"+l.Name)
	return l
}

// beginMigration creates a target pod on the other node, and starts to copy the guest to it.
func (k *kubeVirt) beginMigration(t *testing.T, tr *traffic) (target *launcher) {
	t.Helper()
	source := k.running
	target = &launcher{Node: nodes[0], SourceNode: source.Node, Migration: fmt.Sprint("migration-", k.pods)}
	target.MigrationUID = k.c.run(t, `kubectl create -o jsonpath={.metadata.uid} -f - <<<"{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstanceMigration,
		metadata: {name: `+target.Migration+`}, spec: {vmiName: fedora}}"`)
	if target.Node == source.Node {
		target.Node = nodes[1]
	}
	tr.watch(t, k.launch(t, target).netns)
	source.beginMigration(t, target.qemu)
	return target
}

// endMigration marks the target pod as the one that runs the guest. The source pod ends, and stays as Succeeded.
func (k *kubeVirt) endMigration(t *testing.T, target *launcher) {
	t.Helper()
	k.c.run(t, fmt.Sprintf(`kubectl patch pod %s -p '{"metadata": {"labels": {"kubevirt.io/nodeName": %q},
		"annotations": {"kubevirt.io/migration-target-ready-timestamp": %q}}}'`, target.Name, target.Node, time.Now().UTC()))
	k.running.quit(t)
	k.awaitEnd(t, k.running)
	k.running = target
}

// awaitEnd waits until the kubelet has ended a pod whose QEMU has exited.
func (k *kubeVirt) awaitEnd(t *testing.T, l *launcher) {
	t.Helper()
	k.c.run(t, "kubectl wait --timeout=4m --for=condition=PodReadyToStartContainers=false pod/"+l.Name)
}
