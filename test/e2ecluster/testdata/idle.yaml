# Idle pods on node1, with five ports each.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: idle1}
spec: {namespaceSelector: {}, prefixes: [10.111.0.0/24, "fd00:111::/64"]}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: idle2}
spec: {namespaceSelector: {}, prefixes: [10.112.0.0/24, "fd00:112::/64"]}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: idle3}
spec: {namespaceSelector: {}, prefixes: [10.113.0.0/24, "fd00:113::/64"]}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: idle4}
spec: {namespaceSelector: {}, prefixes: [10.114.0.0/24, "fd00:114::/64"]}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: idle5}
spec: {namespaceSelector: {}, prefixes: [10.115.0.0/24, "fd00:115::/64"]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: idle}
spec:
  replicas: 0
  selector:
    matchLabels: {app: idle}
  template:
    metadata:
      labels: {app: idle}
      annotations: {picot.dev/networks: "idle1, idle2, idle3, idle4, idle5"}
    spec:
      nodeName: node1
      terminationGracePeriodSeconds: 1
      containers:
      - {name: idle, image: "busybox:1.35", command: [sleep, "86400"]}
