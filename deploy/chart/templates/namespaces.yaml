{{- if eq .Release.Namespace "picot-nodes" }}
{{- fail "the namespace picot-nodes is only for the Leases of the nodes: install picot into another one" }}
{{- end }}

{{- $level := lookup "v1" "Namespace" "" .Release.Namespace | dig "metadata" "labels" "pod-security.kubernetes.io/enforce" "privileged" }}
{{- if ne $level "privileged" }}
{{- fail (printf "the Pod Security level %s refuses picot's pods: run kubectl label --overwrite namespace %s pod-security.kubernetes.io/enforce=privileged" $level .Release.Namespace) }}
{{- end }}
# The Leases of the nodes, and nothing else.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-nodes
  annotations:
    helm.sh/resource-policy: keep

{{- /* An earlier chart owned the namespace picot-system. An upgrade would delete it, with the settings. */}}
{{- $owner := lookup "v1" "Namespace" "" "picot-system" | dig "metadata" "annotations" dict }}
{{- if and (eq (get $owner "meta.helm.sh/release-name") .Release.Name) (eq (get $owner "meta.helm.sh/release-namespace") .Release.Namespace) }}
{{- if ne .Release.Namespace "picot-system" }}
{{- fail (printf "this release has its objects in picot-system: move it there by helm install --namespace picot-system --take-ownership with your values, then run kubectl -n %s delete secrets -l owner=helm,name=%s" .Release.Namespace .Release.Name) }}
{{- end }}
---
apiVersion: v1
kind: Namespace
metadata:
  name: picot-system
  labels:
    pod-security.kubernetes.io/enforce: privileged
  annotations:
    helm.sh/resource-policy: keep
{{- end }}
