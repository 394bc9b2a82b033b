{{- if include "picot.natEnabled" . }}
# picot-nat runs the routers of the Networks with spec.nat (docs/guides/router.md). It has an account of its own, because
# neither the agents nor the controller may start pods. The policies in nat-policies.yaml narrow its rights.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-nat
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-nat
rules:
- apiGroups: [picot.dev]
  resources: [networks, networkendpoints]
  verbs: [list, watch]
- apiGroups: [picot.dev]
  resources: [networks/status]
  verbs: [patch]
# The policy picot-nat refuses every use of this right. It exists because the policy of examples/tenant-networks.yaml
# takes an account without it for a tenant, and refuses its writes of a Network's status.
- apiGroups: [picot.dev]
  resources: [networks]
  verbs: [update]
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io]
  resources: [servicecidrs]
  verbs: [list]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  resourceNames: [kubernetes] # the addresses of the API server, which need not run on a Node
  verbs: [get]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-nat
  namespace: picot-nat
rules:
- apiGroups: [apps]
  resources: [replicasets]
  verbs: [list, watch, create, update, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list, watch, create, update, delete]
- apiGroups: [""]
  resources: [pods, podtemplates, configmaps, resourcequotas]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [cluster-addresses]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-nat
  namespace: picot-nat
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-nat
subjects:
- kind: ServiceAccount
  name: picot-nat
  namespace: {{ .Release.Namespace }}
---
{{ include "picot.optionalController" (dict "chart" . "command" "nat" "resources" (include "picot.nat" . | fromJson).resources) }}
{{- end }}
