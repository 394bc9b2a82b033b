# For k3s with its built-in Flannel, which has its own CNI directories. Copy this overlay for other directories.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- ../../base
patches:
- target: {kind: DaemonSet}
  patch: |
    - {op: replace, path: /spec/template/spec/initContainers/0/args/3, value: --conf-dir=/var/lib/rancher/k3s/agent/etc/cni/net.d}
    - {op: replace, path: /spec/template/spec/initContainers/0/volumeMounts/1/mountPath, value: /var/lib/rancher/k3s/agent/etc/cni/net.d}
    - {op: replace, path: /spec/template/spec/initContainers/0/args/5, value: --bin-dir=/var/lib/rancher/k3s/data/cni}
    - {op: replace, path: /spec/template/spec/initContainers/0/volumeMounts/0/mountPath, value: /var/lib/rancher/k3s/data/cni}
components:
- nodes
