# A pod as KubeVirt creates it for the VM of examples/virtual-machine.yaml, as a Go template. In place of KubeVirt's
# image it mounts the node's programs.
apiVersion: v1
kind: Pod
metadata:
  name: {{.Name}}
  labels:
    kubevirt.io: virt-launcher
    kubevirt.io/created-by: {{.InstanceUID}}
    vm.kubevirt.io/name: fedora
    vmi.kubevirt.io/id: fedora
    {{- if .SourceNode}}
    kubevirt.io/nodeName: {{.SourceNode}}
    kubevirt.io/migrationJobUID: {{.MigrationUID}}
    {{- end}}
  annotations:
    kubevirt.io/domain: fedora
    k8s.v1.cni.cncf.io/networks: '[{"name": "machines", "namespace": "default", "interface": "{{.Interface}}"}]'
    {{- if .SourceNode}}
    kubevirt.io/migrationJobName: {{.Migration}}
    {{- end}}
  ownerReferences:
  - {apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: fedora, uid: {{.InstanceUID}}, controller: true, blockOwnerDeletion: true}
spec:
  nodeName: {{.Node}}
  hostname: fedora
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  containers:
  - name: compute
    image: busybox:1.35
    command: [/vm/launcher, {{.Name}}, {{.Binding}}, {{.Interface}}{{if .SourceNode}}, -incoming, defer{{end}}]
    securityContext: {privileged: true}
    volumeMounts:
    - {name: vm, mountPath: /vm}
    - {name: usr, mountPath: /usr, readOnly: true}
    - {name: usr, mountPath: /lib, subPath: lib, readOnly: true}
    - {name: usr, mountPath: /lib64, subPath: lib64, readOnly: true}
  volumes:
  - {name: vm, hostPath: {path: {{.Files}}}}
  - {name: usr, hostPath: {path: /usr}}
