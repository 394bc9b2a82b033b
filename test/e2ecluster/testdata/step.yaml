---
apiVersion: v1
kind: Pod
metadata:
  name: NAME
  namespace: peers
  annotations: {picot.dev/networks: "east, west"}
spec:
  nodeName: NODE
  terminationGracePeriodSeconds: 0
  containers:
  - {name: peer, image: "picot.dev/peer:test", command: [/peer, serve]}
