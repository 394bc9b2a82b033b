{{- if and .Values.agent.enabled .Values.names.enabled }}
# picot-names writes the EndpointSlices of the Services that name a Network (docs/guides/names.md). It has
# an account of its own, because neither the agents nor the controller may have that right.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-names
  namespace: {{ .Release.Namespace }}
---
# The policy keeps the account from redirecting a cluster IP: it can change no slice of another
# program, and kube-proxy ignores slices with the label service.kubernetes.io/headless.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-names
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Exact
    resourceRules:
    - apiGroups: [discovery.k8s.io]
      apiVersions: ["*"]
      resources: [endpointslices]
      operations: [CREATE, UPDATE, DELETE]
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [events]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: names
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-names'
  validations:
  - expression: >-
      request.resource.resource != 'endpointslices' || [object, oldObject].all(o, o == null ||
      o.metadata.?labels[?'endpointslice.kubernetes.io/managed-by'].orValue('') == 'picot.dev')
    message: picot-names writes only EndpointSlices that picot.dev manages
  - expression: >-
      request.resource.resource != 'endpointslices' || object == null ||
      object.metadata.?labels[?'service.kubernetes.io/headless'].hasValue()
    message: picot-names writes only EndpointSlices with the label service.kubernetes.io/headless
  - expression: request.resource.resource != 'leases' || object.metadata.name == 'picot-names'
    message: picot-names creates only its own Lease
  - expression: >-
      object == null || object.metadata.?finalizers.orValue([]).all(f, oldObject != null && f in oldObject.metadata.?finalizers.orValue([]))
    message: picot-names adds no finalizer
  {{- include "picot.ownEvents" "picot-names" | trim | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-names
spec:
  policyName: picot-names
  validationActions: [Deny]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-names
rules:
- apiGroups: [""]
  resources: [services, pods]
  verbs: [list, watch]
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch, create, update, delete]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
---
{{ include "picot.optionalController" (dict "chart" . "command" "names" "resources" .Values.names.resources) }}
{{- end }}
