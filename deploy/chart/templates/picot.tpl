{{- /*
The chart has no manifests of its own. "make chart" copies deploy/install.yaml and the objects of deploy/monitoring into
it, and this template applies the values to them.
*/}}
{{- $v := .Values }}

{{- range splitList "\n---\n" (.Files.Get "install.yaml" | required "install.yaml is missing: pack the chart with make chart") }}
  {{- $object := fromYaml . }}

  {{- if eq $object.kind "ConfigMap" }}
    {{- $_ := set $object.data "agent.yaml" (printf "%s\n" (toYaml $v.settings)) }}
  {{- end }}

  {{- if eq $object.kind "Deployment" }}
    {{- $_ := set $object.spec "replicas" $v.controller.replicas }}
    {{- $pod := $object.spec.template.spec }}
    {{- with $v.imagePullSecrets }}{{ $_ := set $pod "imagePullSecrets" . }}{{ end }}
    {{- with $v.controller.nodeSelector }}{{ $_ := merge $pod.nodeSelector . }}{{ end }}
    {{- with $v.controller.tolerations }}{{ $_ := set $pod "tolerations" (concat $pod.tolerations .) }}{{ end }}

    {{- $controller := first $pod.containers }}
    {{- $_ := set $controller "image" (print $v.image.repository ":" (toString $v.image.tag)) }}
    {{- with $v.image.pullPolicy }}{{ $_ := set $controller "imagePullPolicy" . }}{{ end }}
    {{- $_ := set $controller "resources" $v.controller.resources }}
    {{- if or $v.metrics.enabled $v.metrics.podMonitor }}
      {{- $_ := set $controller "args" (append $controller.args "--metrics-addr=:9417") }}
    {{- end }}
  {{- end }}

  {{- if eq $object.kind "DaemonSet" }}
    {{- $pod := $object.spec.template.spec }}
    {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- $_ := unset $pod $field }}
      {{- with get $v $field }}{{ $_ := set $pod $field . }}{{ end }}
    {{- end }}

    {{- $agent := first $pod.containers }}
    {{- $installer := first $pod.initContainers }}
    {{- range $container := list $agent $installer }}
      {{- $_ := set $container "image" (print $v.image.repository ":" (toString $v.image.tag)) }}
      {{- with $v.image.pullPolicy }}{{ $_ := set $container "imagePullPolicy" . }}{{ end }}
    {{- end }}

    {{- $_ := set $agent "resources" $v.resources }}
    {{- if or $v.metrics.enabled $v.metrics.podMonitor }}
      {{- $_ := set $agent "args" (append $agent.args "--metrics-addr=:9415") }}
    {{- end }}

    {{- $_ := set $installer "args" (list "cni" "install" "--watch" (print "--conf-dir=" $v.cni.confDir) (print "--chain=" (not $v.cni.multus)) (print "--bin-dir=" $v.cni.binDir)) }}
    {{- range $installer.volumeMounts }}
      {{- if eq .name "cni-bin" }}{{ $_ := set . "mountPath" $v.cni.binDir }}{{ end }}
      {{- if eq .name "cni-conf" }}{{ $_ := set . "mountPath" $v.cni.confDir }}{{ end }}
    {{- end }}
    {{- range $pod.volumes }}
      {{- if eq .name "cni-bin" }}{{ $_ := set .hostPath "path" $v.cni.binDir }}{{ end }}
      {{- if eq .name "cni-conf" }}{{ $_ := set .hostPath "path" $v.cni.confDir }}{{ end }}
    {{- end }}

    {{- /* This block does the same as deploy/dedicated. */}}
    {{- if $v.dedicated.enabled }}
      {{- $copy := deepCopy $object }}
      {{- $_ := set $copy.metadata "name" "picot-agent-dedicated" }}
      {{- $label := "picot.dev/dedicated-cores" }}
      {{- $_ := set $copy.spec.selector.matchLabels $label "true" }}
      {{- $_ := set $copy.spec.template.metadata.labels $label "true" }}
      {{- $dedicated := $copy.spec.template.spec }}
      {{- range $operator, $spec := dict "DoesNotExist" $pod "Exists" $dedicated }}
        {{- $terms := list (dict "matchExpressions" (list (dict "key" $label "operator" $operator))) }}
        {{- $_ := set $spec "affinity" (dict "nodeAffinity" (dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" $terms))) }}
      {{- end }}
      {{- $small := dict "cpu" "200m" "memory" "256Mi" }}
      {{- $_ := set (first $dedicated.initContainers) "resources" (dict "requests" $small "limits" $small) }}
      {{- $agent := first $dedicated.containers }}
      {{- $_ := set $agent "resources" (dict "requests" $v.dedicated.resources "limits" $v.dedicated.resources) }}
      {{- $_ := set $agent "args" (concat $agent.args (list "--polling" "--huge-pages")) }}
---
{{ toYaml $copy }}
    {{- end }}
  {{- end }}
---
{{ toYaml $object }}
{{- end }}

{{- range $file, $wanted := dict "podmonitor.yaml" $v.metrics.podMonitor "rules.yaml" $v.metrics.alerts }}
  {{- if $wanted }}
    {{- $object := $.Files.Get $file | fromYaml }}
    {{- with $v.metrics.labels }}{{ $_ := merge $object.metadata (dict "labels" .) }}{{ end }}
---
{{ toYaml $object }}
  {{- end }}
{{- end }}
