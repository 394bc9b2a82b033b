# A Network and a NetworkAttachmentDefinition that replace a configuration of the CNI plugins bridge and
# whereabouts. This example requires Multus (docs/guides/bridge-macvlan-whereabouts.md).
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: storage}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.26.0.0/24]              # replaces "range" of whereabouts
  allocation: {exclude: [10.26.0.0/28]} # replaces "exclude" of whereabouts
---
# The old NetworkAttachmentDefinition has the name storage, so picot cannot generate one of that name.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: storage-picot, namespace: default}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "storage", "type": "picot", "network": "storage"}
---
# This Deployment represents your workload. The guide moves it to the new NetworkAttachmentDefinition.
apiVersion: apps/v1
kind: Deployment
metadata: {name: storage-client, namespace: default}
spec:
  selector: {matchLabels: {app: storage-client}}
  template:
    metadata:
      labels: {app: storage-client}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
