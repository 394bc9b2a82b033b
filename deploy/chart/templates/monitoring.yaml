{{- if .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: picot-agent
  namespace: {{ .Release.Namespace }}
  {{- with .Values.metrics.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    matchExpressions:
    - {key: app.kubernetes.io/name, operator: In, values: [picot-agent, picot-controller]}
  podMetricsEndpoints:
  # The DaemonSet names no port: on the host's network two pods with one port could not run side by
  # side, as they do in an upgrade. So the port is added to the pod's address here.
  - relabelings:
    - {sourceLabels: [__meta_kubernetes_pod_container_name], regex: agent, action: keep}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '([0-9.]+)', replacement: '$1:9415', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '(.*:.*)', replacement: '[$1]:9415', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: instance}
  # The OVN gateway, if the pods have its container.
  - relabelings:
    - {sourceLabels: [__meta_kubernetes_pod_container_name], regex: gateway, action: keep}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '([0-9.]+)', replacement: '$1:9416', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '(.*:.*)', replacement: '[$1]:9416', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: instance}
  # The replicas of the controller.
  - relabelings:
    - {sourceLabels: [__meta_kubernetes_pod_container_name], regex: controller, action: keep}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '([0-9.]+)', replacement: '$1:9417', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_ip], regex: '(.*:.*)', replacement: '[$1]:9417', targetLabel: __address__}
    - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: instance}
{{- end }}
{{- if .Values.metrics.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: picot
  namespace: {{ .Release.Namespace }}
  {{- with .Values.metrics.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec: {{- (.Files.Get "monitoring/rules.yaml" | fromYaml).spec | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: picot-dashboard
  namespace: {{ .Release.Namespace }}
  labels: {grafana_dashboard: "1"} # Grafana's sidecar loads ConfigMaps with this label
data:
  dashboard.json: {{ .Files.Get "monitoring/dashboard.json" | toJson }}
{{- end }}
