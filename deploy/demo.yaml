# Two Networks, and four pods that are attached to both (docs/guides/install-without-helm.md).
apiVersion: picot.dev/v1alpha1
kind: Network
metadata:
  name: red
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.120.0.0/24, "fd00:100::/64"]
  attachmentDefinitions: Generate
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata:
  name: blue
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.200.0.0/24, "fd00:200::/64"]
  attachmentDefinitions: Generate
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: picot-demo
  namespace: default
spec:
  replicas: 4
  selector:
    matchLabels: {app: picot-demo}
  template:
    metadata:
      labels: {app: picot-demo}
      annotations:
        # The interface net1 is attached to red, and net2 is attached to blue.
        picot.dev/networks: red, blue
        k8s.v1.cni.cncf.io/networks: red, blue
    spec:
      terminationGracePeriodSeconds: 1
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        labelSelector:
          matchLabels: {app: picot-demo}
      containers:
      - name: shell
        image: busybox:1.35
        command: [sleep, "2147483647"]
