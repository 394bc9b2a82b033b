# Two subnets with internet access, a Deployment in each, a DNS name and a policy. The tenant of tenant-networks.yaml can
# create all of this, with or without Multus (docs/guides/tenants.md#build-subnets-with-internet-access).
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: acme-3}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: acme}}
  attachmentDefinitions: Generate
  prefixes: [10.200.4.0/24, 10.200.5.0/24]
  gateway: {addresses: [10.200.4.1, 10.200.5.1]}
  nat: {addresses: [10.200.4.2, 10.200.4.3, 10.200.4.4]}
  dhcp: {dnsServers: [10.96.0.10]} # the cluster's DNS Service, for VMs
  bandwidth: {ingress: 1G, egress: 1G}
---
apiVersion: k8s.cni.cncf.io/v1beta1
kind: MultiNetworkPolicy
metadata:
  name: store
  namespace: acme
  annotations: {k8s.v1.cni.cncf.io/policy-for: acme-3}
spec:
  podSelector: {matchLabels: {app: store}}
  policyTypes: [Ingress]
  ingress:
  - from: [{podSelector: {matchLabels: {app: app}}}]
---
apiVersion: v1
kind: Service
metadata:
  name: store
  namespace: acme
  annotations: {picot.dev/network: acme-3, picot.dev/selector: app=store}
spec:
  clusterIP: None
  ports: [{name: http, port: 8080}]
---
# These pods send all their traffic through the Network, and so reach the internet through its routers.
apiVersion: apps/v1
kind: Deployment
metadata: {name: app, namespace: acme}
spec:
  selector: {matchLabels: {app: app}}
  template:
    metadata:
      labels: {app: app}
      annotations:
        picot.dev/networks: '[{"name": "acme-3", "default-route": []}]'
        k8s.v1.cni.cncf.io/networks: '[{"name": "acme-3", "default-route": []}]'
        picot.dev/allocate-from: acme-3=10.200.5.0/24
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - {name: app, image: "busybox:1.35", command: [sleep, infinity]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: store, namespace: acme}
spec:
  selector: {matchLabels: {app: store}}
  template:
    metadata:
      labels: {app: store}
      annotations:
        picot.dev/networks: acme-3
        k8s.v1.cni.cncf.io/networks: acme-3
        picot.dev/allocate-from: acme-3=10.200.4.0/24
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: store
        image: busybox:1.35
        command: [sh, -c, "hostname >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}
