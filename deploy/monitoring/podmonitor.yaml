apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: picot-agent, namespace: picot-system}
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
