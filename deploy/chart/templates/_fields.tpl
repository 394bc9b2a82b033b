{{- /*
The checks with which the admission policies refuse unknown fields. A policy sees such a field only where the CRD
preserves it.

In an expression, "@" stands for the variables of one version: "variables.object" or "variables.oldObject". Kubernetes 1.32
cannot flatten a list, so "lists" are the ranges of nested loops. Each loop calls its element x.
*/}}

{{- /* The variable with the whole of "object" or "oldObject", which is the argument. It is empty without that version. */}}
{{- define "picot.rootVariable" }}
- name: {{ . }}Root
  expression: "{{ . }} == null ? {} : dyn({{ . }})"
{{- end }}

{{- /* Nested loops. The arguments are the lists, the macro, the innermost expression, and the end of each loop. */}}
{{- define "picot.loops" }}
{{- range first . }}{{ . }}.{{ index $ 1 }}(x, {{ end }}{{ index . 2 }}{{ repeat (len (first .)) (last .) }}
{{- end }}

{{- /* The condition that each e in "entries" is "valid", within the loops over "lists". */}}
{{- define "picot.allEntries" }}
{{- include "picot.loops" (list .lists "all" (printf "%s.all(e, %s)" .entries .valid) ")") }}
{{- end }}

{{- /*
The messageExpression for picot.allEntries. It names the first wrong entry in place of the words "an entry" in "message".
The server's time for a loop grows with the square of its length, so it does not search more than 1000 entries.
*/}}
{{- define "picot.entryMessage" }}
{{- $wrong := printf "size(%[1]s) > 1000 ? [] : %[1]s.filter(e, !(%[2]s))" .entries .valid }}
{{- $nested := include "picot.loops" (list .lists "map" $wrong ").filter(f, size(f) > 0)") | replace "@" "variables.object" }}
  messageExpression: >-
    {{ squote .message }}.replace('an entry',
    strings.quote(({{ $nested }}){{ repeat (len .lists) "[0]" }}[0]))
{{- end }}

{{- /*
A validation: under the condition "if", each "part" within the loops over "lists" has only these "fields". The message calls
the part "name". An update may keep an unknown field that is stored, so that the object stays editable, but cannot add another.
*/}}
{{- define "picot.checkFields" }}
{{- $stored := include "picot.loops" (list .lists "exists" (print "e in " .part) ")") }}
{{- $valid := printf "e in ['%s'] || %s && %s" (join "', '" .fields) .if $stored | replace "@" "variables.oldObject" }}
{{- $message := printf "an entry is not a field of %s: write one of %s" .name (join ", " .fields) }}
{{- $each := dict "lists" .lists "entries" .part "valid" $valid "message" $message }}
- expression: >-
    {{ printf "!(%s) || %s" .if (include "picot.allEntries" $each) | replace "@" "variables.object" }}
  message: {{ quote $message }}
  {{- include "picot.entryMessage" $each }}
{{- end }}

{{- /*
A picot.checkFields for each level of "schema" that preserves unknown fields. The level has the name "path", and is the
optional "value" within the loops over "lists".
*/}}
{{- define "picot.checkSchema" }}
{{- if .schema.items }}
{{- $list := print .value ".orValue([])" }}
{{- $lists := append .lists $list }}
{{- if gt (int .schema.maxItems) 1000 }}
{{- /* One long loop would take the server seconds, so the list is checked in pieces of 100 items. */}}
{{- $starts := printf "%s.filter(i, i < size(%s))" (untilStep 0 (int .schema.maxItems) 100 | toJson) $list }}
{{- $piece := printf "[%s].map(l, %s.map(i, x + i < size(l), l[x + i]))[0]" $list (until 100 | toJson) }}
{{- $lists = concat .lists (list $starts $piece) }}
{{- end }}
{{- include "picot.checkSchema" (dict "if" .if "schema" .schema.items "path" (print .path "[]") "lists" $lists "value" "x") }}
{{- else if index .schema "x-kubernetes-preserve-unknown-fields" }}
{{- $part := contains "?" .value | ternary (print .value ".orValue({})") .value }}
{{- include "picot.checkFields" (dict "if" .if "lists" .lists "part" $part "name" .path "fields" (keys .schema.properties | sortAlpha)) }}
{{- range $name, $field := .schema.properties }}
{{- include "picot.checkSchema" (dict "if" $.if "schema" $field "path" (print $.path "." $name) "lists" $.lists "value" (print $.value ".?" $name)) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The names of the fields at all levels of a schema, each after a space. */}}
{{- define "picot.fieldNames" }}
{{- range $name, $field := (.items | default .).properties }} {{ $name }}{{ include "picot.fieldNames" $field }}{{ end }}
{{- end }}

{{- /*
Refuses an unknown field without a value, such as {egress:10M} without the space. kubectl apply drops it before the server
sees it, and only kubectl's annotation shows it. That has sorted keys, so the metadata precedes the spec. The argument lists schemas.
*/}}
{{- define "picot.appliedFieldsCheck" }}
{{- $names := "status" }}
{{- range . }}{{ $names = print $names (include "picot.fieldNames" .) }}{{ end }}
{{- $applied := include "picot.appliedAnnotation" . }}
{{- $each := dict "lists" (list) "valid" (printf "e in ['%s']" (splitList " " $names | uniq | sortAlpha | join "', '"))
  "entries" (printf `object.%s.find('"spec":[{].*').findAll('"[^"\\\\]*":null').map(f, f.split('"')[1])` $applied)
  "message" "an entry has no value, and kubectl apply would drop it: write KEY: VALUE with a space after the colon, or remove it" }}
- expression: >-
    (oldObject != null && object.{{ $applied }} == oldObject.{{ $applied }}) ||
    {{ include "picot.allEntries" $each }}
  message: {{ quote $each.message }}
  {{- include "picot.entryMessage" $each }}
{{- end }}
