# keepalived moves the virtual IP address 10.17.0.100 between two pods. Both pods list it as a virtual
# address, so port security allows them to use it. All nodes follow the gratuitous ARP that keepalived
# sends. Do not set use_vmac in keepalived, because port security allows only one MAC address. The pods
# require NET_ADMIN, so their namespace must have the Pod Security level privileged.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: service}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: default}}
  prefixes: [10.17.0.0/24]
  attachmentDefinitions: Generate
  multicast: Groups # required for the VRRP advertisements
  allocation:
    exclude: [10.17.0.100/32]
  grants: [{namespaces: [default], podLabels: {app: keepalived}, chooseAddress: Any}]
---
# On OpenShift, this service account requires a security context constraint (docs/guides/platforms.md#openshift).
apiVersion: v1
kind: ServiceAccount
metadata: {name: keepalived}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: keepalived}
spec:
  serviceName: keepalived
  replicas: 2
  selector: {matchLabels: {app: keepalived}}
  template:
    metadata:
      labels: {app: keepalived}
      annotations:
        picot.dev/networks: service
        k8s.v1.cni.cncf.io/networks: service
        picot.dev/virtual-addresses: service=10.17.0.100
    spec:
      serviceAccountName: keepalived
      containers:
      - name: keepalived
        image: keepalived.example.com/keepalived
        # CRI-O does not grant NET_RAW by default.
        securityContext: {capabilities: {add: [NET_ADMIN, NET_RAW]}}
