# Prometheus and Grafana for picot. Add it to your overlay:
#
#   components: [../../monitoring]
#
# The PodMonitor and the alerts need the Prometheus Operator. Without it, delete the two from the
# resources below, scrape port 9415 of every node yourself (9416 for the OVN gateway, and 9417 for the
# controller), and take the groups of rules.yaml as a rule file.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
- podmonitor.yaml
- rules.yaml
configMapGenerator:
- name: picot-dashboard # Grafana's sidecar loads ConfigMaps with this label
  namespace: picot-system
  files: [dashboard.json]
  options: {disableNameSuffixHash: true, labels: {grafana_dashboard: "1"}}
patches:
- target: {kind: DaemonSet, name: picot-agent}
  patch: |
    - op: add
      path: /spec/template/spec/containers/0/args/-
      value: --metrics-addr=:9415
- target: {kind: DaemonSet, name: picot-agent, annotationSelector: picot.dev/ovn-gateway}
  patch: |
    - op: add
      path: /spec/template/spec/containers/1/args/-
      value: --metrics-addr=:9416
- target: {kind: Deployment, name: picot-controller}
  patch: |
    - op: add
      path: /spec/template/spec/containers/0/args/-
      value: --metrics-addr=:9417
