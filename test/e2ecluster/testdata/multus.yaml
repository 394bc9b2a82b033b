# Two pods on different nodes, whose interfaces Multus asks for: one with addresses, MAC and interface of its own.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: data, namespace: peers}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "data", "type": "picot", "network": "west", "capabilities": {"ips": true, "mac": true}}
---
apiVersion: v1
kind: Pod
metadata:
  name: fixed
  namespace: peers
  annotations:
    k8s.v1.cni.cncf.io/networks: |
      [{"name": "data", "interface": "data0", "mac": "02:00:00:00:00:05", "ips": ["10.102.0.5/24", "fd00:102::5/64"]}]
spec:
  nodeName: node1
  terminationGracePeriodSeconds: 0
  containers:
  - {name: peer, image: "picot.dev/peer:test", command: [/peer, serve]}
---
apiVersion: v1
kind: Pod
metadata:
  name: simple
  namespace: peers
  annotations: {k8s.v1.cni.cncf.io/networks: data}
spec:
  nodeName: node2
  terminationGracePeriodSeconds: 0
  containers:
  - {name: peer, image: "picot.dev/peer:test", command: [/peer, serve]}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: east, namespace: peers}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "east", "type": "picot", "network": "east"}
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: west, namespace: peers}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "west", "type": "picot", "network": "west"}
