# Removes the agents' files, programs and finalizers after an uninstall (docs/guides/uninstall.md).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
---
# Source: picot/templates/cleanup.yaml
# The cleanup has a namespace of its own, so it also works after everything else was deleted.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-cleanup
  labels: # The pods use the node's network and directories, which only this Pod Security level allows.
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/warn: privileged
---
# Source: picot/templates/cleanup.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-cleanup
  namespace: picot-cleanup
---
# Source: picot/templates/cleanup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-cleanup
rules:
- apiGroups: [picot.dev]
  resources: [networks, networkendpoints]
  verbs: [list, patch]
- apiGroups: [picot.dev]
  resources: [fdbentries, neighbors]
  verbs: [list, delete]
- apiGroups: [picot.dev]
  resources: [srv6nodes]
  verbs: [list]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [list, delete]
- apiGroups: [""]
  resources: [nodes]
  verbs: [get]
---
# Source: picot/templates/cleanup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-new-nodes
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, patch]
---
# Source: picot/templates/cleanup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-cleanup
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-cleanup
subjects:
- kind: ServiceAccount
  name: picot-cleanup
  namespace: picot-cleanup
---
# Source: picot/templates/cleanup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-new-nodes
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-new-nodes
subjects:
- kind: ServiceAccount
  name: picot-cleanup
  namespace: picot-cleanup
---
# Source: picot/templates/cleanup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-cleanup
  namespace: picot-cleanup
rules:
- apiGroups: [apps]
  resources: [daemonsets]
  resourceNames: [picot-cleanup]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  verbs: [list]
---
# Source: picot/templates/cleanup.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-cleanup
  namespace: picot-cleanup
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-cleanup
subjects:
- kind: ServiceAccount
  name: picot-cleanup
  namespace: picot-cleanup
---
# Source: picot/templates/cleanup.yaml
# On each node: the CNI plugin, then XDP programs, pins, routes, rules and sockets.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: picot-cleanup
  namespace: picot-cleanup
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: picot-cleanup}
  template:
    metadata:
      labels: {app.kubernetes.io/name: picot-cleanup}
    spec:
      hostNetwork: true
      serviceAccountName: picot-cleanup
      automountServiceAccountToken: false
      # The pod has no priority class, so that it never preempts a workload.
      securityContext:
        seLinuxOptions: {type: spc_t, level: s0} # SELinux denies ordinary containers the node's directories and BPF
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      # A dead node gets a pod too, so that the Job reports it.
      - {key: node.kubernetes.io/unreachable, operator: Exists}
      - {key: node.kubernetes.io/not-ready, operator: Exists}
      - operator: Exists
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
              # Virtual nodes have no host network.
              - {key: type, operator: NotIn, values: [virtual-kubelet]}
              - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
      initContainers:
      - name: uninstall-cni
        image: picot.dev/picot:dev
        args: [cni, uninstall, "--bin-dir=/host/opt/cni/bin", --conf-dir=/host/etc/cni/net.d]
        terminationMessagePolicy: FallbackToLogsOnError
        securityContext:
          capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
        volumeMounts:
        - {name: cni-bin-0, mountPath: /host/opt/cni/bin}
        - {name: cni-conf, mountPath: /host/etc/cni/net.d}
      - name: cleanup
        image: picot.dev/picot:dev
        args: [cleanup, --node-name=$(NODE_NAME), --run-dir=/host/run/picot, --state-dir=/host/var/lib/picot, --wait=90s]
        terminationMessagePolicy: FallbackToLogsOnError
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          capabilities: {drop: [ALL], add: [SYS_ADMIN, NET_ADMIN, NET_RAW, DAC_OVERRIDE]}
        volumeMounts:
        - {name: run, mountPath: /host/run}
        - {name: state, mountPath: /host/var/lib}
        - {name: bpffs, mountPath: /host/sys/fs/bpf}
        - {name: sysctls, mountPath: /host/proc/sys/net}
      containers:
      # A DaemonSet's pods may not end, so this one waits when all is done.
      - name: done
        image: picot.dev/picot:dev
        args: [cni, uninstall, --wait]
      volumes:
      - name: run
        hostPath: {path: /run, type: Directory}
      - name: state
        hostPath: {path: /var/lib, type: Directory}
      - name: bpffs
        hostPath: {path: /sys/fs/bpf, type: Directory}
      - name: sysctls
        hostPath: {path: /proc/sys/net, type: Directory}
      - name: cni-bin-0
        hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}
      - name: cni-conf
        hostPath: {path: /etc/cni/net.d, type: Directory}
---
# Source: picot/templates/cleanup.yaml
# Removes taints, bindings, finalizers and Leases once the agents' Leases have expired. It then waits for the DaemonSet below,
# because Helm waits only for Jobs.
apiVersion: batch/v1
kind: Job
metadata:
  name: picot-cleanup
  namespace: picot-cleanup
spec:
  template:
    spec:
      serviceAccountName: picot-cleanup
      hostNetwork: true
      restartPolicy: Never # a failed pod keeps its log
      nodeSelector:
        kubernetes.io/os: linux
      # Like the controller, this pod must avoid a dead node, so it does not tolerate every taint.
      tolerations:
      - {key: picot.dev/agent-not-ready, operator: Exists}
      - {key: startup-taint.cluster-autoscaler.kubernetes.io/picot, operator: Exists}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoSchedule}
      - {key: node.kubernetes.io/network-unavailable, operator: Exists}
      - {key: node.kubernetes.io/unschedulable, operator: Exists}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node-role.kubernetes.io/master, operator: Exists}
      - {key: CriticalAddonsOnly, operator: Exists}
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
              # Virtual nodes have no host network.
              - {key: type, operator: NotIn, values: [virtual-kubelet]}
              - {key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate]}
      containers:
      - name: cleanup
        image: picot.dev/picot:dev
        command: [/picot-controller]
        args: [cleanup, --in-cluster, --namespace=picot-system, --daemonset-namespace=picot-cleanup, --wait=3m]
---
# Source: picot/templates/cleanup.yaml
# This policy narrows the role below. A Role cannot do that for the Leases, because their namespace may be gone.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-cleanup
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [DELETE]
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks, networkendpoints]
      operations: [UPDATE]
  matchConditions:
  - name: cleanup
    expression: request.userInfo.username == 'system:serviceaccount:picot-cleanup:picot-cleanup'
  validations:
  - expression: request.operation != 'DELETE' || request.namespace == 'picot-nodes'
    message: the cleanup deletes only the Leases in the namespace picot-nodes
  - expression: >-
      request.operation != 'UPDATE' || object.metadata.generation == oldObject.metadata.generation &&
      object.metadata.?labels == oldObject.metadata.?labels &&
      object.metadata.?annotations == oldObject.metadata.?annotations &&
      object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
      object.metadata.?finalizers.orValue([]) == oldObject.metadata.?finalizers.orValue([]).filter(f, !f.startsWith('picot.dev/'))
    message: the cleanup only removes the finalizers of picot
---
# Source: picot/templates/cleanup.yaml
# These objects replace the controller's, which Helm has kept, so that they end with the cleanup.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-new-nodes
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [nodes]
      operations: [UPDATE]
  matchConditions:
  - name: account
    expression: request.userInfo.username == 'system:serviceaccount:picot-cleanup:picot-cleanup'
  variables:
  - name: key
    expression: "'startup-taint.cluster-autoscaler.kubernetes.io/picot'"
  - name: taints
    expression: object.spec.?taints.orValue([])
  validations:
  - expression: >-
      variables.taints.filter(t, t.key != variables.key) == oldObject.spec.?taints.orValue([]).filter(t, t.key != variables.key) &&
      variables.taints.all(t, t.key != variables.key) &&
      [object, oldObject].all(o, dyn(o.spec).all(k, k == 'taints' || dyn(object.spec)[?k] == dyn(oldObject.spec)[?k])) &&
      ['labels', 'annotations', 'ownerReferences', 'finalizers', 'generateName'].all(k, dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])
    message: picot-cleanup changes only picot's taint of a new Node
---
# Source: picot/templates/cleanup.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-cleanup
spec:
  policyName: picot-cleanup
  validationActions: [Deny]
---
# Source: picot/templates/cleanup.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-new-nodes
spec:
  policyName: picot-new-nodes
  validationActions: [Deny]
