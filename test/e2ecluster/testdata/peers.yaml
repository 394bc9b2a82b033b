# Pods in two networks and two segments. In the network east the segments do not reach each other.
# One annotation is for the plain overlay, the other for Multus.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: east}
spec:
  namespaceSelector: {}
  id: 1001
  prefixes: [10.101.0.0/24, "fd00:101::/64"]
  segments: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: peers}}, ids: [7, 8]}]
  isolation:
    default: allow
    rules:
    - {from: [7], to: [8]}
    - {from: [8], to: [7]}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: west}
spec:
  namespaceSelector: {}
  id: 1002
  prefixes: [10.102.0.0/24, "fd00:102::/64"]
  segments: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: peers}}, ids: [7, 8]}]
---
apiVersion: v1
kind: Namespace
metadata: {name: peers}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: peers, namespace: peers}
spec:
  replicas: 0
  selector:
    matchLabels: {segment: "7"}
  template:
    metadata:
      labels: {segment: "7"}
      annotations: {picot.dev/networks: "east, west", k8s.v1.cni.cncf.io/networks: "east, west"}
    spec:
      terminationGracePeriodSeconds: 0
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {segment: "7"}}}
      containers:
      - name: peer
        image: picot.dev/peer:test
        command: [/peer, serve]
        resources: {requests: {cpu: 10m}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: peers}
spec:
  replicas: 0
  podManagementPolicy: Parallel
  selector:
    matchLabels: {segment: "8"}
  template:
    metadata:
      labels: {segment: "8"}
      annotations: {picot.dev/networks: "east, west", k8s.v1.cni.cncf.io/networks: "east, west", picot.dev/segment: "8"}
    spec:
      terminationGracePeriodSeconds: 0
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {segment: "8"}}}
      containers:
      - {name: peer, image: "picot.dev/peer:test", command: [/peer, serve], resources: {requests: {cpu: 10m}}}
