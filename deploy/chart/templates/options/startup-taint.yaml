{{- if and .Values.agent.enabled (get (.Values.settings | default dict) "remove-startup-taint") }}
# The right that the setting remove-startup-taint needs (docs/guides/install.md#new-nodes), and a policy that
# limits it to removing that taint from the agent's own node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-startup-taint
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [nodes]
      operations: [UPDATE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-agent'
  validations:
  - expression: >-
      object.metadata.name in request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([])
    message: an agent writes only its own Node
  - expression: >-
      object.spec.?taints.orValue([]) == oldObject.spec.?taints.orValue([]).filter(t, t.key != 'picot.dev/agent-not-ready') &&
      {{- include "picot.changesOnly" "taints" | nindent 6 }}
    message: an agent only removes the taint picot.dev/agent-not-ready of a Node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-startup-taint
spec:
  policyName: picot-startup-taint
  validationActions: [Deny]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-startup-taint
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-startup-taint
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-startup-taint
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: {{ .Release.Namespace }}
{{- end }}
