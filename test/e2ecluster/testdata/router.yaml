# A pod without picot, and its Service. The test's process listens in the pod's network namespace.
apiVersion: v1
kind: Pod
metadata: {name: server, labels: {app: server}}
spec:
  nodeName: node2
  terminationGracePeriodSeconds: 0
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, "3600"]}]
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec:
  ipFamilyPolicy: RequireDualStack
  selector: {app: server}
  ports: [{name: tcp, port: 7}, {name: udp, port: 7, protocol: UDP}]
