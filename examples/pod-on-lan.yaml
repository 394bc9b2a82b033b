# A pod that leases its address from the LAN's DHCP server (docs/guides/lan.md#use-your-lans-dhcp-server). This example
# requires Multus and the Network from vm-on-lan.yaml. The DHCP daemon of the reference CNI plugins must
# run on each node.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: lan-dhcp, namespace: default}
spec:
  # Because "priority" is set, the pod keeps its default route through eth0, which it uses to reach the
  # cluster's Services.
  config: |
    {"cniVersion": "1.0.0", "name": "lan-dhcp", "type": "picot", "network": "lan",
     "capabilities": {"ips": true, "mac": true}, "ipam": {"type": "dhcp", "priority": 100}}
---
apiVersion: v1
kind: Pod
metadata:
  name: leased
  namespace: default
  annotations: {k8s.v1.cni.cncf.io/networks: lan-dhcp}
spec:
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
