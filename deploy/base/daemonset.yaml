apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: picot-agent
  namespace: picot-system
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: picot-agent}
  # The old pod of a node stays, and can start again, until the new one has been ready for this long.
  minReadySeconds: 10
  updateStrategy:
    # The new agent starts alongside the old one and takes over its sockets: no frame is lost.
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {app.kubernetes.io/name: picot-agent}
    spec:
      serviceAccountName: picot-agent
      hostNetwork: true
      priorityClassName: system-node-critical
      tolerations:
      - operator: Exists
      initContainers:
      # Runs alongside the agent, and keeps the CNI files of the node up to date.
      - name: install-cni
        image: picot.dev/picot:dev
        restartPolicy: Always
        args: [cni, install, --watch, --conf-dir=/etc/cni/net.d, --chain=true, --bin-dir=/opt/cni/bin]
        env:
        - name: NODE_NAME
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        readinessProbe:
          exec: {command: [/picot, cni, check]}
          periodSeconds: 5
          timeoutSeconds: 10
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          seccompProfile: {type: RuntimeDefault}
          capabilities: {drop: [ALL]}
        volumeMounts:
        # Both CNI directories must have the same paths as on the node.
        - {name: cni-bin, mountPath: /opt/cni/bin}
        - {name: cni-conf, mountPath: /etc/cni/net.d}
        - {name: containerd, mountPath: /run/containerd, readOnly: true, mountPropagation: HostToContainer}
        - {name: settings, mountPath: /var/lib/picot-pod} # the agent reads this container's findings here
      containers:
      - name: agent
        image: picot.dev/picot:dev
        args: [agent, --in-cluster, --config=/etc/picot/agent.yaml, --keep-settings=/var/lib/picot-pod/settings.yaml, --takeover=always, --node-name=$(NODE_NAME)]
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
        startupProbe:
          exec: {command: [/picot, probe, live]}
          periodSeconds: 2
          timeoutSeconds: 10
          failureThreshold: 60
        livenessProbe:
          exec: {command: [/picot, probe, live]}
          periodSeconds: 20
          timeoutSeconds: 15
        readinessProbe:
          exec: {command: [/picot, probe, ready]}
          periodSeconds: 5
          timeoutSeconds: 10
          failureThreshold: 6 # a restart of the agent must not let a rollout pass this node
        # On a busy node the agent gets little more CPU time than it requests, and frames are lost while its worker waits:
        # alongside pods that take all of two CPUs 0.4 % of 8,000 frames/s with 200m, 0.03 % with 500m. During an upgrade a
        # node runs two agents. If no 500m are left to request, Kubernetes ends pods of lower priority.
        resources:
          requests: {cpu: 500m, memory: 450Mi}
        volumeMounts:
        - {name: config, mountPath: /etc/picot, readOnly: true}
        - {name: settings, mountPath: /var/lib/picot-pod}
        - {name: state, mountPath: /var/lib/picot}
        - {name: run, mountPath: /run/picot}
        # The runtime's default AppArmor profile forbids writing below /sys.
        - {name: bpffs, mountPath: /host/sys/fs/bpf, mountPropagation: HostToContainer}
        - {name: sysctls, mountPath: /host/proc/sys/net}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - name: cni-bin
        hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}
      - name: cni-conf
        hostPath: {path: /etc/cni/net.d, type: Directory}
      # install-cni asks containerd where it looks for plugins. A plugin in the wrong directory would stop all pods.
      - name: containerd
        hostPath: {path: /run/containerd, type: DirectoryOrCreate}
      - name: config # without the ConfigMap the agent starts with the settings that last worked
        configMap: {name: picot, optional: true}
      - name: settings # outlives restarts and reboots, but not the pod
        emptyDir: {}
      - name: state # the settings that last worked on the node, for a new pod with wrong ones
        hostPath: {path: /var/lib/picot, type: DirectoryOrCreate}
      - name: run
        hostPath: {path: /run/picot, type: DirectoryOrCreate}
      - name: bpffs
        hostPath: {path: /sys/fs/bpf, type: Directory}
      # A container's own /proc/sys is read-only; the agent switches IPv6 off on the node's side of a pod's device.
      - name: sysctls
        hostPath: {path: /proc/sys/net, type: Directory}
      - name: tmp # for picot doctor and the probes
        emptyDir: {medium: Memory, sizeLimit: 1Mi}
