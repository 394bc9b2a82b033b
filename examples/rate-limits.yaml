# Rate limiting: each interface in this Network may receive 1 Gbit/s and send 200 Mbit/s.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: shared}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.21.0.0/24]
  attachmentDefinitions: Generate
  bandwidth: {ingress: 1G, egress: 200M}
  grants: # as an exception, file servers may send 5 Gbit/s
  - {namespaces: [default], podLabels: {app: files}, bandwidth: {egress: 5G}}
---
# A pod can request a lower limit, but not a higher one.
apiVersion: v1
kind: Pod
metadata:
  name: backup
  annotations:
    picot.dev/networks: '[{"name": "shared", "bandwidth": {"egressRate": "50M"}}]'
    # Multus accepts only plain numbers.
    k8s.v1.cni.cncf.io/networks: '[{"name": "shared", "bandwidth": {"egressRate": 50000000}}]'
spec:
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: file-server
  labels: {app: files}
  annotations:
    picot.dev/networks: shared
    k8s.v1.cni.cncf.io/networks: shared
spec:
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
