# A Network with two IPv4 subnets, and workloads that choose their addresses in it. The test scales most of them up.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: red}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}
  prefixes: [10.0.0.0/24, 10.0.1.0/24, "fd00::/64"]
  gateway: {addresses: [10.0.0.1, 10.0.1.1]}
  allocation: {exclude: [10.0.0.240/28]}
  grants:
  - {namespaces: [shop], podLabels: {choice: any}, chooseAddress: Any}
  - {namespaces: [shop], podLabels: {choice: none}, chooseAddress: None}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: plain, namespace: shop}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: plain}}
  template:
    metadata:
      labels: {app: plain}
      annotations:
        picot.dev/networks: red
        k8s.v1.cni.cncf.io/networks: red
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations:
        picot.dev/networks: red
        k8s.v1.cni.cncf.io/networks: red
        picot.dev/allocate-from: red=10.0.1.13, red=10.0.1.11, red=10.0.1.12
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations:
        picot.dev/networks: red
        k8s.v1.cni.cncf.io/networks: red
        picot.dev/allocate-from: red=10.0.1.0/24
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
