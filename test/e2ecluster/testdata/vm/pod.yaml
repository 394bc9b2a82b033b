# A Go template of a patch for a launcher pod that KubeVirt made (k8s/apitest/testdata/kubevirt). It replaces the names and
# UIDs, and mounts the node's programs in place of KubeVirt's image. The pod keeps its user and its capabilities.
metadata:
  name: {{.Name}}
  uid: null
  labels:
    kubevirt.io/created-by: {{.InstanceUID}}
    kubevirt.io/nodeName: {{or .SourceNode "null"}}
    kubevirt.io/migrationJobUID: {{or .MigrationUID "null"}}
    {{- range $key, $value := .Template.Labels}}
    {{$key}}: {{printf "%q" $value}}
    {{- end}}
  annotations:
    k8s.v1.cni.cncf.io/network-status: null
    k8s.v1.cni.cncf.io/networks: '[{"name":"{{.Network}}","namespace":"default","interface":"{{.Interface}}"}]'
    kubevirt.io/migrationJobName: {{or .Migration "null"}}
    {{- range $key, $value := .Template.Annotations}}
    {{$key}}: {{printf "%q" $value}}
    {{- end}}
  ownerReferences:
  - $patch: replace
  - {apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: {{.VM}}, uid: {{.InstanceUID}}, controller: true, blockOwnerDeletion: true}
spec:
  nodeName: {{.Node}}
  initContainers: null # it only prints the console
  containers:
  - name: compute
    image: busybox:1.35
    # The pod ends as Succeeded, however QEMU ends.
    command: [/usr/bin/bash, -c, 'trap "exit 0" TERM; "$@" & wait', "-",
      /vm/launcher, {{.Name}}, {{.Interface}}{{if .SourceNode}}, -incoming, defer{{else}}, -S{{end}}]
    resources: # no device plugin runs
      limits: null
      requests: {devices.kubevirt.io/tun: null, memory: null}
    volumeMounts:
    - {name: vm, mountPath: /vm}
    - {name: usr, mountPath: /usr, readOnly: true}
    - {name: usr, mountPath: /lib, subPath: lib, readOnly: true}
    - {name: usr, mountPath: /lib64, subPath: lib64, readOnly: true}
  volumes:
  - {name: vm, hostPath: {path: {{.Files}}}}
  - {name: usr, hostPath: {path: /usr}}
status: null
