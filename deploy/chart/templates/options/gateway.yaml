{{- if .Values.gateway.enabled }}
# The objects that the OVN gateway reads; it writes none. It shares the service account of the agent's pod.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-gateway
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
- apiGroups: [k8s.ovn.org]
  resources: [uplinkstates, userdefinednetworks, clusteruserdefinednetworks]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-gateway
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-gateway
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: {{ .Release.Namespace }}
{{- end }}
