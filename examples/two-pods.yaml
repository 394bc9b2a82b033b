# A Network that spans all nodes, and two pods that are attached to it. Each pod receives a second
# interface, net1, with an IPv4 and an IPv6 address. To list the addresses, run
# "kubectl get nep -o wide".
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: first}
spec:
  # Selects the namespaces whose pods may join. The selector {} selects all namespaces. Tenants cannot
  # change the label that is used here.
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.10.0.0/24, "fd00:10::/64"]
  attachmentDefinitions: Generate # for Multus
---
apiVersion: v1
kind: Pod
metadata:
  name: first-a
  labels: {app: first-a}
  annotations:
    picot.dev/networks: first          # without Multus
    k8s.v1.cni.cncf.io/networks: first # with Multus
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: first-b
  annotations:
    picot.dev/networks: first
    k8s.v1.cni.cncf.io/networks: first
spec:
  affinity: # if possible, run on a different node from first-a
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector: {matchLabels: {app: first-a}}
  terminationGracePeriodSeconds: 1
  containers: [{name: sleep, image: "busybox:1.35", command: [sleep, infinity]}]
