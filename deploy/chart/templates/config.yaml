# The settings of the agents and the controller, by the names of their flags (docs/cli.md).
apiVersion: v1
kind: ConfigMap
metadata:
  name: picot
  namespace: {{ .Release.Namespace }}
  annotations:
    helm.sh/resource-policy: keep
    picot.dev/from-values: {{ not (empty .Values.settings) | quote }}
data:
  agent.yaml: {{ include "picot.settings" . | toJson }}
