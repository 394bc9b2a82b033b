# Connects two Networks without NAT, through two routers that each have an interface in both Networks
# (docs/guides/routes.md#route-between-two-networks). Replace the image with the one that you used to install
# picot.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-transit
  # The Pod Security level baseline forbids NET_ADMIN, which the routers require.
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: east}
spec:
  namespaceSelector:
    matchExpressions:
    - {key: kubernetes.io/metadata.name, operator: In, values: [default, picot-transit]}
  grants: [{namespaces: [picot-transit], roles: [Router]}]
  prefixes: [10.31.0.0/24]
  attachmentDefinitions: Generate
  gateway: {addresses: [10.31.0.1]}
  # The routers are stateless, so they can share the traffic (spread).
  routes: [{to: 10.32.0.0/24, via: [10.31.0.2, 10.31.0.3], spread: true}]
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: west}
spec:
  namespaceSelector:
    matchExpressions:
    - {key: kubernetes.io/metadata.name, operator: In, values: [default, picot-transit]}
  grants: [{namespaces: [picot-transit], roles: [Router]}]
  prefixes: [10.32.0.0/24]
  attachmentDefinitions: Generate
  gateway: {addresses: [10.32.0.1]}
  routes: [{to: 10.31.0.0/24, via: [10.32.0.2, 10.32.0.3], spread: true}]
---
# On OpenShift, this service account requires a security context constraint (docs/guides/platforms.md#openshift).
apiVersion: v1
kind: ServiceAccount
metadata: {name: east-west, namespace: picot-transit}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: east-west, namespace: picot-transit, labels: {router: east-west}}
spec:
  replicas: 2
  minReadySeconds: 5
  # A rollout does not start a third pod, because there is no free address for that pod.
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {router: east-west}}
  template:
    metadata:
      labels: {router: east-west}
      annotations:
        picot.dev/networks: east, west
        k8s.v1.cni.cncf.io/networks: east, west
        picot.dev/next-hop-for: east=10.32.0.0/24, west=10.31.0.0/24
        picot.dev/router: "true"
    spec:
      serviceAccountName: east-west
      automountServiceAccountToken: false
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {router: east-west}}
      # If the agents use an image pull secret, create it in this namespace too, and uncomment this line:
      # imagePullSecrets: [{name: registry}]
      containers:
      - name: router
        image: picot.dev/picot:dev
        args: [router]
        readinessProbe: {tcpSocket: {port: 9417}, periodSeconds: 2}
        resources: {requests: {cpu: 10m, memory: 32Mi}}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL], add: [NET_ADMIN]}
---
# When you drain a node, Kubernetes evicts a router only if the other router is ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: east-west, namespace: picot-transit}
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {router: east-west}}
