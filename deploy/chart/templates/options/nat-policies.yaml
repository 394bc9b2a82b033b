{{- if include "picot.natEnabled" . }}
{{- $label := include "picot.natLabel" . }}
{{- $foreign := "the namespace picot-nat was not created for picot's routers: ask an administrator to disable nat.enabled, or to replace that namespace (docs/guides/install-without-helm.md#internet-access)" }}
# picot-nat narrows the rights of that account to the fields and objects that it manages.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-nat
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Exact
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks, networks/status]
      operations: [UPDATE]
    - apiGroups: [apps]
      apiVersions: ["*"]
      resources: [replicasets]
      operations: [CREATE, UPDATE, DELETE]
    - apiGroups: [policy]
      apiVersions: ["*"]
      resources: [poddisruptionbudgets]
      operations: [CREATE, UPDATE]
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [configmaps, events]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: nat
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-nat'
  variables:
  {{- include "picot.metadataVariables" . | trim | nindent 2 }}
  - name: new
    expression: dyn(object)
  - name: old
    expression: dyn(oldObject)
  validations:
  - expression: >-
      variables.resource != 'networks' || request.?subResource.orValue('') == 'status' &&
      [variables.new, variables.old].all(n, n.?status.orValue({}).all(k,
      k == 'conditions' || variables.new.?status[?k] == variables.old.?status[?k])) &&
      variables.new.?status.?conditions.orValue([]).filter(c, c.type != 'NATReady') ==
      variables.old.?status.?conditions.orValue([]).filter(c, c.type != 'NATReady')
    message: picot-nat writes only the condition NATReady of a Network
  # The routers read this ConfigMap and the administrator's lists as one directory.
  - expression: >-
      variables.resource != 'configmaps' ||
      [variables.new, variables.old].all(m, m.?data.orValue({}).all(k, k == 'cluster' || variables.new.?data[?k] == variables.old.?data[?k])) &&
      variables.new.?binaryData == variables.old.?binaryData && variables.new.?immutable == variables.old.?immutable
    message: picot-nat writes only the key cluster of its ConfigMap
  # Kubernetes evicts no pod that two budgets select. With the Network's name, each router has at most one.
  - expression: >-
      variables.resource != 'poddisruptionbudgets' ||
      variables.new.spec.?selector.orValue({}) == {'matchLabels': {'nat.picot.dev/network': object.metadata.name}} &&
      variables.new.spec.?maxUnavailable.orValue(0) in [1, 2] &&
      variables.new.spec.?unhealthyPodEvictionPolicy.orValue('') == 'AlwaysAllow'
    message: a PodDisruptionBudget of picot-nat selects the routers of its own Network, and allows an eviction
  # kubectl drain refuses a node that has a pod without an owner.
  - expression: >-
      object != null || dyn(request).options.?propagationPolicy.orValue('') != 'Orphan' &&
      !dyn(request).options.?orphanDependents.orValue(false)
    message: picot-nat deletes a ReplicaSet only together with its pods
  - expression: variables.resource != 'leases' || object.metadata.name == 'picot-nat'
    message: picot-nat creates only its own Lease
  - expression: object == null || variables.finalizers.all(f, f in variables.oldFinalizers)
    message: picot-nat adds no finalizer
  - expression: >-
      object == null || variables.owners.all(o, o in variables.oldOwners ||
      variables.resource in ['replicasets', 'poddisruptionbudgets'] && o.apiVersion.startsWith('picot.dev/') &&
      o.kind == 'Network' && o.name == object.metadata.name && !o.?blockOwnerDeletion.orValue(false))
    message: picot-nat gives a ReplicaSet or PodDisruptionBudget no owner but its Network, and other objects none
  {{- include "picot.ownEvents" "picot-nat" | trim | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-nat
spec:
  policyName: picot-nat
  validationActions: [Deny]
---
# picot-nat-routers keeps the account from running anything but the pod of the PodTemplate "router", although Pod Security
# allows every pod in that namespace. The PodTemplate is not the policy's parameter: once a binding with a parameter has
# been deleted, the API server does not refresh that kind until it restarts (kubernetes/kubernetes#130887).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-nat-routers
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: ["*"]
      resources: [replicasets]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: nat
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-nat'
  variables:
  - name: metadata
    expression: dyn(object.spec.template.metadata)
  - name: annotations
    expression: variables.metadata.?annotations.orValue({})
  - name: pod
    expression: dyn(object.spec.template.spec)
  - name: router
    expression: variables.pod.containers[0]
  # Until picot-nat has copied the PodTemplate of an upgrade, a ReplicaSet has the pod of the release before.
  - name: unchanged
    expression: oldObject != null && object.spec.template.spec == oldObject.spec.template.spec
  - name: tolerated
    expression: |-
      [{{ range $i, $t := include "picot.routerTolerations" . | fromJsonArray }}{{ if $i }}, {{ end }}{{ quote $t.key }}{{ end }}]
  validations:
  - expression: namespaceObject.metadata.?labels[?'{{ $label }}'].hasValue()
    message: {{ quote $foreign }}
  - expression: object.spec.replicas <= 2
    message: a Network has at most two routers
  # The labels decide which pods a ReplicaSet adopts, and whether the NetworkPolicy applies.
  - expression: >-
      dyn(object.spec.selector) == {'matchLabels': {'nat.picot.dev/network': object.metadata.name}} &&
      variables.metadata.labels[?'app.kubernetes.io/name'].orValue('') == 'picot-nat-router' &&
      variables.metadata.labels.all(k, k in ['app.kubernetes.io/name', 'nat.picot.dev/network', 'nat.picot.dev/template']) &&
      variables.metadata.all(f, f in ['labels', 'annotations', 'creationTimestamp'])
    message: a router has only the labels of the Network whose name its ReplicaSet has, and no finalizer
  - expression: >-
      variables.annotations[?'picot.dev/router'].orValue('') == 'true' &&
      variables.annotations.all(k, k in ['picot.dev/router', 'picot.dev/next-hop-for'] ||
      k in ['picot.dev/networks', 'k8s.v1.cni.cncf.io/networks'] && variables.annotations[k] == object.metadata.name)
    message: a router joins only the Network whose name its ReplicaSet has
  - expression: >-
      variables.unchanged ||
      variables.pod.all(f, f in ['containers', 'volumes', 'serviceAccount', 'serviceAccountName',
      'automountServiceAccountToken', 'imagePullSecrets', 'priorityClassName', 'nodeSelector', 'affinity', 'tolerations',
      'topologySpreadConstraints', 'restartPolicy', 'dnsPolicy', 'schedulerName', 'securityContext',
      'terminationGracePeriodSeconds']) &&
      size(variables.pod.containers) == 1 && size(variables.pod.securityContext) == 0 && variables.pod.dnsPolicy == 'ClusterFirst' &&
      variables.pod.?serviceAccountName.orValue('') == 'router' && !variables.pod.?automountServiceAccountToken.orValue(true)
    message: picot-nat runs only the chart's pod
  # The anti-affinity of a running pod keeps other pods off its node.
  - expression: >-
      variables.unchanged ||
      variables.pod.?priorityClassName.orValue('') == 'picot-non-preempting' && variables.pod.terminationGracePeriodSeconds <= 30 &&
      variables.pod.?affinity.orValue({}).all(f, f == 'nodeAffinity') &&
      variables.pod.?tolerations.orValue([]).all(t, t.?key.orValue('') in variables.tolerated) &&
      variables.router.resources == {'requests': {'cpu': '10m', 'memory': '32Mi'}}
    message: a router has the priority, tolerations, resources and grace period of the chart's pod
  - expression: >-
      variables.unchanged ||
      variables.pod.?volumes.orValue([]).map(v, v.?projected.?sources.orValue([])) ==
      [[{'configMap': {'name': 'cluster-addresses'}}, {'configMap': {'name': 'destinations'}}]] &&
      variables.router.?volumeMounts.orValue([]) == [{'name': dyn('config'), 'mountPath': dyn('/config'), 'readOnly': dyn(true)}] &&
      variables.router.terminationMessagePath == '/dev/termination-log'
    message: a router mounts only its two ConfigMaps
  - expression: >-
      variables.unchanged || variables.router.?image.orValue('') == {{ include "picot.imageName" . | quote }}
    message: a router has only the image of the installed chart
  - expression: >-
      variables.unchanged ||
      variables.router.all(f, f in ['name', 'image', 'imagePullPolicy', 'args', 'resources', 'readinessProbe',
      'securityContext', 'volumeMounts', 'terminationMessagePath', 'terminationMessagePolicy']) &&
      variables.router.?args.orValue([]) == ['router', '--config=/config'] &&
      variables.router.?readinessProbe.?tcpSocket.orValue({}) == {'port': 9417} &&
      variables.router.?securityContext.orValue({}) == {'allowPrivilegeEscalation': dyn(false), 'readOnlyRootFilesystem': dyn(true),
      'seccompProfile': dyn({'type': 'RuntimeDefault'}), 'capabilities': dyn({'drop': ['ALL'], 'add': ['NET_ADMIN']})}
    message: picot-nat runs only picot router, with the capability NET_ADMIN
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-nat-routers
spec:
  policyName: picot-nat-routers
  validationActions: [Deny]
---
# The agents trust the namespace by its name, and only Helm can check who has created it. If it is another owner's,
# picot-nat-namespace keeps its pods out of all Networks.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-nat-namespace
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: picot-nat}
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networkendpoints]
      operations: [CREATE]
  validations:
  - expression: namespaceObject.metadata.?labels[?'{{ $label }}'].hasValue()
    message: {{ quote $foreign }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-nat-namespace
spec:
  policyName: picot-nat-namespace
  validationActions: [Deny]
{{- end }}
