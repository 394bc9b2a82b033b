# Changes that both the agents and the cleanup need on OpenShift.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: DaemonSet}
  patch: |
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: any}
    spec:
      template:
        spec:
          securityContext:
            seLinuxOptions: {type: spc_t} # SELinux denies ordinary containers the node's directories and BPF
          volumes:
          - {name: cni-bin, hostPath: {path: /var/lib/cni/bin}}
          - {name: cni-conf, hostPath: {path: /etc/kubernetes/cni/net.d}}
# Only the SecurityContextConstraints "privileged" admit these capabilities together with the node's network and
# directories. The controller needs them for the node's network with a fixed user. No container runs privileged.
- target: {kind: ClusterRole, name: picot-agent|picot-reclaimer|picot-cleanup}
  patch: |
    - op: add
      path: /rules/-
      value: {apiGroups: [security.openshift.io], resources: [securitycontextconstraints], resourceNames: [privileged], verbs: [use]}
