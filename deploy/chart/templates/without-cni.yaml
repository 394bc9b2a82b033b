{{- /* This file has no objects. It refuses the values that contradict cni.enabled. */}}
{{- $settings := .Values.settings | default dict }}
{{- if hasKey $settings "cni" }}
  {{- fail "settings.cni would change only the agents, and not the installer of the CNI plugin: set cni.enabled instead" }}
{{- end }}
{{- if not .Values.cni.enabled }}
  {{- if and .Release.IsUpgrade (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "picot-cni") }}
    {{- fail "an upgrade to cni.enabled=false would leave picot's CNI plugin on the nodes: run helm uninstall, and then install with that value" }}
  {{- end }}
  {{- $needPlugin := dict "cni.binDir" .Values.cni.binDir "cni.confDir" .Values.cni.confDir "cni.multus" .Values.cni.multus }}
  {{- $_ := set $needPlugin "settings.remove-startup-taint" (get $settings "remove-startup-taint") }}
  {{- $_ := set $needPlugin "names.enabled" .Values.names.enabled }}
  {{- $_ := set $needPlugin "nat.enabled" (include "picot.natEnabled" .) }}
  {{- range $name, $value := $needPlugin }}
    {{- if $value }}
      {{- fail (printf "%s needs picot's CNI plugin, but cni.enabled is false: remove one of the two values" $name) }}
    {{- end }}
  {{- end }}
{{- end }}
