# A user who may view the cluster's objects, or a namespace's, may also view picot's.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [picot.dev]
  resources: [networks, networkendpoints, fdbentries, neighbors, srv6nodes]
  verbs: [get, list, watch]
- apiGroups: [k8s.cni.cncf.io]
  resources: [multi-networkpolicies]
  verbs: [get, list, watch]
---
# A user who may edit a namespace may release its reservations. The policy picot-endpoint-writers protects
# the other endpoints. That user may also write MultiNetworkPolicies, like NetworkPolicies.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [delete]
- apiGroups: [k8s.cni.cncf.io]
  resources: [multi-networkpolicies]
  verbs: [create, update, patch, delete, deletecollection]
---
# All that "kubectl picot status" needs. It shows every tenant, so it is not part of the role view.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-status
rules:
- apiGroups: [picot.dev]
  resources: [networks, networkendpoints]
  verbs: [list]
- apiGroups: [coordination.k8s.io]
  resources: [leases] # the agents and the controller write their findings there
  verbs: [get, list]
- apiGroups: [""]
  resources: [nodes, pods, services, events]
  verbs: [list]
- apiGroups: [apps]
  resources: [daemonsets]
  verbs: [list]
{{- if include "picot.natEnabled" . }}
- apiGroups: [""]
  resources: [podtemplates] # it shows which routers are outdated
  resourceNames: [router]
  verbs: [get]
{{- end }}
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterrolebindings] # it names picot's namespace
  resourceNames: [picot-agent, picot-gateway]
  verbs: [get]
