# Two pods in an IPv4 Network. The guide docs/guides/networks.md#enable-ipv6-or-dual-stack adds IPv6 to this Network.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: dual}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.25.0.0/24] # with IPv6: [10.25.0.0/24, "fd00:25::/64"]
  attachmentDefinitions: Generate
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: dual}
spec:
  replicas: 2
  serviceName: dual
  selector: {matchLabels: {app: dual}}
  template:
    metadata:
      labels: {app: dual}
      annotations:
        picot.dev/networks: dual
        k8s.v1.cni.cncf.io/networks: dual
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
