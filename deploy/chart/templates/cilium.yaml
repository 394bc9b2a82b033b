{{- /*
This file has no objects. By default Cilium renames the CNI configurations of picot and Multus, so helm install --wait
would only time out. An upgrade is never refused, because it may be an urgent fix.

Helm fails if it may not read an object. cni.confDir therefore skips the check.
*/}}
{{- if and .Release.IsInstall .Values.agent.enabled .Values.cni.enabled (not .Values.cni.confDir) }}
{{- range $namespace := list "kube-system" "cilium" "cilium-system" }}
{{- if lookup "v1" "Namespace" "" $namespace }}
  {{- $config := lookup "v1" "ConfigMap" $namespace "cilium-config" | dig "data" dict }}
  {{- /* Cilium renames other files only when it writes its own. */}}
  {{- $writes := dig "write-cni-conf-when-ready" (ne (get $config "custom-cni-conf") "true") $config }}
  {{- if and $writes (eq (get $config "cni-exclusive") "true") }}
    {{- $picotDir := (include "picot.cni" $ | fromJson).confDir }}
    {{- $ciliumDir := "/etc/cni/net.d" }}
    {{- range lookup "apps/v1" "DaemonSet" $namespace "cilium" | dig "spec" "template" "spec" "volumes" list }}
      {{- if eq .name "etc-cni-netd" }}{{ $ciliumDir = dig "hostPath" "path" "" . | clean }}{{ end }}
    {{- end }}
    {{- if eq $ciliumDir $picotDir }}
      {{- fail (printf "Cilium disables all other CNI configurations in %s, so pods would get no picot interface (cni-exclusive in the ConfigMap %s/cilium-config): set Cilium's Helm value cni.exclusive=false, and restart its pods (docs/guides/platforms.md#cilium)" $ciliumDir $namespace) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
