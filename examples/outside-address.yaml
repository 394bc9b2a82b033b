# A Network with its own IP address on the nodes' LAN (docs/guides/router.md#use-a-dedicated-external-ip-address). Outgoing
# connections of its pods and VMs use the source address 192.168.1.241, and port 80 of that address is
# forwarded to one of the pods.
#
# This example requires Multus. Replace each address in 192.168.1.0/24 with an address of your LAN, and
# replace the image with the one that you used to install picot.
apiVersion: v1
kind: Namespace
metadata:
  name: outside-routers # do not give tenants access to this namespace
  # The Pod Security level baseline forbids NET_ADMIN, which the routers require.
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
# This Network represents the LAN. Only routers may join it, and the routers of all tenants share it.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: public}
spec:
  namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: outside-routers}}
  grants: [{namespaces: [outside-routers], roles: [Router]}]
  external: {sharedWithNode: true}
  prefixes: [192.168.1.0/24]
  allocation: {ranges: [192.168.1.240/29]} # hosts and DHCP servers on the LAN must not use this range
  routes: [{to: 0.0.0.0/0, via: [192.168.1.1]}] # the LAN's router
---
# The tenant's Network.
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: private}
spec:
  namespaceSelector:
    matchExpressions:
    - {key: kubernetes.io/metadata.name, operator: In, values: [default, outside-routers]}
  grants: [{namespaces: [outside-routers], roles: [Router]}]
  prefixes: [10.77.0.0/24]
  attachmentDefinitions: Generate
  gateway: {addresses: [10.77.0.1]}
  routes: [{to: 0.0.0.0/0, via: [10.77.0.2]}]
---
# This attachment becomes the router's eth0, and specifies the tenant's address on the LAN.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata: {name: private-outside, namespace: outside-routers}
spec:
  config: |
    {"cniVersion": "1.0.0", "name": "private-outside", "type": "picot", "network": "public",
     "args": {"cni": {"ips": ["192.168.1.241/24"]}}}
---
# On OpenShift, this service account requires a security context constraint (docs/guides/platforms.md#openshift).
apiVersion: v1
kind: ServiceAccount
metadata: {name: private, namespace: outside-routers}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: private, namespace: outside-routers, labels: {router: private}}
spec:
  replicas: 1
  strategy: {type: Recreate} # only one pod at a time can use the address
  selector: {matchLabels: {router: private}}
  template:
    metadata:
      labels: {router: private}
      annotations:
        v1.multus-cni.io/default-network: outside-routers/private-outside
        k8s.v1.cni.cncf.io/networks: private
        picot.dev/next-hop-for: private=0.0.0.0/0
        picot.dev/router: "true"
    spec:
      serviceAccountName: private
      automountServiceAccountToken: false
      containers:
      - name: router
        image: picot.dev/picot:dev
        args: [router, --forward=80=10.77.0.9:8080]
        readinessProbe: {tcpSocket: {port: 9417}, periodSeconds: 2}
        resources: {requests: {cpu: 10m, memory: 32Mi}}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL], add: [NET_ADMIN]}
---
# This pod represents your server. It responds with its own name.
apiVersion: v1
kind: Pod
metadata:
  name: private-web
  namespace: default
  annotations:
    # With default-route, the pod's traffic uses the router instead of the pod's eth0.
    k8s.v1.cni.cncf.io/networks: '[{"name": "private", "ips": ["10.77.0.9/24"], "default-route": []}]'
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: web
    image: busybox:1.35
    command: [sh, -c, "hostname >/tmp/index.html; exec httpd -f -v -p 8080 -h /tmp"]
