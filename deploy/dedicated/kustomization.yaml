# Adds a second DaemonSet for the nodes that have the label picot.dev/dedicated-cores. Its agents have exclusive CPUs
# and huge pages, and poll (docs/operations.md). It is a copy of the first, so list this component last in an overlay.
# On a trusted fabric, also annotate these nodes with picot.dev/transport=native, so that they poll the card by AF_XDP.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
- copy
patches:
- patch: |
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: picot-agent, namespace: picot-system}
    spec:
      template:
        spec:
          affinity:
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                - matchExpressions: [{key: picot.dev/dedicated-cores, operator: DoesNotExist}]
# The kubelet gives exclusive CPUs only to pods of the class Guaranteed, in which every container has limits that equal
# its requests. If you add a container, such as that of ../gateway, give it such limits too.
- patch: |
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: picot-agent-dedicated, namespace: picot-system}
    spec:
      selector:
        matchLabels: {picot.dev/dedicated-cores: "true"}
      template:
        metadata:
          labels: {picot.dev/dedicated-cores: "true"}
        spec:
          affinity:
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                - matchExpressions: [{key: picot.dev/dedicated-cores, operator: Exists}]
          initContainers:
          - name: install-cni
            resources:
              requests: {cpu: 200m, memory: 256Mi}
              limits: {cpu: 200m, memory: 256Mi}
          containers:
          - name: agent
            # Four CPUs give three workers. The huge pages suffice for 256 ports and one uplink.
            resources:
              requests: {cpu: 4, memory: 2Gi, hugepages-2Mi: 640Mi}
              limits: {cpu: 4, memory: 2Gi, hugepages-2Mi: 640Mi}
- target: {kind: DaemonSet, name: picot-agent-dedicated}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --polling}
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --huge-pages}
