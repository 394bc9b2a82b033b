# Two routers that masquerade the pods and VMs of a Network, so that they can reach the cluster's
# Services and external hosts (docs/guides/router.md). One router is active, and the other is a standby
# on another node. Replace the image with the one that you used to install picot.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-routers
  # The Pod Security level baseline forbids NET_ADMIN, which the routers require.
  labels: {pod-security.kubernetes.io/enforce: privileged}
---
apiVersion: picot.dev/v1alpha1
kind: Network
metadata: {name: office}
spec:
  namespaceSelector:
    matchExpressions:
    - {key: kubernetes.io/metadata.name, operator: In, values: [default, picot-routers]}
  grants: [{namespaces: [picot-routers], roles: [Router]}]
  prefixes: [10.30.0.0/24, "fd00:300::/64"]
  attachmentDefinitions: Generate
  gateway: {addresses: [10.30.0.1, "fd00:300::1"]}
  # List one next-hop address for each replica, and a spare one, because a pod on a failed node keeps its
  # address.
  routes:
  - {to: 0.0.0.0/0, via: [10.30.0.2, 10.30.0.3, 10.30.0.4]}
  - {to: "::/0", via: ["fd00:300::2", "fd00:300::3", "fd00:300::4"]}
---
# On OpenShift, this service account requires a security context constraint (docs/guides/platforms.md#openshift).
apiVersion: v1
kind: ServiceAccount
metadata: {name: office, namespace: picot-routers}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: office, namespace: picot-routers}
spec:
  replicas: 2
  minReadySeconds: 5
  # A rollout does not start a third pod, because that pod might not find a suitable node.
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {router: office}}
  template:
    metadata:
      labels: {router: office}
      annotations:
        picot.dev/networks: office
        k8s.v1.cni.cncf.io/networks: office
        picot.dev/next-hop-for: "0.0.0.0/0,::/0"
        picot.dev/router: "true"
    spec:
      serviceAccountName: office
      automountServiceAccountToken: false
      topologySpreadConstraints: # when a drained node returns, a pending replica is scheduled there
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: DoNotSchedule
        labelSelector: {matchLabels: {router: office}}
      tolerations: # replace the pod of a failed node after one minute instead of five
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 60}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 60}
      # If the agents use an image pull secret, create it in this namespace too, and uncomment this line:
      # imagePullSecrets: [{name: registry}]
      containers:
      - name: router
        image: picot.dev/picot:dev
        # To let a Service reach a pod or VM in the Network, add --forward=2222=10.30.0.9:22 to args.
        args: [router]
        # The probe succeeds while the router is able to take over.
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
metadata: {name: office, namespace: picot-routers}
spec:
  minAvailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {router: office}}
---
# This policy lets the Network's pods and VMs reach the cluster's pods, the Services in front of those
# pods, and public addresses. It blocks other private addresses, such as those of nodes or of a cloud's
# metadata service. Add the private addresses that your workloads require.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: office, namespace: picot-routers}
spec:
  podSelector: {matchLabels: {router: office}}
  # No ingress rules are required: the routers themselves admit only replies and traffic to forwarded
  # ports.
  policyTypes: [Egress]
  egress:
  - to:
    - namespaceSelector: {}
    - ipBlock:
        cidr: 0.0.0.0/0
        except: [10.0.0.0/8, 100.64.0.0/10, 169.254.0.0/16, 172.16.0.0/12, 192.168.0.0/16]
    - ipBlock: {cidr: "2000::/3"}
