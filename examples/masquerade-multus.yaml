# With Multus, the routers of masquerade.yaml ask for their network by Multus' annotation, and each
# namespace with routers or members needs a NetworkAttachmentDefinition. The PodDisruptionBudget
# and the NetworkPolicy of masquerade.yaml apply unchanged.
#
#   sed 's|picot.dev/networks:|k8s.v1.cni.cncf.io/networks:|' examples/masquerade.yaml | kubectl apply -f -
#   kubectl apply -f examples/masquerade-multus.yaml
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: office, namespace: picot-routers}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "office", "type": "picot", "network": "office"}
---
# A VM joins with "multus: {networkName: office}". For a pod that is to send everything through the
# routers, add "isDefaultGateway": true.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: office, namespace: default}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "office", "type": "picot", "network": "office",
     "capabilities": {"mac": true}}
