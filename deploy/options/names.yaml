# An addition to install.yaml (docs/guides/names.md).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
---
# Source: picot/templates/options/names.yaml
# picot-names writes the EndpointSlices of the Services that name a Network (docs/guides/names.md). It has
# an account of its own, because neither the agents nor the controller may have that right.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-names
  namespace: picot-system
---
# Source: picot/templates/options/names.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-names
rules:
- apiGroups: [""]
  resources: [services, pods]
  verbs: [list, watch]
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch, create, update, delete]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
---
# Source: picot/templates/options/names.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-names
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-names
subjects:
- kind: ServiceAccount
  name: picot-names
  namespace: picot-system
---
# Source: picot/templates/options/names.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-names
  namespace: picot-system
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [picot-names]
  verbs: [get, update]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
---
# Source: picot/templates/options/names.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-names
  namespace: picot-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-names
subjects:
- kind: ServiceAccount
  name: picot-names
  namespace: picot-system
---
# Source: picot/templates/options/names.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: picot-names
  namespace: picot-system
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: picot-names}
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels: {app.kubernetes.io/name: picot-names}
    spec:
      serviceAccountName: picot-names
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
          matchLabels: {app.kubernetes.io/name: picot-names}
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
      - name: names
        image: picot.dev/picot:dev
        command: [/picot-controller]
        args: [names, --run-dir=/dev/shm, --node-name=$(NODE_NAME), --in-cluster]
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
---
# Source: picot/templates/options/names.yaml
# The policy keeps the account from redirecting a cluster IP: it can change no slice of another
# program, and kube-proxy ignores slices with the label service.kubernetes.io/headless.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-names
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Exact
    resourceRules:
    - apiGroups: [discovery.k8s.io]
      apiVersions: ["*"]
      resources: [endpointslices]
      operations: [CREATE, UPDATE, DELETE]
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [events]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: names
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-names'
  validations:
  - expression: >-
      request.resource.resource != 'endpointslices' || [object, oldObject].all(o, o == null ||
      o.metadata.?labels[?'endpointslice.kubernetes.io/managed-by'].orValue('') == 'picot.dev')
    message: picot-names writes only EndpointSlices that picot.dev manages
  - expression: >-
      request.resource.resource != 'endpointslices' || object == null ||
      object.metadata.?labels[?'service.kubernetes.io/headless'].hasValue()
    message: picot-names writes only EndpointSlices with the label service.kubernetes.io/headless
  - expression: request.resource.resource != 'leases' || object.metadata.name == 'picot-names'
    message: picot-names creates only its own Lease
  - expression: >-
      object == null || object.metadata.?finalizers.orValue([]).all(f, oldObject != null && f in oldObject.metadata.?finalizers.orValue([]))
    message: picot-names adds no finalizer
  - expression: >-
      request.resource.resource != 'events' || [object, oldObject].all(e, e == null ||
      e.?source.?component.orValue('') == 'picot-names' && e.?reportingComponent.orValue('') == 'picot-names' &&
      !has(e.metadata.finalizers) && !has(e.metadata.ownerReferences))
    message: picot-names writes only its own Events, without finalizers and owners
---
# Source: picot/templates/options/names.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-names
spec:
  policyName: picot-names
  validationActions: [Deny]
