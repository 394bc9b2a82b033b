# Isolation rules that allow traffic between frontends and databases in the same namespace. Frontends
# cannot reach other frontends, and databases cannot reach other databases. Each rule allows one
# direction, so two-way traffic requires two rules.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: shop}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}
  prefixes: [10.15.0.0/24]
  attachmentDefinitions: Generate
  isolation:
    allow:
    - from: [{sameNamespace: true, podSelector: {matchLabels: {app: frontend}}}]
      to: [{sameNamespace: true, podSelector: {matchLabels: {app: database}}}]
    - from: [{sameNamespace: true, podSelector: {matchLabels: {app: database}}}]
      to: [{sameNamespace: true, podSelector: {matchLabels: {app: frontend}}}]
---
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Pod
metadata:
  name: frontend
  namespace: shop
  labels: {app: frontend}
  annotations:
    picot.dev/networks: shop
    k8s.v1.cni.cncf.io/networks: shop
spec:
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: database
  namespace: shop
  labels: {app: database}
  annotations:
    picot.dev/networks: shop
    k8s.v1.cni.cncf.io/networks: shop
spec:
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
