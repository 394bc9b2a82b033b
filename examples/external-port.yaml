# A pod that shares a subnet with the physical hosts in VLAN 100 (docs/guides/lan.md#connect-a-network-to-a-vlan). Replace the
# device, the VLAN ID and the addresses with your own. Then label the nodes that are connected to the
# VLAN:
#
#   kubectl label node NODE example.com/vlan100=
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: vlan100}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.30.0.0/24]
  attachmentDefinitions: Generate
  # picot allocates addresses from this range. Physical hosts and outside DHCP servers must not use it.
  allocation: {ranges: [10.30.0.128/25]}
  routes: [{to: 0.0.0.0/0, via: [10.30.0.1]}] # the VLAN's router
  external:
    device: bond0 # the node can also use this device, because picot uses only a VLAN on it
    vlan: 100
    nodeSelector: {matchExpressions: [{key: example.com/vlan100, operator: Exists}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: vlan100-a
  annotations:
    picot.dev/networks: vlan100
    k8s.v1.cni.cncf.io/networks: vlan100
spec:
  nodeSelector: {example.com/vlan100: ""}
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
