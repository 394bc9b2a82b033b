# An addition to install.yaml. Create nat-namespace.yaml first (docs/guides/install-without-helm.md#internet-access).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
---
# Source: picot/templates/options/nat-policies.yaml
# picot-nat narrows the rights of that account to the fields and objects that it manages.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-nat
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Exact
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks, networks/status]
      operations: [UPDATE]
    - apiGroups: [apps]
      apiVersions: ["*"]
      resources: [replicasets]
      operations: [CREATE, UPDATE, DELETE]
    - apiGroups: [policy]
      apiVersions: ["*"]
      resources: [poddisruptionbudgets]
      operations: [CREATE, UPDATE]
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [configmaps, events]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: nat
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-nat'
  variables:
  - name: resource
    expression: request.resource.resource
  - name: owners
    expression: object.metadata.?ownerReferences.orValue([])
  - name: oldOwners
    expression: "oldObject == null ? [] : oldObject.metadata.?ownerReferences.orValue([])"
  - name: finalizers
    expression: object.metadata.?finalizers.orValue([])
  - name: oldFinalizers
    expression: "oldObject == null ? [] : oldObject.metadata.?finalizers.orValue([])"
  - name: new
    expression: dyn(object)
  - name: old
    expression: dyn(oldObject)
  validations:
  - expression: >-
      variables.resource != 'networks' || request.?subResource.orValue('') == 'status' &&
      [variables.new, variables.old].all(n, n.?status.orValue({}).all(k,
      k == 'conditions' || variables.new.?status[?k] == variables.old.?status[?k])) &&
      variables.new.?status.?conditions.orValue([]).filter(c, c.type != 'NATReady') ==
      variables.old.?status.?conditions.orValue([]).filter(c, c.type != 'NATReady')
    message: picot-nat writes only the condition NATReady of a Network
  # The routers read this ConfigMap and the administrator's lists as one directory.
  - expression: >-
      variables.resource != 'configmaps' ||
      [variables.new, variables.old].all(m, m.?data.orValue({}).all(k, k == 'cluster' || variables.new.?data[?k] == variables.old.?data[?k])) &&
      variables.new.?binaryData == variables.old.?binaryData && variables.new.?immutable == variables.old.?immutable
    message: picot-nat writes only the key cluster of its ConfigMap
  # Kubernetes evicts no pod that two budgets select. With the Network's name, each router has at most one.
  - expression: >-
      variables.resource != 'poddisruptionbudgets' ||
      variables.new.spec.?selector.orValue({}) == {'matchLabels': {'nat.picot.dev/network': object.metadata.name}} &&
      variables.new.spec.?maxUnavailable.orValue(0) in [1, 2] &&
      variables.new.spec.?unhealthyPodEvictionPolicy.orValue('') == 'AlwaysAllow'
    message: a PodDisruptionBudget of picot-nat selects the routers of its own Network, and allows an eviction
  # kubectl drain refuses a node that has a pod without an owner.
  - expression: >-
      object != null || dyn(request).options.?propagationPolicy.orValue('') != 'Orphan' &&
      !dyn(request).options.?orphanDependents.orValue(false)
    message: picot-nat deletes a ReplicaSet only together with its pods
  - expression: variables.resource != 'leases' || object.metadata.name == 'picot-nat'
    message: picot-nat creates only its own Lease
  - expression: object == null || variables.finalizers.all(f, f in variables.oldFinalizers)
    message: picot-nat adds no finalizer
  - expression: >-
      object == null || variables.owners.all(o, o in variables.oldOwners ||
      variables.resource in ['replicasets', 'poddisruptionbudgets'] && o.apiVersion.startsWith('picot.dev/') &&
      o.kind == 'Network' && o.name == object.metadata.name && !o.?blockOwnerDeletion.orValue(false))
    message: picot-nat gives a ReplicaSet or PodDisruptionBudget no owner but its Network, and other objects none
  - expression: >-
      request.resource.resource != 'events' || [object, oldObject].all(e, e == null ||
      e.?source.?component.orValue('') == 'picot-nat' && e.?reportingComponent.orValue('') == 'picot-nat' &&
      !has(e.metadata.finalizers) && !has(e.metadata.ownerReferences))
    message: picot-nat writes only its own Events, without finalizers and owners
---
# Source: picot/templates/options/nat-policies.yaml
# picot-nat-routers keeps the account from running anything but the pod of the PodTemplate "router", although Pod Security
# allows every pod in that namespace. The PodTemplate is not the policy's parameter: once a binding with a parameter has
# been deleted, the API server does not refresh that kind until it restarts (kubernetes/kubernetes#130887).
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-nat-routers
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [apps]
      apiVersions: ["*"]
      resources: [replicasets]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: nat
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-nat'
  variables:
  - name: metadata
    expression: dyn(object.spec.template.metadata)
  - name: annotations
    expression: variables.metadata.?annotations.orValue({})
  - name: pod
    expression: dyn(object.spec.template.spec)
  - name: router
    expression: variables.pod.containers[0]
  # Until picot-nat has copied the PodTemplate of an upgrade, a ReplicaSet has the pod of the release before.
  - name: unchanged
    expression: oldObject != null && object.spec.template.spec == oldObject.spec.template.spec
  - name: tolerated
    expression: |-
      ["node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready"]
  validations:
  - expression: namespaceObject.metadata.?labels[?'nat.picot.dev/routers'].hasValue()
    message: "the namespace picot-nat was not created for picot's routers: ask an administrator to disable nat.enabled, or to replace that namespace (docs/guides/install-without-helm.md#internet-access)"
  - expression: object.spec.replicas <= 2
    message: a Network has at most two routers
  # The labels decide which pods a ReplicaSet adopts, and whether the NetworkPolicy applies.
  - expression: >-
      dyn(object.spec.selector) == {'matchLabels': {'nat.picot.dev/network': object.metadata.name}} &&
      variables.metadata.labels[?'app.kubernetes.io/name'].orValue('') == 'picot-nat-router' &&
      variables.metadata.labels.all(k, k in ['app.kubernetes.io/name', 'nat.picot.dev/network', 'nat.picot.dev/template']) &&
      variables.metadata.all(f, f in ['labels', 'annotations', 'creationTimestamp'])
    message: a router has only the labels of the Network whose name its ReplicaSet has, and no finalizer
  - expression: >-
      variables.annotations[?'picot.dev/router'].orValue('') == 'true' &&
      variables.annotations.all(k, k in ['picot.dev/router', 'picot.dev/next-hop-for'] ||
      k in ['picot.dev/networks', 'k8s.v1.cni.cncf.io/networks'] && variables.annotations[k] == object.metadata.name)
    message: a router joins only the Network whose name its ReplicaSet has
  - expression: >-
      variables.unchanged ||
      variables.pod.all(f, f in ['containers', 'volumes', 'serviceAccount', 'serviceAccountName',
      'automountServiceAccountToken', 'imagePullSecrets', 'priorityClassName', 'nodeSelector', 'affinity', 'tolerations',
      'topologySpreadConstraints', 'restartPolicy', 'dnsPolicy', 'schedulerName', 'securityContext',
      'terminationGracePeriodSeconds']) &&
      size(variables.pod.containers) == 1 && size(variables.pod.securityContext) == 0 && variables.pod.dnsPolicy == 'ClusterFirst' &&
      variables.pod.?serviceAccountName.orValue('') == 'router' && !variables.pod.?automountServiceAccountToken.orValue(true)
    message: picot-nat runs only the chart's pod
  # The anti-affinity of a running pod keeps other pods off its node.
  - expression: >-
      variables.unchanged ||
      variables.pod.?priorityClassName.orValue('') == 'picot-non-preempting' && variables.pod.terminationGracePeriodSeconds <= 30 &&
      variables.pod.?affinity.orValue({}).all(f, f == 'nodeAffinity') &&
      variables.pod.?tolerations.orValue([]).all(t, t.?key.orValue('') in variables.tolerated) &&
      variables.router.resources == {'requests': {'cpu': '10m', 'memory': '32Mi'}}
    message: a router has the priority, tolerations, resources and grace period of the chart's pod
  - expression: >-
      variables.unchanged ||
      variables.pod.?volumes.orValue([]).map(v, v.?projected.?sources.orValue([])) ==
      [[{'configMap': {'name': 'cluster-addresses'}}, {'configMap': {'name': 'destinations'}}]] &&
      variables.router.?volumeMounts.orValue([]) == [{'name': dyn('config'), 'mountPath': dyn('/config'), 'readOnly': dyn(true)}] &&
      variables.router.terminationMessagePath == '/dev/termination-log'
    message: a router mounts only its two ConfigMaps
  - expression: >-
      variables.unchanged || variables.router.?image.orValue('') == "picot.dev/picot:dev"
    message: a router has only the image of the installed chart
  - expression: >-
      variables.unchanged ||
      variables.router.all(f, f in ['name', 'image', 'imagePullPolicy', 'args', 'resources', 'readinessProbe',
      'securityContext', 'volumeMounts', 'terminationMessagePath', 'terminationMessagePolicy']) &&
      variables.router.?args.orValue([]) == ['router', '--config=/config'] &&
      variables.router.?readinessProbe.?tcpSocket.orValue({}) == {'port': 9417} &&
      variables.router.?securityContext.orValue({}) == {'allowPrivilegeEscalation': dyn(false), 'readOnlyRootFilesystem': dyn(true),
      'seccompProfile': dyn({'type': 'RuntimeDefault'}), 'capabilities': dyn({'drop': ['ALL'], 'add': ['NET_ADMIN']})}
    message: picot-nat runs only picot router, with the capability NET_ADMIN
---
# Source: picot/templates/options/nat-policies.yaml
# The agents trust the namespace by its name, and only Helm can check who has created it. If it is another owner's,
# picot-nat-namespace keeps its pods out of all Networks.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-nat-namespace
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: picot-nat}
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networkendpoints]
      operations: [CREATE]
  validations:
  - expression: namespaceObject.metadata.?labels[?'nat.picot.dev/routers'].hasValue()
    message: "the namespace picot-nat was not created for picot's routers: ask an administrator to disable nat.enabled, or to replace that namespace (docs/guides/install-without-helm.md#internet-access)"
---
# Source: picot/templates/options/nat-policies.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-nat
spec:
  policyName: picot-nat
  validationActions: [Deny]
---
# Source: picot/templates/options/nat-policies.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-nat-routers
spec:
  policyName: picot-nat-routers
  validationActions: [Deny]
---
# Source: picot/templates/options/nat-policies.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-nat-namespace
spec:
  policyName: picot-nat-namespace
  validationActions: [Deny]
---
# Source: picot/templates/options/nat-routers.yaml
# The routers filter by themselves (k8s/destinations). This policy is a second barrier, which sees a packet after
# kube-proxy has translated its destination. It leaves ingress open for the kubelet's probe.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: routers
  namespace: picot-nat
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: picot-nat-router}
  policyTypes: [Egress]
  egress:
  # A name server may have any address, such as the link-local one of NodeLocal DNSCache.
  - ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
  - to:
    # The pods behind the DNS Service may listen on another port.
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: kube-system}
      podSelector:
        matchLabels: {k8s-app: kube-dns}
    - ipBlock:
        cidr: 0.0.0.0/0
        except: [0.0.0.0/8, 127.0.0.0/8, 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10, 168.63.129.16/32,
          169.254.0.0/16, 192.0.0.0/24, 198.18.0.0/15, 224.0.0.0/3]
---
# Source: picot/templates/options/nat-routers.yaml
# A terminating pod counts until its grace period ends. So each Network has room for two routers and one replacement.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: routers
  namespace: picot-nat
spec:
  hard:
    count/replicasets.apps: "100"
    pods: "300"
---
# Source: picot/templates/options/nat-routers.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: router
  namespace: picot-nat
automountServiceAccountToken: false
---
# Source: picot/templates/options/nat-routers.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: destinations
  namespace: picot-nat
data:
  allow: ""
  deny: ""
  ipv6: "false"
---
# Source: picot/templates/options/nat-routers.yaml
# picot-nat writes the cluster's public addresses here. An upgrade keeps them, because this object has no data.
apiVersion: v1
kind: ConfigMap
metadata:
  name: cluster-addresses
  namespace: picot-nat
---
# Source: picot/templates/options/nat-routers.yaml
# picot-nat copies this pod into the ReplicaSet of each Network. The policy picot-nat-routers must accept it.
apiVersion: v1
kind: PodTemplate
metadata:
  name: router
  namespace: picot-nat
template:
  spec:
    serviceAccountName: router
    automountServiceAccountToken: false
    priorityClassName: picot-non-preempting
    # The agents' DaemonSets together cover exactly these nodes.
    nodeSelector:
      kubernetes.io/os: linux
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
          - matchExpressions:
            - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
            # Virtual nodes have no host network.
            - {key: type, operator: NotIn, values: [virtual-kubelet]}
            - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
    tolerations:
    - effect: NoExecute
      key: node.kubernetes.io/unreachable
      operator: Exists
      tolerationSeconds: 60
    - effect: NoExecute
      key: node.kubernetes.io/not-ready
      operator: Exists
      tolerationSeconds: 60
    # A Network's routers share a node only if no other is usable, so that a drain finishes with two nodes too.
    topologySpreadConstraints:
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: DoNotSchedule
      nodeTaintsPolicy: Honor
      labelSelector:
        matchLabels: {app.kubernetes.io/name: picot-nat-router}
      matchLabelKeys: [nat.picot.dev/network]
    containers:
    - name: router
      image: picot.dev/picot:dev
      args: [router, --config=/config]
      # The probe succeeds while the router is able to take over.
      readinessProbe: {tcpSocket: {port: 9417}, periodSeconds: 2}
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        requests: {cpu: 10m, memory: 32Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        seccompProfile: {type: RuntimeDefault}
        capabilities: {drop: [ALL], add: [NET_ADMIN]}
      volumeMounts:
      - {name: config, mountPath: /config, readOnly: true}
    volumes:
    - name: config
      projected:
        sources:
        - configMap: {name: cluster-addresses}
        - configMap: {name: destinations}
---
# Source: picot/templates/options/nat.yaml
# picot-nat runs the routers of the Networks with spec.nat (docs/guides/router.md). It has an account of its own, because
# neither the agents nor the controller may start pods. The policies in nat-policies.yaml narrow its rights.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-nat
  namespace: picot-system
---
# Source: picot/templates/options/nat.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-nat
rules:
- apiGroups: [picot.dev]
  resources: [networks, networkendpoints]
  verbs: [list, watch]
- apiGroups: [picot.dev]
  resources: [networks/status]
  verbs: [patch]
# The policy picot-nat refuses every use of this right. It exists because the policy of examples/tenant-networks.yaml
# takes an account without it for a tenant, and refuses its writes of a Network's status.
- apiGroups: [picot.dev]
  resources: [networks]
  verbs: [update]
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
- apiGroups: [networking.k8s.io]
  resources: [servicecidrs]
  verbs: [list]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  resourceNames: [kubernetes] # the addresses of the API server, which need not run on a Node
  verbs: [get]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
---
# Source: picot/templates/options/nat.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-nat
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-nat
subjects:
- kind: ServiceAccount
  name: picot-nat
  namespace: picot-system
---
# Source: picot/templates/options/nat.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-nat
  namespace: picot-nat
rules:
- apiGroups: [apps]
  resources: [replicasets]
  verbs: [list, watch, create, update, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list, watch, create, update, delete]
- apiGroups: [""]
  resources: [pods, podtemplates, configmaps, resourcequotas]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [cluster-addresses]
  verbs: [patch]
---
# Source: picot/templates/options/nat.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-nat
  namespace: picot-system
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [picot-nat]
  verbs: [get, update]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
---
# Source: picot/templates/options/nat.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-nat
  namespace: picot-nat
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-nat
subjects:
- kind: ServiceAccount
  name: picot-nat
  namespace: picot-system
---
# Source: picot/templates/options/nat.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-nat
  namespace: picot-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-nat
subjects:
- kind: ServiceAccount
  name: picot-nat
  namespace: picot-system
---
# Source: picot/templates/options/nat.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: picot-nat
  namespace: picot-system
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: picot-nat}
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels: {app.kubernetes.io/name: picot-nat}
    spec:
      serviceAccountName: picot-nat
      priorityClassName: picot-non-preempting
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - {key: startup-taint.cluster-autoscaler.kubernetes.io/picot, operator: Exists}
      - {key: node.kubernetes.io/memory-pressure, operator: Exists, effect: NoSchedule}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node-role.kubernetes.io/master, operator: Exists}
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels: {app.kubernetes.io/name: picot-nat}
        matchLabelKeys: [pod-template-hash]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
              # Virtual nodes have no host network.
              - {key: type, operator: NotIn, values: [virtual-kubelet]}
              - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
          # Root on a replica's node can read its token, so prefer the nodes that are trusted anyway.
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            preference:
              matchExpressions:
              - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
      - name: nat
        image: picot.dev/picot:dev
        command: [/picot-controller]
        args: [nat, --run-dir=/dev/shm, --node-name=$(NODE_NAME), --in-cluster]
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          runAsNonRoot: true
          runAsUser: 65532
          runAsGroup: 65532
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL]}
        readinessProbe:
          exec: {command: [/picot-probe, controller]}
          periodSeconds: 10
          timeoutSeconds: 15
        terminationMessagePolicy: FallbackToLogsOnError
        resources:
          requests:
            cpu: "0"
            memory: "0"
