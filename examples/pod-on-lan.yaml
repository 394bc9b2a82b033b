# A pod with a lease from the LAN's DHCP server. It needs Multus, the Network of vm-on-lan.yaml, and the
# DHCP daemon of the reference CNI plugins on each node (docs/guides/pod-dhcp.md).
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: lan-dhcp, namespace: default}
spec:
  # With a priority, the pod keeps the default route of eth0, which leads to the cluster's Services.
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
