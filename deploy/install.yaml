# picot's programs and their rights. Apply data.yaml first (docs/guides/install-without-helm.md).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
---
# Source: picot/templates/priorityclass.yaml
# The class of picot's Deployments and routers, which must start without the scheduling gate, and of an OVN gateway that
# has no gate. Their pods are scheduled before waiting workloads, but take no room from a running one. Rolling them without
# a surge would not suffice, because Kubernetes schedules a Deployment's new pod while the old one still ends.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: picot-non-preempting
value: 1000000000 # the highest value that Kubernetes allows
preemptionPolicy: Never
description: The pods of picot that never preempt another pod.
---
# Source: picot/templates/quota.yaml
# Some clusters, such as GKE, admit pods of these priority classes only to a namespace that has a quota for them.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: picot-critical-pods
  namespace: picot-system
spec:
  hard: {pods: 1G}
  scopeSelector:
    matchExpressions:
    - {scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical]}
---
# Source: picot/templates/rbac/agent.yaml
# What an agent may do. Which objects of these kinds it may touch is for the
# admission policy in policy.yaml to say: those of its own node.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-agent
  namespace: picot-system
---
# Source: picot/templates/rbac/controller.yaml
# The account and the rights of the controller.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-controller
  namespace: picot-system
---
# Source: picot/templates/rbac/controller.yaml
# The controller records here whose pods it has evicted, so that it does not evict their replacements.
apiVersion: v1
kind: ConfigMap
metadata:
  name: picot-evictions
  namespace: picot-system
---
# Source: picot/templates/rbac/agent.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-agent
rules:
- apiGroups: [picot.dev]
  resources: [srv6nodes]
  verbs: [list, watch]
- apiGroups: [picot.dev]
  resources: [networks]
  verbs: [get, list, watch]
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [list, watch, patch]
- apiGroups: [picot.dev]
  resources: [networkendpoints/status, srv6nodes/status]
  verbs: [patch]
- apiGroups: [picot.dev]
  resources: [fdbentries, neighbors]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [namespaces, nodes]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
# When an object in use is deleted, the agent checks whether it only went with its CRD.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames: [networks.picot.dev, networkendpoints.picot.dev, fdbentries.picot.dev, neighbors.picot.dev, srv6nodes.picot.dev]
  verbs: [get]
# The policies, and the definitions that they can name. While one of these CRDs is absent, the agent watches for it.
- apiGroups: [k8s.cni.cncf.io]
  resources: [multi-networkpolicies, network-attachment-definitions]
  verbs: [list, watch]
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames: [multi-networkpolicies.k8s.cni.cncf.io, network-attachment-definitions.k8s.cni.cncf.io]
  verbs: [get, watch]
# Calico's settings decide whether ports can have XDP programs.
- apiGroups: [crd.projectcalico.org]
  resources: [felixconfigurations]
  verbs: [list, watch]
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  resourceNames: [felixconfigurations.crd.projectcalico.org]
  verbs: [get, watch]
---
# Source: picot/templates/rbac/cni.yaml
# What an agent may do besides for the CNI plugin: make and delete the
# NetworkEndpoints of its node's pods. The
# policy picot-agent (policy.yaml) holds it to its node. An agent with --cni=false
# needs none of this.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-cni
rules:
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [get, create, delete]
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [pods/status]
  verbs: [patch]
- apiGroups: [k8s.cni.cncf.io]
  resources: [network-attachment-definitions]
  verbs: [get]
# The agent checks that the VM which a pod names as its owner exists.
- apiGroups: [kubevirt.io]
  resources: [virtualmachines, virtualmachineinstances]
  verbs: [get]
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-controller
rules:
- apiGroups: [picot.dev]
  resources: [networks]
  verbs: [list, watch, patch]
- apiGroups: [picot.dev]
  resources: [networks/status, networkendpoints/status, srv6nodes/status]
  verbs: [patch]
- apiGroups: [picot.dev]
  resources: [srv6nodes, neighbors]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [picot.dev]
  resources: [fdbentries]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [""]
  resources: [nodes, namespaces]
  verbs: [list, watch]
# A deleted endpoint of a dead node keeps its addresses while its Pod exists. The controller also
# looks for pods that ask for a Network on a node without picot, directly or through Multus.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch]
# It replaces pods that lack an interface. The policies picot-evictions and picot-evicted-pods
# limit this right to them. A Job's backoffLimit shows whether it survives an eviction.
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get]
# It generates the definitions that Networks ask for. The policy picot-controller limits their content.
- apiGroups: [k8s.cni.cncf.io]
  resources: [network-attachment-definitions]
  verbs: [get, list, watch, create]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
- apiGroups: [networking.k8s.io]
  resources: [servicecidrs]
  verbs: [list]
# These kinds own reservations. The controller reads their metadata when a backup has dropped that reference.
# It reads the interfaces of a VM to find the reservations that the VM no longer needs.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get]
- apiGroups: [kubevirt.io]
  resources: [virtualmachines, virtualmachineinstances]
  verbs: [get]
---
# Source: picot/templates/rbac/rollout.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-new-nodes
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, patch]
---
# Source: picot/templates/users.yaml
# A user who may view the cluster's objects, or a namespace's, may also view picot's.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-view
  labels:
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
- apiGroups: [picot.dev]
  resources: [networks, networkendpoints, fdbentries, neighbors, srv6nodes]
  verbs: [get, list, watch]
- apiGroups: [k8s.cni.cncf.io]
  resources: [multi-networkpolicies]
  verbs: [get, list, watch]
---
# Source: picot/templates/users.yaml
# A user who may edit a namespace may release its reservations. The policy picot-endpoint-writers protects
# the other endpoints. That user may also write MultiNetworkPolicies, like NetworkPolicies.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-edit
  labels:
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [delete]
- apiGroups: [k8s.cni.cncf.io]
  resources: [multi-networkpolicies]
  verbs: [create, update, patch, delete, deletecollection]
---
# Source: picot/templates/users.yaml
# All that "kubectl picot status" needs. It shows every tenant, so it is not part of the role view.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-status
rules:
- apiGroups: [picot.dev]
  resources: [networks, networkendpoints]
  verbs: [list]
- apiGroups: [coordination.k8s.io]
  resources: [leases] # the agents and the controller write their findings there
  verbs: [get, list]
- apiGroups: [""]
  resources: [nodes, pods, services, events]
  verbs: [list]
- apiGroups: [apps]
  resources: [daemonsets]
  verbs: [list]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterrolebindings] # it names picot's namespace
  resourceNames: [picot-agent, picot-gateway]
  verbs: [get]
---
# Source: picot/templates/rbac/agent.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-agent
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-agent
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: picot-system
---
# Source: picot/templates/rbac/cni.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-cni
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-cni
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: picot-system
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-controller
subjects:
- kind: ServiceAccount
  name: picot-controller
  namespace: picot-system
---
# Source: picot/templates/rbac/rollout.yaml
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
  name: picot-controller
  namespace: picot-system
---
# Source: picot/templates/rbac/agent.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-agent
  namespace: picot-nodes
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update]
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-controller
  namespace: picot-nodes
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [list, watch, delete]
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-controller
  namespace: picot-system
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases] # the policy picot-controller-metadata limits this to its own
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [picot-controller]
  verbs: [get, update]
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [picot-evictions]
  verbs: [get, update]
- apiGroups: [apps]
  resources: [daemonsets] # they show whether a new node will get an agent
  verbs: [list, watch]
- apiGroups: [""]
  resources: [pods, pods/status, pods/resize] # the policy picot-gates limits this to pods with picot's scheduling gate
  verbs: [patch]
---
# Source: picot/templates/rbac/agent.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-agent
  namespace: picot-nodes
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-agent
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: picot-system
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-controller
  namespace: picot-nodes
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-controller
subjects:
- kind: ServiceAccount
  name: picot-controller
  namespace: picot-system
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-controller
  namespace: picot-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-controller
subjects:
- kind: ServiceAccount
  name: picot-controller
  namespace: picot-system
---
# Source: picot/templates/daemonset.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: picot-agent
  namespace: picot-system
  labels:
    app.kubernetes.io/name: picot-agent
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: picot-agent
  updateStrategy:
    # With a surge, the new agent starts alongside the old one and takes over its sockets while frames flow.
    type: RollingUpdate
    rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: picot-agent
      # The annotation picot.dev/settings holds the settings, if there are any (docs/guides/upgrade.md#change-a-setting).
    spec:
      serviceAccountName: picot-agent
      hostNetwork: true
      priorityClassName: system-node-critical
      # With its priority the pod would preempt workloads, so the controller removes this gate only when the pod fits.
      schedulingGates: [{name: picot.dev/room}]
      securityContext:
        seLinuxOptions: {type: spc_t, level: s0} # SELinux denies ordinary containers the node's directories and BPF
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - operator: Exists
      # The controller taints a new node only if this pod tolerates it, which must be so before the node is ready.
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoSchedule}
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
      # Runs alongside the agent, and keeps the CNI files of the node up to date.
      - name: install-cni
        image: picot.dev/picot:dev
        terminationMessagePolicy: FallbackToLogsOnError
        restartPolicy: Always
        args:
        - cni
        - install
        - --watch
        - --conf-dir=/etc/cni/net.d
        - --bin-dir=/opt/cni/bin
        - --chain=true
        - --containerd=/run/containerd/containerd.sock
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        readinessProbe:
          exec: {command: [/picot-probe, cni]}
          periodSeconds: 30
          timeoutSeconds: 15
          failureThreshold: 2
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities:
            drop: [ALL]
            add: [DAC_OVERRIDE] # the CNI directories may belong to another user
        resources:
          requests: {cpu: 5m, memory: 20Mi}
        volumeMounts:
        # The CNI directories must have the same paths as on the node.
        - {name: cni-bin-0, mountPath: /opt/cni/bin}
        - {name: cni-conf, mountPath: /etc/cni/net.d}
        - {name: containerd, mountPath: /run/containerd, readOnly: true}
        - {name: cni-findings, mountPath: /var/lib/picot-pod} # the agent reads this container's findings here
      # The pins that keep ports closed must outlive this pod. The nodes of kind and k3d have no bpffs for them.
      - name: mount-bpffs
        image: picot.dev/picot:dev
        terminationMessagePolicy: FallbackToLogsOnError
        args: [mount-bpffs]
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          appArmorProfile: {type: Unconfined} # the runtime's default profile forbids every mount
          capabilities:
            drop: [ALL]
            add:
            - SYS_PTRACE # open the mount namespace of the node's process 1
            - SYS_CHROOT # enter it
            - SYS_ADMIN  # enter it, and mount
        resources:
          requests: {cpu: 5m, memory: 20Mi}
        volumeMounts:
        - {name: bpffs, mountPath: /host/sys/fs/bpf, readOnly: true}
        - {name: proc, mountPath: /host/proc, readOnly: true}
      containers:
      - name: agent
        image: picot.dev/picot:dev
        terminationMessagePolicy: FallbackToLogsOnError
        args:
        - agent
        - --in-cluster
        - --config=/etc/picot/agent.yaml
        - --takeover=always
        - --node-name=$(NODE_NAME)
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        - name: PICOT_CPU_REQUEST # from this the agent finds out whether it has its CPUs to itself
          valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: 1m}}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities:
            drop: [ALL]
            add:
            - SYS_ADMIN # netlink sockets, and opening the old agent's programs by ID: BPF and PERFMON do not suffice
            - NET_ADMIN # attach programs, set devices, write routes and rules
            - NET_RAW   # AF_XDP sockets
            - IPC_LOCK  # lock the frames' memory also where the runtime sets a limit
            - SYS_NICE  # schedule workers before other threads; the agent also runs without it
            - DAC_OVERRIDE # its directories on the node may belong to another user
        # The agent of a deleted pod forwards until its successor has taken over, for at most 25 s.
        # It ends at once if that successor waits for its room.
        lifecycle:
          preStop:
            exec: {command: [/picot-probe, stop]}
        # Each probe costs the pod a start of runc, so they are rare. A probe keeps trying for 8 s before it fails.
        startupProbe:
          exec: {command: [/picot-probe, live]}
          periodSeconds: 2
          timeoutSeconds: 15
          failureThreshold: 20
        # The container replaces a hung agent by itself. This probe is for the cases in which it cannot.
        livenessProbe:
          exec: {command: [/picot-probe, live]}
          periodSeconds: 60
          timeoutSeconds: 15
          failureThreshold: 2
        # It first passes when the agent has been ready for 10 s. Until then the old pod stays, and can start again.
        readinessProbe:
          exec: {command: [/picot-probe, ready]}
          periodSeconds: 20
          timeoutSeconds: 25
          failureThreshold: 2 # a restart of the agent must not let a rollout pass this node
        resources:
          requests:
            cpu: 500m
            memory: 500Mi
        volumeMounts:
        - {name: config, mountPath: /etc/picot, readOnly: true}
        - {name: cni-findings, mountPath: /var/lib/picot-pod}
        - {name: state, mountPath: /var/lib/picot}
        - {name: run, mountPath: /run/picot}
        # The runtime's default AppArmor profile forbids writing below /sys.
        - {name: bpffs, mountPath: /host/sys/fs/bpf}
        - {name: sysctls, mountPath: /host/proc/sys/net}
        - {name: tmp, mountPath: /tmp}
      # No volume asks for mount propagation: the runtime would refuse it on a node whose mounts are not shared.
      volumes:
      - name: cni-bin-0
        hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}
      - name: cni-conf
        hostPath: {path: /etc/cni/net.d, type: Directory}
      # install-cni asks containerd where it looks for plugins. A plugin in the wrong directory would stop all pods.
      - name: containerd
        hostPath: {path: /run/containerd, type: DirectoryOrCreate}
      - name: config
        downwardAPI:
          items:
          - path: agent.yaml
            fieldRef: {fieldPath: "metadata.annotations['picot.dev/settings']"}
      - name: cni-findings
        emptyDir: {}
      - name: state # the node's private key
        hostPath: {path: /var/lib/picot, type: DirectoryOrCreate}
      - name: run
        hostPath: {path: /run/picot, type: DirectoryOrCreate}
      - name: bpffs
        hostPath: {path: /sys/fs/bpf, type: Directory}
      - name: proc
        hostPath: {path: /proc, type: Directory}
      # A container's own /proc/sys is read-only; the agent switches IPv6 off on the node's side of a pod's device.
      - name: sysctls
        hostPath: {path: /proc/sys/net, type: Directory}
      - name: tmp # for picot doctor and the probes
        emptyDir: {medium: Memory, sizeLimit: 1Mi}
---
# Source: picot/templates/controller.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: picot-controller
  namespace: picot-system
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: picot-controller}
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels: {app.kubernetes.io/name: picot-controller}
      # The annotation picot.dev/settings holds the settings, if there are any (docs/guides/upgrade.md#change-a-setting).
    spec:
      serviceAccountName: picot-controller
      # The agents of a new cluster wait for the controller, so it must start without any CNI plugin. It needs no port,
      # so several replicas can share a node.
      hostNetwork: true
      priorityClassName: picot-non-preempting
      nodeSelector:
        kubernetes.io/os: linux
      # Unlike an agent, a replica must leave a node that is drained or dead, so it does not tolerate every taint.
      tolerations:
      - {key: picot.dev/agent-not-ready, operator: Exists}
      - {key: startup-taint.cluster-autoscaler.kubernetes.io/picot, operator: Exists}
      - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoSchedule}
      - {key: node.kubernetes.io/network-unavailable, operator: Exists}
      # Without this, the scheduler and the kubelet refuse a pod that requests nothing on a node that is short of memory.
      - {key: node.kubernetes.io/memory-pressure, operator: Exists, effect: NoSchedule}
      - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      - {key: node-role.kubernetes.io/master, operator: Exists}
      - {key: CriticalAddonsOnly, operator: Exists}
      # Both replicas can be on one node, for example after a drain. If that node dies, do not wait the default 5 minutes.
      - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      # The replicas of one version share a node only if the cluster has no other usable node.
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: DoNotSchedule
        nodeTaintsPolicy: Honor
        labelSelector:
          matchLabels: {app.kubernetes.io/name: picot-controller}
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
          # Root on a replica's node can read the controller's token, so prefer the nodes that are trusted anyway.
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            preference:
              matchExpressions:
              - {key: node-role.kubernetes.io/control-plane, operator: Exists}
      containers:
      - name: controller
        image: picot.dev/picot:dev
        command: [/picot-controller]
        # The socket for the probe is in the pod's /dev/shm, because an emptyDir would make kubectl drain refuse.
        args:
        - --run-dir=/dev/shm
        - --node-name=$(NODE_NAME)
        - --in-cluster
        - --config=/etc/picot/agent.yaml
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
        volumeMounts:
        - {name: config, mountPath: /etc/picot, readOnly: true}
      volumes:
      - name: config
        downwardAPI:
          items:
          - path: agent.yaml
            fieldRef: {fieldPath: "metadata.annotations['picot.dev/settings']"}
---
# Source: picot/templates/rbac/priority.yaml
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: picot-agents
spec:
  priorityLevelConfiguration:
    name: picot-agents
  matchingPrecedence: 1000
  distinguisherMethod:
    type: ByUser
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: picot-agent
        namespace: picot-system
    resourceRules:
    - apiGroups: [picot.dev]
      resources: ["*"]
      verbs: ["*"]
      clusterScope: true
      namespaces: ["*"]
    - apiGroups: [k8s.cni.cncf.io]
      resources: [multi-networkpolicies, network-attachment-definitions]
      verbs: [list, watch]
      clusterScope: true
      namespaces: ["*"]
---
# Source: picot/templates/rbac/priority.yaml
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: picot-leases
spec:
  priorityLevelConfiguration:
    name: picot-agents
  matchingPrecedence: 900
  distinguisherMethod:
    type: ByNamespace
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: picot-agent
        namespace: picot-system
    resourceRules:
    - apiGroups: [coordination.k8s.io]
      resources: [leases]
      verbs: ["*"]
      namespaces: [picot-nodes]
---
# Source: picot/templates/rbac/priority.yaml
# The controller shares the priority levels of Kubernetes' own controllers, so that no agent can
# delay it, or the renewal of its Lease.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: picot-controller
spec:
  priorityLevelConfiguration:
    name: workload-high
  matchingPrecedence: 1000
  distinguisherMethod:
    type: ByUser
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: picot-controller
        namespace: picot-system
    resourceRules:
    - apiGroups: ["*"]
      resources: ["*"]
      verbs: ["*"]
      clusterScope: true
      namespaces: ["*"]
---
# Source: picot/templates/rbac/priority.yaml
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  name: picot-controller-lease
spec:
  priorityLevelConfiguration:
    name: leader-election
  matchingPrecedence: 900
  distinguisherMethod:
    type: ByUser
  rules:
  - subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: picot-controller
        namespace: picot-system
    resourceRules:
    - apiGroups: [coordination.k8s.io]
      resources: [leases]
      verbs: [get, create, update]
      namespaces: [picot-system]
---
# Source: picot/templates/rbac/priority.yaml
# Agents have a share of the API server of their own: they do not starve other
# clients, and others do not starve them. All agents are one user, and the API
# server distinguishes flows by user or by namespace only, not by node. So what must
# not wait behind a storm of writes has a FlowSchema of its own: the Leases of the
# nodes, a flow with its own queues.
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: PriorityLevelConfiguration
metadata:
  name: picot-agents
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: 20
    limitResponse:
      type: Queue
      queuing:
        queues: 64
        handSize: 6
        queueLengthLimit: 50
---
# Source: picot/templates/rbac/cni.yaml
# picot-pods limits the right to patch pods/status: an agent writes one annotation and one label,
# on the pods of its own node. It is evaluated for no other client.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-pods
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [pods/status]
      operations: [UPDATE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-agent'
  variables:
  - name: after
    expression: object.metadata.?annotations.orValue({})
  - name: before
    expression: oldObject.metadata.?annotations.orValue({})
  - name: labelsAfter
    expression: object.metadata.?labels.orValue({})
  - name: labelsBefore
    expression: oldObject.metadata.?labels.orValue({})
  validations:
  - expression: >-
      oldObject.spec.?nodeName.orValue('') in request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([])
    message: an agent writes only the pods of its own node
  - expression: >-
      object.status == oldObject.status &&
      variables.labelsBefore.all(k, k == 'picot.dev/replace' || k in variables.labelsAfter) &&
      variables.labelsAfter.all(k, k == 'picot.dev/replace' && variables.labelsAfter[k] == oldObject.metadata.uid ||
      k in variables.labelsBefore && variables.labelsAfter[k] == variables.labelsBefore[k]) &&
      object.metadata.?finalizers == oldObject.metadata.?finalizers &&
      object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
      object.metadata.?generateName == oldObject.metadata.?generateName &&
      variables.before.all(k, k in variables.after) &&
      variables.after.all(k, k == 'k8s.v1.cni.cncf.io/network-status' ||
      k in variables.before && variables.after[k] == variables.before[k])
    message: an agent writes only the annotation k8s.v1.cni.cncf.io/network-status and the label picot.dev/replace of a pod
---
# Source: picot/templates/rbac/controller.yaml
# picot-controller narrows the controller's rights to the fields and objects that it manages.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-controller
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors, networks]
      operations: [CREATE, UPDATE]
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networkendpoints, networkendpoints/status, srv6nodes, srv6nodes/status]
      operations: [CREATE, UPDATE, DELETE]
    - apiGroups: [k8s.cni.cncf.io]
      apiVersions: ["*"]
      resources: [network-attachment-definitions]
      operations: [CREATE]
  matchConditions:
  - name: controller
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-controller'
  validations:
  - expression: >-
      !(request.resource.resource in ['fdbentries', 'neighbors']) ||
      object.?status.?reservation.hasValue() && !object.status.?endpoint.?uid.hasValue()
    message: the controller writes a binding only to reserve it
  - expression: >-
      request.resource.resource != 'networks' || object.metadata.generation == oldObject.metadata.generation &&
      object.metadata.?labels == oldObject.metadata.?labels &&
      object.metadata.?annotations == oldObject.metadata.?annotations &&
      object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
      object.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/in-use') ==
      oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/in-use')
    message: the controller writes only the status and the finalizer picot.dev/in-use of a Network
  - expression: >-
      request.resource.resource != 'networkendpoints' || request.operation == 'DELETE' ||
      request.?subResource.orValue('') == 'status' || object.spec == oldObject.spec &&
      object.metadata.?labels == oldObject.metadata.?labels &&
      object.metadata.?annotations == oldObject.metadata.?annotations &&
      (object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences ||
      has(object.spec.reservedFor) && !has(oldObject.metadata.ownerReferences)) &&
      object.metadata.?finalizers.orValue([]) == oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/bindings')
    message: the controller only removes the finalizer picot.dev/bindings of an endpoint, and sets the missing owner of a reservation
  # An endpoint with the reason NodeDown counts as a member of its Network, so it must have been one.
  - expression: >-
      request.resource.resource != 'networkendpoints' || request.?subResource.orValue('') != 'status' ||
      oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason == 'FramesDropped')) &&
      object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'False' && c.reason == 'NodeDown') &&
      object.status.conditions.filter(c, c.type != 'Ready') == oldObject.status.conditions.filter(c, c.type != 'Ready') &&
      object.status.?guestArrived == oldObject.status.?guestArrived && object.status.?definitions == oldObject.status.?definitions &&
      object.status.?learnedAddresses == oldObject.status.?learnedAddresses &&
      object.status.?port == oldObject.status.?port && object.status.?segment == oldObject.status.?segment
    message: the controller writes the status of an endpoint only to mark a connected one with the reason NodeDown
  - expression: >-
      request.resource.resource != 'networkendpoints' || request.operation != 'DELETE' ||
      has(oldObject.spec.reservedFor) && has(oldObject.spec.interface) ||
      oldObject.metadata.?labels[?'picot.dev/attachment'].hasValue() && (!has(oldObject.metadata.ownerReferences) ||
      !oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'Ready' &&
      (c.status == 'True' || c.reason in ['Standby', 'Migrated', 'FramesDropped', 'NodeDown'])))
    message: the controller deletes only a pod's endpoint that has no owner or is not connected, and the reservation of a VM's interface
  - expression: >-
      request.resource.resource != 'srv6nodes' || request.?subResource.orValue('') == 'status' ||
      (object == null || object.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') == 'picot') &&
      (oldObject == null || oldObject.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') == 'picot')
    message: the controller writes only the status of an SRv6Node without the label app.kubernetes.io/managed-by=picot
  # Other nodes send their packets to the addresses in status.receives.
  - expression: >-
      request.resource.resource != 'srv6nodes' || request.operation != 'UPDATE' ||
      object.?status.?receives == oldObject.?status.?receives
    message: only a node's own agent writes status.receives
  # An account that can set a node's public key can read and forge that node's packets.
  - expression: >-
      request.resource.resource != 'srv6nodes' || request.operation == 'DELETE' ||
      object.spec.?publicKey.orValue('') == (oldObject == null ? '' : oldObject.spec.?publicKey.orValue(''))
    message: the controller does not write spec.publicKey
  # A definition can run any CNI plugin as root, and its annotations can request a node's devices.
  - expression: >-
      request.resource.resource != 'network-attachment-definitions' ||
      object.?spec.?config.orValue('') == '{"cniVersion":"1.0.0","type":"picot","name":"' + object.metadata.name +
      '","network":"' + object.metadata.name + '"}' && !has(object.metadata.finalizers) &&
      object.metadata.?annotations.orValue({}).all(k, !k.startsWith('k8s.v1.cni.cncf.io/')) &&
      object.metadata.?ownerReferences.orValue([]).map(o, o.kind == 'Network' && o.apiVersion.startsWith('picot.dev/') &&
      o.name == object.metadata.name && !has(o.blockOwnerDeletion)) == [true]
    message: the controller creates only the plain definition of a Network
---
# Source: picot/templates/rbac/controller.yaml
# A policy sees only the Eviction and not its pod, so picot-evicted-pods gets the namespace's pods as parameters.
# That must not slow down or fail a drain. It therefore selects Evictions by a label, which this policy demands.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-evictions
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [pods/eviction]
      operations: [CREATE]
  matchConditions:
  - name: controller
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-controller'
  validations:
  - expression: >-
      object.metadata.?labels[?'picot.dev/replace'].hasValue() &&
      object.?deleteOptions.?preconditions.?uid.orValue('') != '' && !object.?deleteOptions.?gracePeriodSeconds.hasValue()
    message: an Eviction of the controller has the label picot.dev/replace, names the pod's UID, and keeps its grace period
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-evicted-pods
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: Pod}
  matchConstraints:
    objectSelector:
      matchExpressions: [{key: picot.dev/replace, operator: Exists}]
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [pods/eviction]
      operations: [CREATE]
  matchConditions:
  - name: controller
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-controller'
  - name: evicted-pod
    expression: params.metadata.name == request.name
  validations:
  - expression: >-
      ['picot.dev/networks', 'k8s.v1.cni.cncf.io/networks', 'v1.multus-cni.io/default-network']
      .exists(k, params.metadata.?annotations[?k].orValue('') != '')
    message: the controller evicts only a pod that asks for a network
  - expression: >-
      params.metadata.?labels[?'picot.dev/replace'].orValue('') == params.metadata.uid &&
      object.deleteOptions.preconditions.uid == params.metadata.uid
    message: the controller evicts only a pod that its agent has labelled
  - expression: >-
      !params.metadata.?annotations[?'kubernetes.io/config.mirror'].hasValue() &&
      params.metadata.?ownerReferences.orValue([]).exists(o, o.?controller.orValue(false) && o.kind != 'VirtualMachineInstance')
    message: the controller evicts only a pod that has an owner, and neither a static pod nor a VM
---
# Source: picot/templates/rbac/labels.yaml
# picot-labels refuses the labels that kubectl apply would drop without a word. The CRDs cannot see them.
#
# It also keeps an existing namespace from becoming that of the routers of spec.nat. "helm rollback" skips the chart's
# own check, and in Helm 4 would adopt a namespace that somebody has created since nat.enabled was switched off.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-labels
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks, networkendpoints]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [namespaces]
      resourceNames: [picot-nat]
      operations: [CREATE, UPDATE]
  validations:
  - expression: >-
      request.resource.resource != 'namespaces' || !object.metadata.?labels[?'nat.picot.dev/routers'].hasValue() ||
      (oldObject == null ? authorizer.group('rbac.authorization.k8s.io').resource('clusterroles').check('create').allowed() :
      oldObject.metadata.?labels[?'nat.picot.dev/routers'].hasValue())
    message: "the namespace picot-nat gets the routers' label only when an administrator creates it: move its workloads to another namespace, and delete it"
  - expression: >-
      (oldObject != null && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('') == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')) ||
      !object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').matches('"(matchLabels|podLabels)":[{][^{}]*":null[,}]')
    message: >-
      a label in matchLabels or podLabels has no value, and kubectl apply would drop it: write KEY: VALUE with a space
      after the colon, or "" for an empty value
---
# Source: picot/templates/rbac/metadata.yaml
# picot-agent-metadata limits the metadata that an agent writes. With an owner that does not exist, it
# could make Kubernetes delete a reservation, or a binding that another node claims later. With a
# finalizer it could block an address, or the deletion of a namespace. Labels decide who sees an object.
#
# Admission webhooks add labels and annotations before a policy sees the object. So those of other
# programs are allowed on a new object, and on a Lease, whose renewal must never fail because of them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-agent-metadata
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Exact
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors, networkendpoints]
      operations: [CREATE, UPDATE]
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [events]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-agent'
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
  - name: kind
    expression: >-
      variables.resource in ['fdbentries', 'neighbors'] ? 'binding' :
      variables.resource == 'networkendpoints' ? (has(object.spec.reservedFor) ? 'reservation' : 'endpoint') :
      variables.resource == 'leases' ? 'node' : 'event'
  - name: labels
    expression: object.metadata.?labels.orValue({})
  - name: oldLabels
    expression: "oldObject == null ? {} : oldObject.metadata.?labels.orValue({})"
  - name: ownLabels
    expression: >-
      variables.kind == 'binding' ? ['picot.dev/network', 'picot.dev/reserved'] :
      variables.kind == 'endpoint' ? ['picot.dev/attachment'] : []
  - name: othersMayAdd
    expression: oldObject == null || variables.resource == 'leases'
  validations:
  - expression: >-
      variables.finalizers.filter(f, variables.kind != 'endpoint' || f != 'picot.dev/bindings') ==
      variables.oldFinalizers.filter(f, variables.kind != 'endpoint' || f != 'picot.dev/bindings')
    message: an agent writes no finalizer, except picot.dev/bindings of an endpoint on its node
  # Kubernetes deletes an object only if all its owners are gone, so a further owner is harmless. A reservation
  # without an owner, as after a restore, gets its first one from the controller.
  - expression: >-
      variables.oldOwners.all(o, o in variables.owners) &&
      (oldObject == null || size(variables.owners) == size(variables.oldOwners) ||
      variables.kind == 'reservation' && size(variables.oldOwners) > 0)
    message: an agent removes no owner, and adds one only to a new object or to a reservation that has one
  - expression: >-
      variables.owners.all(o, o in variables.oldOwners || !has(o.controller) && !has(o.blockOwnerDeletion) && (
      variables.kind == 'endpoint' ? o.apiVersion == 'v1' && o.kind == 'Pod' :
      variables.kind == 'reservation' ? o.kind + '/' + o.name == object.spec.reservedFor &&
      o.kind in ['VirtualMachine', 'VirtualMachineInstance', 'StatefulSet'] :
      variables.kind == 'binding' && o.apiVersion.startsWith('picot.dev/') && o.kind == 'Network' &&
      o.name == variables.labels[?'picot.dev/network'].orValue('')))
    message: the owner must be the Pod of an endpoint, the workload in spec.reservedFor, or the Network of a binding
  - expression: variables.kind != 'reservation' || oldObject != null || size(variables.owners) == 1
    message: a new reservation needs one owner
  - expression: >-
      variables.oldLabels.all(k, k in variables.labels || variables.kind == 'binding' && k == 'picot.dev/reserved') &&
      variables.labels.all(k, k in variables.ownLabels || variables.labels[?k] == variables.oldLabels[?k] ||
      variables.othersMayAdd && !k.startsWith('picot.dev/'))
    message: an agent writes only the labels that picot gives this kind of object
  - expression: variables.othersMayAdd || object.metadata.?annotations == oldObject.metadata.?annotations
    message: an agent changes only the annotations of Leases
  - expression: >-
      request.resource.resource != 'events' || [object, oldObject].all(e, e == null ||
      e.?source.?component.orValue('') == 'picot-agent' && e.?reportingComponent.orValue('') == 'picot-agent' &&
      !has(e.metadata.finalizers) && !has(e.metadata.ownerReferences))
    message: picot-agent writes only its own Events, without finalizers and owners
  - expression: >-
      variables.kind != 'event' || [object, oldObject].all(e, e == null ||
      [e.source.?host.orValue(''), e.?reportingInstance.orValue('')].all(node,
      node in request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([])))
    message: an agent writes only the Events of its own node
  - expression: >-
      variables.kind != 'event' || [object, oldObject].all(e, e == null ||
      !(e.involvedObject.?kind.orValue('') in ['Node', 'SRv6Node']))
    message: only the controller writes Events about nodes
---
# Source: picot/templates/rbac/metadata.yaml
# picot-controller-metadata does the same for the controller. The policy picot-controller covers the
# metadata of Networks and endpoints.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-controller-metadata
spec:
  failurePolicy: Fail
  matchConstraints:
    matchPolicy: Exact
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors, srv6nodes]
      operations: [CREATE, UPDATE]
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [events]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: controller
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-controller'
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
  validations:
  - expression: variables.finalizers == variables.oldFinalizers
    message: the controller writes finalizers only of Networks and endpoints
  - expression: >-
      variables.owners.all(o, o in variables.oldOwners ||
      variables.resource in ['fdbentries', 'neighbors'] && o.kind == 'Network' && o.name == object.spec.network)
    message: the controller gives a binding no owner but its Network, and other objects none
  - expression: variables.resource != 'leases' || object.metadata.name == 'picot-controller'
    message: the controller writes only its own Lease
  - expression: >-
      request.resource.resource != 'events' || [object, oldObject].all(e, e == null ||
      e.?source.?component.orValue('') == 'picot-controller' && e.?reportingComponent.orValue('') == 'picot-controller' &&
      !has(e.metadata.finalizers) && !has(e.metadata.ownerReferences))
    message: picot-controller writes only its own Events, without finalizers and owners
---
# Source: picot/templates/rbac/policy.yaml
# Rules that neither a CRD nor RBAC can express.
#
# picot-bindings applies to all clients: the label by which nodes watch a binding
# must name the binding's network.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-bindings
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors]
      operations: [CREATE, UPDATE]
  validations:
  - expression: >-
      has(object.metadata.labels) && 'picot.dev/network' in object.metadata.labels &&
      object.metadata.labels['picot.dev/network'] == object.spec.network
    message: the label picot.dev/network must equal spec.network
---
# Source: picot/templates/rbac/policy.yaml
# No policy here matches an object that is not picot's, in its resource rules or
# by the namespaces of its selector: a policy that cannot be evaluated must never refuse
# a write to a foreign object. (picot-pods in cni.yaml matches Pods, but is evaluated for
# agents only. picot-locator matches Nodes, but ignores its own errors.)
#
# picot-agent holds an agent to its node. The node's name is in the agent's
# token (Kubernetes 1.32 and later put it there for every pod's token); a token
# without one may write nothing. Of an endpoint an agent writes the status and
# picot's finalizer only; those of its node's pods it creates and deletes (cni.yaml).
# It deletes no binding of another node. It takes over a static one only in a live
# migration: the binding must have an instanceID, and keeps that and its namespace.
# CEL sees the stored and the new binding only, not whether the
# endpoint that a claim names exists.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-agent
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors, networkendpoints, networkendpoints/status, srv6nodes, srv6nodes/status, networks, networks/status]
      operations: [CREATE, UPDATE, DELETE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-agent'
  variables:
  - name: node
    expression: >-
      'authentication.kubernetes.io/node-name' in request.userInfo.extra
      ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
  - name: binding
    expression: request.resource.resource in ['fdbentries', 'neighbors']
  # A reservation belongs to no node, so any agent may create and update it (metadata.yaml), but not delete it.
  - name: endpoint
    expression: >-
      request.resource.resource == 'networkendpoints' && (request.operation == 'DELETE' ||
      request.?subResource.orValue('') != '' || !has(object.spec.reservedFor))
  - name: sameNamespace
    expression: >-
      variables.binding && request.operation == 'UPDATE' &&
      object.?status.?endpoint.?namespace.orValue('') == oldObject.?status.?endpoint.?namespace.orValue('-')
  # A pod may start on another node than the one that reserved its MAC or address.
  - name: claimed
    expression: >-
      variables.sameNamespace && !has(oldObject.status.endpoint.uid) &&
      (request.resource.resource == 'neighbors' ? !has(oldObject.status.mac) : has(oldObject.status.reservation)) &&
      oldObject.status.endpoint.name in [object.status.endpoint.name, object.status.?reservation.orValue('')]
  # A virtual address moves to the node on which an endpoint of its namespace announces it.
  - name: shared
    expression: >-
      variables.sameNamespace && oldObject.status.?virtual.orValue(false) && object.status.?virtual.orValue(false)
  validations:
  - expression: variables.node != ''
    message: the token names no node
  - expression: >-
      !variables.binding || request.operation == 'DELETE' ||
      (has(object.status) && has(object.status.managingNode) && object.status.managingNode == variables.node)
    messageExpression: "'node ' + variables.node + ' writes only the bindings it manages or takes over'"
  - expression: >-
      !variables.binding || request.operation != 'UPDATE' || oldObject.spec.source != 'static' ||
      !has(oldObject.status) || !has(oldObject.status.managingNode) || oldObject.status.managingNode == variables.node ||
      variables.claimed || variables.shared ||
      (oldObject.status.?instanceID.orValue('') != '' && object.status.?instanceID == oldObject.status.?instanceID &&
      object.status.?endpoint.?namespace.orValue('') == oldObject.status.?endpoint.?namespace.orValue('-'))
    messageExpression: "'node ' + variables.node + ' does not take over a static binding of another node'"
  - expression: >-
      !variables.endpoint || request.operation != 'UPDATE' || (object.spec == oldObject.spec &&
      object.metadata.?labels == oldObject.metadata.?labels &&
      object.metadata.?annotations == oldObject.metadata.?annotations &&
      object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
      object.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/bindings') ==
      oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/bindings'))
    message: an agent writes only the status and the finalizer picot.dev/bindings of an endpoint
  - expression: >-
      !variables.endpoint || (request.operation == 'CREATE' ? object : oldObject).spec.?nodeName.orValue('') == variables.node
    messageExpression: "'node ' + variables.node + ' writes only its own endpoints'"
  - expression: >-
      !variables.endpoint || request.operation == 'UPDATE' ||
      'picot.dev/attachment' in (request.operation == 'CREATE' ? object : oldObject).metadata.?labels.orValue({}) &&
      (request.operation == 'DELETE' || object.metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'Pod'))
    message: an agent creates and deletes only the endpoints of pods that its CNI plugin attaches
  - expression: >-
      !variables.binding || request.operation != 'DELETE' || oldObject.?status.?managingNode.orValue('') == variables.node
    messageExpression: "'node ' + variables.node + ' deletes only the bindings that it manages'"
  - expression: >-
      !(request.resource.resource in ['networks', 'srv6nodes']) ||
      request.resource.resource == 'srv6nodes' && request.?subResource.orValue('') == 'status' && object.metadata.name == variables.node &&
      object.?status.?conditions == oldObject.?status.?conditions && object.?status.?locator == oldObject.?status.?locator &&
      object.?status.?registeredUID == oldObject.?status.?registeredUID
    messageExpression: "'node ' + variables.node + ' writes only status.receives of its own SRv6Node'"
---
# Source: picot/templates/rbac/policy.yaml
# picot-locator keeps a kubelet from choosing its node's locator. All hosts make every locator
# unreachable, so one node could cut the others off from any prefix outside the cluster. The policy
# also protects the annotations for the node's address, uplink and next hop, so that a kubelet
# cannot move its node's traffic off a network that the administrator chose, such as an encrypted one.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-locator
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      resources: [nodes, nodes/status]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: kubelet
    expression: request.userInfo.username.startsWith('system:node:')
  validations:
  - expression: >-
      ['picot.dev/locator', 'picot.dev/address', 'picot.dev/uplink', 'picot.dev/next-hop'].all(key,
      object.metadata.?annotations[?key].orValue('') ==
      (oldObject == null ? '' : oldObject.metadata.?annotations[?key].orValue('')))
    message: "a kubelet may not change the annotations picot.dev/locator, address, uplink and next-hop: set them as an administrator"
---
# Source: picot/templates/rbac/policy.yaml
# picot-lease lets an agent take a Lease for its own node only, and write only
# its own node's in picot-nodes. There a holder is the node's name and that of the
# process, since two of one node share the token during an upgrade.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-lease
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
      - key: kubernetes.io/metadata.name
        operator: In
        values: [picot-nodes]
    resourceRules:
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-agent'
  variables:
  - name: node
    expression: >-
      'authentication.kubernetes.io/node-name' in request.userInfo.extra
      ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
  - name: holder
    expression: "has(object.spec.holderIdentity) ? object.spec.holderIdentity : ''"
  validations:
  - expression: >-
      variables.holder == '' || (variables.node != '' && (variables.holder == variables.node ||
      variables.holder.startsWith(variables.node + '/')))
    message: an agent holds a lease only in its own node's name
  - expression: object.metadata.name == variables.node
    message: an agent writes only the lease of its own node
---
# Source: picot/templates/rbac/policy.yaml
# picot-in-use refuses changes of a Network that would cut off its endpoints. It reads the
# status that the controller writes. It refuses no deletion, because tools delete objects in any
# order: the finalizer picot.dev/in-use keeps a deleted Network until its last member is gone.
# Any change may repair a Network that the agents reject.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-in-use
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks]
      operations: [UPDATE]
  matchConditions:
  - name: in-use
    expression: oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'InUse' && c.status == 'True')
  - name: protected
    expression: >-
      object.metadata.?annotations[?'picot.dev/allow-disruption'].orValue('') != 'true'
  - name: no-repair
    expression: >-
      !oldObject.status.conditions.exists(c, c.type == 'Ready' && c.reason == 'Invalid')
  variables:
  - name: advice
    expression: >-
      oldObject.status.conditions.filter(c, c.type == 'InUse')[0].message +
      '. Delete their workloads first (of a workload that has left, only its reservation), ' +
      'or annotate the Network with picot.dev/allow-disruption=true'
  # Such a Network takes any subnet, and no guest depends on a lease from picot.
  - name: followsLAN
    expression: >-
      has(object.spec.external) && object.spec.?prefixes.orValue([]).size() == 0 &&
      object.spec.?dhcp.?server.orValue('') == 'Network'
  - name: lostPrefixes
    expression: >-
      oldObject.status.?prefixesInUse.orValue([]).filter(p,
      object.spec.?prefixes != oldObject.spec.?prefixes &&
      !object.spec.?prefixes.orValue([]).exists(q,
      isCIDR(q) && cidr(q).containsIP(cidr(p).ip()) && cidr(q).prefixLength() <= cidr(p).prefixLength()))
  - name: lostGateways
    expression: >-
      oldObject.spec.?gateway.?addresses.orValue([]).filter(a,
      !(a in object.spec.?gateway.?addresses.orValue([])))
  validations:
  - expression: variables.followsLAN || variables.lostPrefixes.size() == 0
    messageExpression: "'prefix ' + variables.lostPrefixes[0] + ' is in use: ' + variables.advice"
  - expression: variables.lostGateways.size() == 0
    messageExpression: "'gateway address ' + variables.lostGateways[0] + ' is in use: ' + variables.advice"
---
# Source: picot/templates/rbac/policy.yaml
# picot-routes refuses routes that contradict the rest of their Network, also those of spec.nat. The CRD
# cannot hold these rules: the API server would estimate their cost for 10,000 routes, and refuse the CRD.
# A long list would cost the API server seconds, so only the agents check it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-routes
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: few-routes-or-nat
    expression: >-
      (has(object.spec.nat) || has(object.spec.routes) && size(object.spec.routes) <= 256) &&
      (oldObject == null || object.spec != oldObject.spec)
  variables:
  - name: routes
    expression: "has(object.spec.routes) && size(object.spec.routes) <= 256 ? object.spec.routes : []"
  - name: prefixes
    expression: object.spec.?prefixes.orValue([]).map(p, cidr(p))
  - name: gateways
    expression: object.spec.?gateway.?addresses.orValue([]).map(a, ip(a))
  # onLink holds the ranges in which a next hop can be.
  - name: onLink
    expression: >-
      has(object.spec.external) && size(variables.prefixes) == 0 ? [cidr('0.0.0.0/0'), cidr('::/0')] :
      variables.prefixes + (variables.prefixes.exists(p, p.ip().family() == 6) ? [cidr('fe80::/10')] : [])
  # reserved holds the addresses that no host can have: the gateway's, and the first of each prefix.
  - name: reserved
    expression: >-
      variables.gateways + variables.prefixes.filter(p, p.prefixLength() < (p.ip().family() == 4 ? 31 : 127)).map(p, p.ip())
  - name: noGateway
    expression: variables.routes.filter(r, !variables.gateways.exists(a, a.family() == cidr(r.to).ip().family()))
  - name: notRoutable
    expression: >-
      variables.routes.filter(r, [cidr('0.0.0.0/8'), cidr('::/128')].exists(p,
      p.containsIP(cidr(r.to).ip()) && p.prefixLength() <= cidr(r.to).prefixLength()))
  - name: linkLocal
    expression: variables.routes.map(r, cidr(r.to)).filter(p, p.ip().isLinkLocalUnicast())
  - name: overlapsServer
    expression: variables.linkLocal.filter(p, p.containsIP('169.254.192.0') || cidr('169.254.192.0/19').containsIP(p.ip()))
  # The pattern matches the routers' anycast address, and the addresses that are derived from a MAC.
  - name: takenLinkLocal
    expression: >-
      variables.linkLocal.filter(p, p.ip().family() == 6 && (p.prefixLength() < 128 || p.ip() in variables.gateways ||
      string(p.ip()).matches('::$|^fe80::([0-9a-f]+:)?[0-9a-f]*ff:fe[0-9a-f]{2}:[0-9a-f]+$')))
  - name: inside
    expression: >-
      variables.routes.filter(r, variables.prefixes.exists(p,
      p.containsIP(cidr(r.to).ip()) && p.prefixLength() <= cidr(r.to).prefixLength()))
  - name: viaOutside
    expression: variables.routes.filter(r, r.via.exists(a, !variables.onLink.exists(p, p.containsIP(string(a)))))
  - name: viaReserved
    expression: variables.routes.filter(r, r.via.exists(a, ip(a) in variables.reserved))
  - name: twice
    expression: variables.routes.filter(r, !variables.routes.exists_one(q, q.to == r.to))
  - name: nat
    expression: object.spec.?nat.?addresses.orValue([]).map(a, ip(a))
  - name: natTwice
    expression: variables.nat.filter(a, !variables.nat.exists_one(b, a == b))
  - name: natOutside
    expression: variables.nat.filter(a, !variables.prefixes.exists(p, p.containsIP(a)))
  # CEL cannot add to an address. So it becomes a number, and the list holds the size of a prefix of each length up to 30.
  - name: natBroadcast
    expression: >-
      variables.nat.filter(a, a.family() == 4 && [string(a).split('.').map(o, int(o))].exists(o,
      variables.prefixes.exists(p, p.containsIP(a) && p.prefixLength() < 31 &&
      (((o[0] * 256 + o[1]) * 256 + o[2]) * 256 + o[3] + 1) %
      [4294967296, 2147483648, 1073741824, 536870912, 268435456, 134217728, 67108864, 33554432, 16777216, 8388608, 4194304, 2097152, 1048576, 524288, 262144, 131072, 65536, 32768, 16384, 8192, 4096, 2048, 1024, 512, 256, 128, 64, 32, 16, 8, 4][p.prefixLength()] == 0)))
  - name: natNoHost
    expression: variables.nat.filter(a, a in variables.reserved || a in variables.natBroadcast)
  - name: natNoGateway
    expression: variables.nat.filter(a, !variables.gateways.exists(g, g.family() == a.family()))
  - name: natDefault
    expression: >-
      variables.routes.filter(r, cidr(r.to).prefixLength() == 0 && variables.nat.exists(a, cidr(r.to).containsIP(a)))
  validations:
  - expression: "!has(object.spec.external) || variables.routes.all(r, size(r.via) == 1)"
    message: >-
      spec.routes: with an external port, picot does not choose among next hops: list one, such as the virtual address of your routers
  - expression: has(object.spec.external) || size(variables.noGateway) == 0
    messageExpression: >-
      'spec.routes: the route to ' + variables.noGateway[0].to + ' needs a gateway address of its family: ' +
      'add one to spec.gateway.addresses'
  - expression: size(variables.notRoutable) == 0
    messageExpression: >-
      'spec.routes: routers do not forward packets to ' + variables.notRoutable[0].to + ': ' +
      'remove the route, or write 0.0.0.0/0 or ::/0 for a default route'
  - expression: size(variables.overlapsServer) == 0
    messageExpression: >-
      'spec.routes: ' + string(variables.overlapsServer[0]) + ' overlaps 169.254.192.0/19, the link-local range of the DHCP server of picot: ' +
      'name only the addresses that you need, such as 169.254.169.254/32'
  - expression: size(variables.takenLinkLocal) == 0
    messageExpression: >-
      'spec.routes: ' + string(variables.takenLinkLocal[0]) + ' has link-local addresses of hosts or of the gateway: ' +
      'name one address that no MAC implies, such as fe80::a9fe:a9fe/128'
  - expression: size(variables.inside) == 0
    messageExpression: >-
      'spec.routes: ' + variables.inside[0].to + ' is inside a prefix of the network: ' +
      'remove the route; the gateway reaches the hosts of the network directly'
  - expression: size(variables.viaOutside) == 0
    messageExpression: >-
      'spec.routes: a next hop to ' + variables.viaOutside[0].to + ' is outside spec.prefixes: ' +
      'give the address that the router has in this network'
  - expression: size(variables.viaReserved) == 0
    messageExpression: >-
      'spec.routes: a next hop to ' + variables.viaReserved[0].to + ' is the gateway itself or the first address of a prefix: ' +
      'give the address that the router has in this network'
  - expression: size(variables.twice) == 0
    messageExpression: >-
      'spec.routes: ' + variables.twice[0].to + ' is the destination of two routes: list all its next hops in one route'
  - expression: size(variables.natTwice) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natTwice[0]) + ' is listed twice: list it once'
  - expression: size(variables.natOutside) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natOutside[0]) + ' is outside spec.prefixes: list a free address inside them'
  - expression: size(variables.natNoHost) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natNoHost[0]) + ' is ' +
      (variables.natNoHost[0] in variables.gateways ? 'an address of the gateway' :
      variables.natNoHost[0] in variables.reserved ? 'the first address of a prefix' : 'the broadcast address of a prefix') +
      ': list a free address that a host can have'
  - expression: size(variables.natNoGateway) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natNoGateway[0]) + ' needs a gateway address of its family: ' +
      'add one to spec.gateway.addresses'
  - expression: size(variables.natDefault) == 0
    messageExpression: >-
      'spec.nat.addresses: nat adds a route to ' + variables.natDefault[0].to + ', and spec.routes has one too: ' +
      'remove that route, or the addresses of its family from spec.nat'
---
# Source: picot/templates/rbac/rollout.yaml
# The controller's rights over the agents' pods and over new Nodes (k8s/controller/rollout).
# An account that could change the image or the settings of an agent's pod would be root on its node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-gates
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [pods, pods/status, pods/resize]
      operations: [UPDATE]
  matchConditions:
  - name: controller
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-controller'
  variables:
  - name: part
    expression: request.?subResource.orValue('')
  - name: gated
    expression: oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'picot.dev/room')
  validations:
  - expression: >-
      variables.part != '' ||
      object.spec.?schedulingGates.orValue([]) == oldObject.spec.?schedulingGates.orValue([]).filter(g, g.name != 'picot.dev/room') &&
      [object, oldObject].all(o, dyn(o.spec).all(k, k == 'schedulingGates' || dyn(object.spec)[?k] == dyn(oldObject.spec)[?k])) &&
      ['labels', 'annotations', 'ownerReferences', 'finalizers', 'generateName'].all(k, dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])
    message: the controller only removes the scheduling gate picot.dev/room of a pod
  # A DaemonSet's pod names its node in its affinity. A write to the status could also change the pod's metadata.
  - expression: >-
      variables.part != 'status' || variables.gated &&
      (!has(object.status.nominatedNodeName) ||
      object.spec.?affinity.?nodeAffinity.?requiredDuringSchedulingIgnoredDuringExecution.?nodeSelectorTerms.orValue([]).exists(t,
      t.?matchFields.orValue([]).exists(f, f.operator == 'In' && f.values == [object.status.nominatedNodeName]))) &&
      [object, oldObject].all(o, dyn(o.status).all(k, k == 'nominatedNodeName' || dyn(object.status)[?k] == dyn(oldObject.status)[?k])) &&
      [object, oldObject].all(o, dyn(o.spec).all(k, k == '' || dyn(object.spec)[?k] == dyn(oldObject.spec)[?k])) &&
      ['labels', 'annotations', 'ownerReferences', 'finalizers', 'generateName'].all(k, dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])
    message: the controller only nominates a gated pod for its own node
  - expression: >-
      variables.part != 'resize' || variables.gated &&
      dyn(object.spec.containers).all(c, dyn(oldObject.spec.containers).exists(old, old.name == c.name &&
      c.?resizePolicy == old.?resizePolicy && c.resources.?limits == old.resources.?limits &&
      c.resources.?requests.orValue({}).all(r, quantity(c.resources.requests[r]).compareTo(quantity(old.resources.?requests[?r].orValue('0'))) <= 0))) &&
      [object, oldObject].all(o, dyn(o.spec).all(k, k == 'containers' || dyn(object.spec)[?k] == dyn(oldObject.spec)[?k])) &&
      ['labels', 'annotations', 'ownerReferences', 'finalizers', 'generateName'].all(k, dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])
    message: the controller only lowers the requests of a gated pod
---
# Source: picot/templates/rbac/rollout.yaml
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
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-controller'
  variables:
  - name: key
    expression: "'startup-taint.cluster-autoscaler.kubernetes.io/picot'"
  - name: taints
    expression: object.spec.?taints.orValue([])
  validations:
  - expression: >-
      variables.taints.filter(t, t.key != variables.key) == oldObject.spec.?taints.orValue([]).filter(t, t.key != variables.key) &&
      variables.taints.all(t, t.key != variables.key || t.effect == 'NoSchedule') &&
      [object, oldObject].all(o, dyn(o.spec).all(k, k == 'taints' || dyn(object.spec)[?k] == dyn(oldObject.spec)[?k])) &&
      ['labels', 'annotations', 'ownerReferences', 'finalizers', 'generateName'].all(k, dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])
    message: picot-controller changes only picot's taint of a new Node
---
# Source: picot/templates/rbac/warnings.yaml
# These policies refuse nothing. They warn the author of an object that would have no effect.
#
# picot-services: only the optional Deployment picot-names watches Services. Its account has rights
# only while it is installed.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-services
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [services]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: names-a-network
    expression: "['picot.dev/network', 'picot.dev/selector'].exists(a, object.metadata.?annotations[?a].hasValue())"
  validations:
  - expression: >-
      authorizer.serviceAccount('picot-system', 'picot-names').group('discovery.k8s.io').resource('endpointslices').check('create').allowed()
    message: >-
      picot-names is not installed, so this Service gets no addresses: ask an administrator to set the chart's value
      names.enabled=true, or to apply deploy/options/names.yaml
---
# Source: picot/templates/rbac/warnings.yaml
# picot-internet: only the optional Deployment picot-nat runs the routers of a Network's spec.nat.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-internet
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: new-spec-with-nat
    expression: has(object.spec.nat) && (oldObject == null || object.spec != oldObject.spec)
  validations:
  - expression: >-
      authorizer.serviceAccount('picot-system', 'picot-nat').group('apps').resource('replicasets').namespace('picot-nat').check('create').allowed()
    message: >-
      picot-nat is not installed, so spec.nat has no effect: ask an administrator to set the chart's value
      nat.enabled=true (docs/guides/router.md)
---
# Source: picot/templates/rbac/cni.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-pods
spec:
  policyName: picot-pods
  validationActions: [Deny]
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-controller
spec:
  policyName: picot-controller
  validationActions: [Deny]
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-evictions
spec:
  policyName: picot-evictions
  validationActions: [Deny]
---
# Source: picot/templates/rbac/controller.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-evicted-pods
spec:
  policyName: picot-evicted-pods
  paramRef: {selector: {}, parameterNotFoundAction: Deny}
  validationActions: [Deny]
---
# Source: picot/templates/rbac/labels.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-labels
spec:
  policyName: picot-labels
  validationActions: [Deny]
---
# Source: picot/templates/rbac/metadata.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-agent-metadata
spec:
  policyName: picot-agent-metadata
  validationActions: [Deny]
---
# Source: picot/templates/rbac/metadata.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-controller-metadata
spec:
  policyName: picot-controller-metadata
  validationActions: [Deny]
---
# Source: picot/templates/rbac/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-bindings
spec:
  policyName: picot-bindings
  validationActions: [Deny]
---
# Source: picot/templates/rbac/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-agent
spec:
  policyName: picot-agent
  validationActions: [Deny]
---
# Source: picot/templates/rbac/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-locator
spec:
  policyName: picot-locator
  validationActions: [Deny]
---
# Source: picot/templates/rbac/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-lease
spec:
  policyName: picot-lease
  validationActions: [Deny]
---
# Source: picot/templates/rbac/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-in-use
spec:
  policyName: picot-in-use
  validationActions: [Deny]
---
# Source: picot/templates/rbac/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-routes
spec:
  policyName: picot-routes
  validationActions: [Deny]
---
# Source: picot/templates/rbac/rollout.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-gates
spec:
  policyName: picot-gates
  validationActions: [Deny]
---
# Source: picot/templates/rbac/rollout.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-new-nodes
spec:
  policyName: picot-new-nodes
  validationActions: [Deny]
---
# Source: picot/templates/rbac/warnings.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-services
spec:
  policyName: picot-services
  validationActions: [Warn]
---
# Source: picot/templates/rbac/warnings.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-internet
spec:
  policyName: picot-internet
  validationActions: [Warn]
