{{- define "picot.imageName" -}}
{{ .Values.image.repository }}:{{ toJson .Values.image.tag | trimAll "\"" }}
{{- end }}

{{- /* The image of a container. */}}
{{- define "picot.image" -}}
image: {{ include "picot.imageName" . }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}

{{- /* The nodes on which the image can run. A pod on any other node would block every rollout. */}}
{{- define "picot.supportedNodes" -}}
- {key: kubernetes.io/arch, operator: In, values: [{{ join ", " .Values.image.architectures }}]}
# Virtual nodes have no host network.
- {key: type, operator: NotIn, values: [virtual-kubelet]}
- {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
{{- end }}

{{- /*
Lets a pod start on a node that is not ready. A node without a pod network never gets ready. So without the CNI plugin
the pod also stays there, or Kubernetes would evict it every five minutes. A dead node has another taint.
*/}}
{{- define "picot.notReadyToleration" -}}
{key: node.kubernetes.io/not-ready, operator: Exists{{ if .Values.cni.enabled }}, effect: NoSchedule{{ end }}}
{{- end }}

{{- /* Lets a pod start on a new node that the controller has tainted. */}}
{{- define "picot.newNodeTaint" }}startup-taint.cluster-autoscaler.kubernetes.io/picot{{ end }}
{{- define "picot.newNodeToleration" -}}
{key: {{ include "picot.newNodeTaint" . }}, operator: Exists}
{{- end }}

{{- /* The list of tolerations in the argument, and the toleration for new nodes unless the list tolerates every taint. */}}
{{- define "picot.withNewNodeToleration" -}}
{{- $list := . | default list }}
{{- if not (has (dict "operator" "Exists") $list) }}{{ $list = include "picot.newNodeToleration" . | fromYaml | append $list }}{{ end }}
{{- toYaml $list }}
{{- end }}

{{- /* The scheduling gate of a DaemonSet's pod. It is empty without a surge, and if no controller could remove it. */}}
{{- define "picot.gate" }}
{{- if and .Values.upgrade.surge .Values.agent.enabled (int .Values.controller.replicas) }}
# With its priority the pod would preempt workloads, so the controller removes this gate only when the pod fits.
schedulingGates: [{name: picot.dev/room}]
{{- end }}
{{- end }}

{{- /*
The rollingUpdate of a Deployment. A new replica takes the place of an old one, so a full cluster does not stop the
rollout. The only replica stays until its replacement is ready.
*/}}
{{- define "picot.replicaUpdate" -}}
{{ include "picot.rollingUpdate" (dict "surge" (and .Values.upgrade.surge (eq (int .Values.controller.replicas) 1)) "pods" 1) }}
{{- end }}

{{- /* A rollingUpdate that replaces "pods" pods at once, with or without "surge". */}}
{{- define "picot.rollingUpdate" -}}
{{- if .surge -}}
{maxSurge: {{ .pods }}, maxUnavailable: 0}
{{- else -}}
{maxSurge: 0, maxUnavailable: {{ .pods }}}
{{- end }}
{{- end }}

{{- /*
The settings are an annotation of the pod, so an old pod keeps its own during a rollout. Without settings there is no
annotation, so that kubectl apply keeps one that was added by hand.

A change of a ConfigMap would reach all pods at once, so after a typo no agent could restart. With an annotation, a change
is an ordinary rollout, and a rollback restores image and settings together. The settings are not arguments of the
container, because kubectl apply of a release's file would reset those.
*/}}
{{- define "picot.settingsAnnotation" -}}
# The annotation picot.dev/settings holds the settings, if there are any (docs/guides/upgrade.md#change-a-setting).
{{- $settings := .Values.settings | default dict }}
{{- if include "picot.natEnabled" . }}{{ $settings = merge (dict "nat" true) $settings }}{{ end }}
{{- with $settings }}
annotations:
  picot.dev/settings: | {{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}

{{- /* The volume with that annotation as a file. The file is empty if the pod has no such annotation. */}}
{{- define "picot.settingsVolume" -}}
- name: config
  downwardAPI:
    items:
    - path: agent.yaml
      fieldRef: {fieldPath: "metadata.annotations['picot.dev/settings']"}
{{- end }}

{{- /* The agent's default memory request. Kubernetes refuses a request above the limit, so a lower limit replaces it. */}}
{{- define "picot.memoryRequest" -}}
{{- $native := .Values.settings | default dict | dig "transport" "" | toString | eq "native" }}
{{- $mebibytes := ternary 800 500 $native }}
{{- $limit := dig "limits" "memory" "" (.Values.resources | default dict) | toString }}
{{- $unit := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 | dig (regexFind "[A-Za-z]*$" $limit) 0 }}
{{- $bytes := regexReplaceAll "[A-Za-z]*$" $limit "" | float64 | mulf $unit }}
{{- if and (gt $bytes 0.0) (lt $bytes (mulf $mebibytes 1048576)) }}{{ $limit }}{{ else }}{{ $mebibytes }}Mi{{ end }}
{{- end }}

{{- /* The variables that the policies in rbac/metadata.yaml share. */}}
{{- define "picot.metadataVariables" }}
- name: resource
  expression: request.resource.resource
- name: owners
  expression: object.metadata.?ownerReferences.orValue([])
- name: oldOwners
  expression: "oldObject == null ? [] : oldObject.metadata.?ownerReferences.orValue([])"
- name: finalizers
  expression: object.metadata.?finalizers.orValue([])
- name: oldFinalizers
  expression: "oldObject == null ? [] : oldObject.metadata.?finalizers.orValue([])"
{{- end }}

{{- /* A policy's condition: an update changes neither the metadata, nor a field of the spec other than the argument. */}}
{{- define "picot.changesOnly" -}}
[object, oldObject].all(o, dyn(o.spec).all(k, k == '{{ . }}' || dyn(object.spec)[?k] == dyn(oldObject.spec)[?k])) &&
['labels', 'annotations', 'ownerReferences', 'finalizers', 'generateName'].all(k, dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])
{{- end }}

{{- /* The path from an object to the manifest that kubectl apply has read. */}}
{{- define "picot.appliedAnnotation" -}}
metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')
{{- end }}

{{- /*
Refuses a label without a value, such as {app:db} without the space. kubectl apply drops such a label before the server
sees it, so a selector would match more, and an endpoint would escape its policies. Only kubectl's annotation shows it.
*/}}
{{- define "picot.appliedLabelsCheck" }}
{{- $applied := include "picot.appliedAnnotation" . }}
- expression: >-
    (oldObject != null && object.{{ $applied }} == oldObject.{{ $applied }}) ||
    !object.{{ $applied }}.matches('"(matchLabels|podLabels)":[{][^{}]*":null[,}]')
  message: >-
    a label in matchLabels or podLabels has no value, and kubectl apply would drop it: write KEY: VALUE with a space
    after the colon, or "" for an empty value
{{- end }}

{{- /* The rule that keeps an account from forging or changing the Events of others. The argument is its name. */}}
{{- define "picot.ownEvents" }}
- expression: >-
    request.resource.resource != 'events' || [object, oldObject].all(e, e == null ||
    e.?source.?component.orValue('') == '{{ . }}' && e.?reportingComponent.orValue('') == '{{ . }}' &&
    !has(e.metadata.finalizers) && !has(e.metadata.ownerReferences))
  message: {{ . }} writes only its own Events, without finalizers and owners
{{- end }}

{{- /*
For each pod with a host path. A node without SELinux ignores it. The level is fixed because these pods share files,
and the runtime would otherwise choose another one for each pod.
*/}}
{{- define "picot.hostAccess" -}}
securityContext:
  seLinuxOptions: {type: spc_t, level: s0} # SELinux denies ordinary containers the node's directories and BPF
{{- end }}
