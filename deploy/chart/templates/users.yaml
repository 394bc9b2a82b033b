# Who may view or edit the cluster's objects, or a namespace's, may do the same with picot's.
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
---
# Endpoints belong to a namespace; networks and nodes to the cluster's administrators.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [create, update, patch, delete, deletecollection]
