{{- /* Not empty if nat.enabled is set. After "helm upgrade --reuse-values", the values may lack nat or any of its keys. */}}
{{- define "picot.natEnabled" -}}
{{- if (.Values.nat).enabled }}true{{ end }}
{{- end }}

{{- /* The values under nat as JSON, completed by the defaults of values.yaml. */}}
{{- define "picot.nat" -}}
{{- $nat := dict "maxNetworks" 100 "allow" list "deny" list "ipv6" false "resources" (dict "requests" (dict "cpu" "0" "memory" "0")) }}
{{- mergeOverwrite $nat (.Values.nat | default dict) | toJson }}
{{- end }}

{{- /* The label of the namespace picot-nat, which distinguishes it from another owner's namespace of that name. */}}
{{- define "picot.natLabel" }}nat.picot.dev/routers{{ end }}

{{- /* A number as the API server returns it in a quota, so that Argo CD sees no difference. */}}
{{- define "picot.count" -}}
"{{ if mod . 1000 }}{{ int . }}{{ else }}{{ div . 1000 }}k{{ end }}"
{{- end }}

{{- /*
The tolerations of a router, as JSON. A router needs a ready agent, and must leave a node that is drained or dead. So it
takes from the agents only the tolerations for the cluster's own taints, such as that of a node pool.
*/}}
{{- define "picot.routerTolerations" -}}
{{- $list := list }}
{{- /* Replace the pod of a failed node after one minute instead of five. */}}
{{- range list "unreachable" "not-ready" }}
  {{- $list = append $list (dict "key" (print "node.kubernetes.io/" .) "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 60) }}
{{- end }}
{{- $reserved := list "picot.dev/agent-not-ready" (include "picot.newNodeTaint" .) "CriticalAddonsOnly" }}
{{- $reserved = concat $reserved (list "node-role.kubernetes.io/control-plane" "node-role.kubernetes.io/master") }}
{{- range .Values.tolerations }}
  {{- if and .key (not (has .key $reserved)) (not (hasPrefix "node.kubernetes.io/" .key)) }}{{ $list = append $list . }}{{ end }}
{{- end }}
{{- toJson $list }}
{{- end }}

{{- /*
Empty if the argument is an IP prefix, and otherwise the problem. Helm has no function for that, and a pattern in the
schema could neither give a readable error nor check the bits after the prefix length.
*/}}
{{- define "picot.prefixProblem" -}}
{{- $address := regexReplaceAll "/(0|[1-9][0-9]{0,2})$" . "" }}
{{- $length := trimPrefix (print $address "/") . | atoi }}
{{- /* The numbers of the address, and the bits of each. The list stays empty if the address is malformed. */}}
{{- $numbers := list }}
{{- $width := 8 }}
{{- if regexMatch `^(0|[1-9][0-9]{0,2})(\.(0|[1-9][0-9]{0,2})){3}$` $address }}
  {{- range splitList "." $address }}{{ $numbers = append $numbers (atoi .) }}{{ end }}
{{- else if contains ":" $address }}
  {{- $width = 16 }}
  {{- /* "::" stands for one or more groups of zeros (RFC 4291 section 2.2). */}}
  {{- $zeros := splitList ":" $address | compact | len | sub 8 | max 1 | int }}
  {{- $full := regexReplaceAll "^::" $address "x:" }}
  {{- $full = regexReplaceAll "^x:$" $full "x" }}
  {{- $full = regexReplaceAll "::$" $full ":x" | replace "::" ":x:" | replace "x" (repeat $zeros ":0" | trimPrefix ":") }}
  {{- if and (not (contains "x" $address)) (regexMatch "^[0-9a-fA-F]{1,4}(:[0-9a-fA-F]{1,4}){7}$" $full) }}
    {{- range splitList ":" $full }}{{ $numbers = append $numbers (print "0x" . | int) }}{{ end }}
  {{- end }}
{{- end }}
{{- $bits := "" }}
{{- range $numbers }}{{ $bits = printf "%s%0*b" $bits $width . }}{{ end }}
{{- $malformed := or (not $numbers) (eq $address .) (ne (len $bits) (mul $width (len $numbers) | int)) (gt $length (len $bits)) }}
{{- if $malformed -}}
is not a prefix: write it like 192.168.5.0/24, 192.168.5.10/32 or 2001:db8::/48
{{- else if substr $length (len $bits) $bits | contains "1" -}}
has bits set after its length: write the first address of the prefix, or /{{ len $bits }} for one host
{{- else if hasPrefix (print (repeat 80 "0") (repeat 16 "1")) $bits -}}
is an IPv4-mapped prefix: write it as IPv4
{{- end }}
{{- end }}
