# Lets the members of a network reach the cluster's Services and the outside, through two routers
# that masquerade them (docs/routing.md). Name the image with which you installed picot.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-routers
  labels: {pod-security.kubernetes.io/enforce: privileged} # the level baseline forbids NET_ADMIN
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: office}
spec:
  namespaceSelector:
    matchExpressions:
    - {key: kubernetes.io/metadata.name, operator: In, values: [default, picot-routers]}
  grants: [{namespaces: [picot-routers], roles: [router]}]
  prefixes: [10.30.0.0/24, "fd00:300::/64"]
  gateway: {addresses: [10.30.0.1, "fd00:300::1"]}
  routes: # one next hop of each family for each replica
  - {to: 0.0.0.0/0, via: [10.30.0.2, 10.30.0.3]}
  - {to: "::/0", via: ["fd00:300::2", "fd00:300::3"]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: office, namespace: picot-routers}
spec:
  replicas: 2
  minReadySeconds: 5
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}} # a third pod would find no free address
  selector: {matchLabels: {router: office}}
  template:
    metadata:
      labels: {router: office}
      annotations:
        picot.dev/networks: office # with Multus, see masquerade-multus.yaml
        picot.dev/next-hop-for: "0.0.0.0/0,::/0"
        picot.dev/router: "true"
    spec:
      automountServiceAccountToken: false
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {router: office}}
      containers:
      - name: router
        image: picot.dev/picot:dev
        args: [router] # to let a Service reach a member, add --forward=2222=10.30.0.9:22
        readinessProbe: {tcpSocket: {port: 9417}, periodSeconds: 2}
        resources: {requests: {cpu: 10m, memory: 32Mi}}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL], add: [NET_ADMIN]}
