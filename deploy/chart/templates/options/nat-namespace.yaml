{{- if hasKey (.Values.settings | default dict) "nat" }}
  {{- fail "settings.nat would make the agents trust the namespace picot-nat without creating it: set nat.enabled instead" }}
{{- end }}
{{- $nat := include "picot.nat" . | fromJson }}
{{- range $name := list "allow" "deny" }}
  {{- range $i, $prefix := get $nat $name }}
    {{- with include "picot.prefixProblem" $prefix }}{{ fail (printf "nat.%s[%d]: %q %s" $name $i $prefix .) }}{{ end }}
  {{- end }}
{{- end }}

{{- if include "picot.natEnabled" . }}
{{- if not .Values.agent.enabled }}
  {{- fail "nat.enabled needs picot's agents, but agent.enabled is false: remove one of the two values" }}
{{- end }}
{{- if eq .Release.Namespace "picot-nat" }}
  {{- fail "with nat.enabled, the namespace picot-nat is only for the routers: install picot into another one" }}
{{- end }}

{{- /*
Helm's own check is not enough: --take-ownership skips it, and the owner of a namespace can write the labels and
annotations that it reads. Only an administrator can have created the ClusterRole.
*/}}
{{- with lookup "v1" "Namespace" "" "picot-nat" }}
  {{- if .metadata.deletionTimestamp }}
    {{- fail "the namespace picot-nat is still being deleted: run kubectl wait --for=delete namespace/picot-nat --timeout=5m, and try again" }}
  {{- end }}
  {{- $labelled := dig "metadata" "labels" (include "picot.natLabel" $) "" . }}
  {{- if not (and $labelled (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "picot-nat")) }}
    {{- fail "nat.enabled must create the namespace picot-nat, whose pods may join other Networks, but it already exists: move its workloads to another namespace, and delete it" }}
  {{- end }}
{{- end }}

{{- /*
"helm template" and Argo CD look nothing up. They would take over an existing namespace and later delete it, so they get
none. scripts/render-chart gets it as a file of its own, by passing the API version below, which no cluster has.
*/}}
{{- if or (lookup "v1" "Namespace" "" "kube-system") (.Capabilities.APIVersions.Has "picot.dev/nat-namespace.yaml") }}
# The routers of the Networks with spec.nat, and nothing else. The agents let its pods join these Networks as routers.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-nat
  labels:
    {{ include "picot.natLabel" . }}: "true"
    # The routers need NET_ADMIN, which only this Pod Security level allows.
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/warn: privileged
{{- end }}
{{- end }}
