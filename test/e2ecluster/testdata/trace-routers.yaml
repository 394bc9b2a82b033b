# Three Networks in a row, for TestTraceThroughRouters. The namespace is from examples/two-networks.yaml.
#
#   first -- hop1 -- one -- hop2 -- two -- hop3 -- last, and nat to the outside
#                \-- back --/
#
# The routers one and back pass packets for fd00:99::/64 to each other.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: hop1}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: picot-transit}}
  grants: [{namespaces: [picot-transit], roles: [Router]}]
  prefixes: [10.33.0.0/24, "fd00:33::/64"]
  gateway: {addresses: [10.33.0.1, "fd00:33::1"]}
  portSecurity: MAC # otherwise picot ends the loop
  routes:
  - {to: "10.35.0.0/24", via: ["10.33.0.2"]}
  - {to: "fd00:35::/64", via: ["fd00:33::2"]}
  - {to: "192.0.2.0/24", via: ["10.33.0.2"]}
  - {to: "fd00:99::/64", via: ["fd00:33::2"]}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: hop2}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: picot-transit}}
  grants: [{namespaces: [picot-transit], roles: [Router]}]
  prefixes: [10.34.0.0/24, "fd00:34::/64"]
  gateway: {addresses: [10.34.0.1, "fd00:34::1"]}
  routes:
  - {to: "10.33.0.0/24", via: ["10.34.0.2"]}
  - {to: "fd00:33::/64", via: ["fd00:34::2"]}
  - {to: "10.35.0.0/24", via: ["10.34.0.3"]}
  - {to: "fd00:35::/64", via: ["fd00:34::3"]}
  - {to: "fd00:99::/64", via: ["fd00:34::4"]}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: hop3}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: picot-transit}}
  grants: [{namespaces: [picot-transit], roles: [Router]}]
  prefixes: [10.35.0.0/24, "fd00:35::/64"]
  gateway: {addresses: [10.35.0.1, "fd00:35::1"]}
  routes:
  - {to: "10.33.0.0/24", via: ["10.35.0.3"]}
  - {to: "fd00:33::/64", via: ["fd00:35::3"]}
  - {to: "198.51.100.0/24", via: ["10.35.0.5"]}
  - {to: "2001:db8::/64", via: ["fd00:35::5"]}
---
# Of two equal routes a pod prefers that of its first interface.
apiVersion: v1
kind: Pod
metadata:
  name: one
  namespace: picot-transit
  annotations:
    picot.dev/router: "true"
    picot.dev/networks: '[{"name": "hop2", "ips": ["10.34.0.2", "fd00:34::2"]}, {"name": "hop1", "ips": ["10.33.0.2", "fd00:33::2"]}]'
spec:
  nodeName: node2
  containers: [{name: router, image: "picot.dev/picot:dev", args: [router], securityContext: {capabilities: {add: [NET_ADMIN]}}}]
---
apiVersion: v1
kind: Pod
metadata:
  name: back
  namespace: picot-transit
  annotations:
    picot.dev/router: "true"
    picot.dev/networks: '[{"name": "hop1", "ips": ["10.33.0.4", "fd00:33::4"]}, {"name": "hop2", "ips": ["10.34.0.4", "fd00:34::4"]}]'
spec:
  nodeName: node1
  containers: [{name: router, image: "picot.dev/picot:dev", args: [router], securityContext: {capabilities: {add: [NET_ADMIN]}}}]
---
apiVersion: v1
kind: Pod
metadata:
  name: two
  namespace: picot-transit
  annotations:
    picot.dev/router: "true"
    picot.dev/networks: '[{"name": "hop2", "ips": ["10.34.0.3", "fd00:34::3"]}, {"name": "hop3", "ips": ["10.35.0.3", "fd00:35::3"]}]'
spec:
  nodeName: node1
  containers: [{name: router, image: "picot.dev/picot:dev", args: [router], securityContext: {capabilities: {add: [NET_ADMIN]}}}]
---
apiVersion: v1
kind: Pod
metadata:
  name: nat
  namespace: picot-transit
  annotations:
    picot.dev/router: "true"
    picot.dev/networks: '[{"name": "hop3", "ips": ["10.35.0.5", "fd00:35::5"]}]'
spec:
  nodeName: node1
  containers: [{name: router, image: "picot.dev/picot:dev", args: [router], securityContext: {capabilities: {add: [NET_ADMIN]}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: first, namespace: picot-transit, labels: {app: first}, annotations: {picot.dev/networks: hop1}}
spec: {nodeName: node1, terminationGracePeriodSeconds: 0, containers: [{name: c, image: "busybox:1.35", args: [sleep, "3600"]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: last, namespace: picot-transit, labels: {app: last}, annotations: {picot.dev/networks: hop3}}
spec: {nodeName: node2, terminationGracePeriodSeconds: 0, containers: [{name: c, image: "busybox:1.35", args: [sleep, "3600"]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: east, namespace: picot-transit, labels: {app: east}, annotations: {picot.dev/networks: east}}
spec: {nodeName: node1, terminationGracePeriodSeconds: 0, containers: [{name: c, image: "busybox:1.35", args: [sleep, "3600"]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: west, namespace: picot-transit, labels: {app: west}, annotations: {picot.dev/networks: west}}
spec: {nodeName: node2, terminationGracePeriodSeconds: 0, containers: [{name: c, image: "busybox:1.35", args: [sleep, "3600"]}]}
---
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata: {name: only-web, namespace: picot-transit, annotations: {k8s.v1.cni.cncf.io/policy-for: west}}
spec:
  podSelector: {matchLabels: {app: west}}
  policyTypes: [Ingress]
  ingress: [{ports: [{port: 80}]}]
