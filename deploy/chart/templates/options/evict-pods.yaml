{{- if get (include "picot.settings" . | fromYaml) "evict-pods" }}
# The right that the setting evict-pods needs (docs/cni.md). An Eviction does not name the
# pod's node, so no policy can hold an agent to its own: with this file the token of any
# agent can evict any pod, within the PodDisruptionBudgets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-evict-pods
rules:
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-evict-pods
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-evict-pods
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: {{ .Release.Namespace }}
{{- end }}
