# Two subnets with a Deployment in each, and a policy between them. The tenant of tenant-networks.yaml can create all
# of this, with or without Multus: kubectl apply --server-side -f tenant-subnets.yaml. The cluster needs the
# MultiNetworkPolicy CRD (docs/guides/policies.md).
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: acme-2}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: acme}}
  attachmentDefinitions: Generate
  prefixes: [10.200.2.0/24, 10.200.3.0/24]
  gateway: {addresses: [10.200.2.1, 10.200.3.1]}
  bandwidth: {ingress: 1G, egress: 1G}
---
# A subnet is not a security boundary, so this policy selects pods by their labels. It does not filter eth0.
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: db
  namespace: acme
  annotations: {k8s.v1.cni.cncf.io/policy-for: acme-2}
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress]
  ingress:
  - from: [{podSelector: {matchLabels: {app: web}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: acme}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations:
        picot.dev/networks: acme-2
        k8s.v1.cni.cncf.io/networks: acme-2
        picot.dev/allocate-from: acme-2=10.200.2.0/24
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: web, image: "busybox:1.35", command: [sleep, infinity]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: db, namespace: acme}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata:
      labels: {app: db}
      annotations:
        picot.dev/networks: acme-2
        k8s.v1.cni.cncf.io/networks: acme-2
        picot.dev/allocate-from: acme-2=10.200.3.0/24
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: db, image: "busybox:1.35", command: [sleep, infinity]}
