{{- /*
The variables of the admission policy for one version of a MultiNetworkPolicy. The argument is "object" or "oldObject",
and begins each name. Kubernetes 1.32 cannot flatten a list, so the parts of the rules are lists of lists.

The server's time for a loop grows with the square of its length. So no expression loops over a list before it has
checked the list's size.
*/}}
{{- define "picot.policyVariables" }}
{{- $v := print "variables." . }}
- name: {{ . }}Entries
  expression: >-
    {{ . }}.metadata.?annotations[?'k8s.v1.cni.cncf.io/policy-for'].orValue('').split(',', 257).map(e, e.trim()).filter(e, e != '')
    .map(e, e.contains('/') ? e : request.namespace + '/' + e)
{{- include "picot.rootVariable" . }}
- name: {{ . }}Spec
  expression: {{ $v }}Root.?spec.orValue({})
- name: {{ . }}Ingress
  expression: {{ $v }}Spec.?ingress.orValue([])
- name: {{ . }}Egress
  expression: {{ $v }}Spec.?egress.orValue([])
- name: {{ . }}Ports
  expression: ({{ $v }}Ingress + {{ $v }}Egress).map(r, has(r.ports), r.ports)
- name: {{ . }}Peers
  expression: {{ $v }}Ingress.map(r, has(r.from), r.from) + {{ $v }}Egress.map(r, has(r.to), r.to)
- name: {{ . }}Blocks
  expression: {{ $v }}Peers.map(l, l.map(p, has(p.ipBlock), p.ipBlock))
- name: {{ . }}Selectors
  expression: >-
    {{ $v }}Peers.map(l, l.map(p, has(p.podSelector), p.podSelector) + l.map(p, has(p.namespaceSelector), p.namespaceSelector)) +
    [[{{ $v }}Spec.?podSelector.orValue({})]]
- name: {{ . }}Terms # for each selector, its number of labels and expressions, and its number of values
  expression: >-
    {{ $v }}Selectors.map(l, l.map(s, [size(s.?matchLabels.orValue({})) + size(s.?matchExpressions.orValue([])),
    size(s.?matchExpressions.orValue([])) > 64 ? 0 : s.?matchExpressions.orValue([]).map(e, size(e.?values.orValue([]))).sum()]))
- name: {{ . }}Fits
  expression: >-
    size({{ $v }}Ingress) + size({{ $v }}Egress) <= 10000 && {{ $v }}Peers.map(l, size(l)).sum() <= 11000 &&
    size({{ $v }}Ingress) + size({{ $v }}Egress) + {{ $v }}Ports.map(l, size(l)).sum() +
    {{ $v }}Blocks.map(l, l.map(b, 1 + size(b.?except.orValue([]))).sum()).sum() +
    {{ $v }}Terms.map(l, l.map(t, t[0] + t[1]).sum()).sum() <= 10000
{{- end }}

{{- /*
A validation. The arguments are its expression, in which "@" stands for the variables of one version, and its message.
A stored policy that fails a check may keep failing it, so that it can be corrected in steps, and deleted.
*/}}
{{- define "picot.policyCheck" }}
- expression: >-
    ({{ first . | replace "@" "variables.object" }}) ||
    oldObject != null && !({{ first . | replace "@" "variables.oldObject" }})
  message: {{ last . | quote }}
{{- end }}

{{- /*
A validation of each part of some kind. The arguments are a list of lists of the parts x, the list of x's elements e, the
condition for e, and the message. The server names the first wrong element in place of the message's words "an entry".
*/}}
{{- define "picot.policyCheckEach" }}
{{- $each := dict "lists" (list (first .) "x") "entries" (index . 1) "valid" (index . 2) "message" (last .) }}
{{- include "picot.policyCheck" (list (print "!@Fits || " (include "picot.allEntries" $each)) (last .)) }}
  {{- include "picot.entryMessage" $each }}
{{- end }}

{{- /* A validation of the names of fields. The arguments are the lists and the part of picot.checkFields, its name, and its fields. */}}
{{- define "picot.policyCheckFields" }}
{{- include "picot.checkFields" (dict "if" "@Fits" "lists" (first .) "part" (index . 1) "name" (index . 2) "fields" (last . | splitList " ")) }}
{{- end }}

{{- define "picot.policyValidations" }}
{{- include "picot.policyCheck" (list "size(@Entries) > 0"
  "the annotation k8s.v1.cni.cncf.io/policy-for is missing or empty: list the Networks or NetworkAttachmentDefinitions of the policy") }}
{{- $label := "[a-z0-9]([-a-z0-9]*[a-z0-9])?" }}
{{- include "picot.policyCheckEach" (list "[[@Entries]]" "x"
  (printf "e.matches('^[^/]{1,63}/[^/]{1,253}$') && e.matches('^%s/%s([.]%s)*$')" $label $label $label)
  "an entry is invalid in the annotation k8s.v1.cni.cncf.io/policy-for: write NAME or NAMESPACE/NAME in lower case, and separate several with commas") }}
{{- /* An entry that occurs n times counts 1/n each time. */}}
{{- include "picot.policyCheck" (list
  "size(@Entries) <= 64 || @Entries.map(e, 1.0 / double(size(@Entries.filter(f, f == e)))).sum() < 64.5"
  "the annotation k8s.v1.cni.cncf.io/policy-for has more than 64 entries: split the policy") }}
{{- include "picot.policyCheck" (list "@Fits"
  "spec has more than 10000 rules, ports, prefixes and terms of selectors: use fewer and wider ones") }}
{{- include "picot.policyCheck" (list "!@Fits || @Peers.map(l, size(l)).sum() - @Blocks.map(l, size(l)).sum() <= 1000"
  "spec has more than 1000 peers with selectors: use fewer and wider ones") }}
{{- include "picot.policyCheck" (list "!@Fits || @Terms.all(l, l.all(t, t[0] <= 64 && t[1] <= 1000))"
  "a selector has more than 64 labels and expressions, or more than 1000 values: give the pods or namespaces a common label") }}
{{- /* Manifests that were made from a NetworkPolicy of Kubernetes 1.24 to 1.27 have an empty status. */}}
{{- include "picot.policyCheckFields" (list (list) "@Root" "a MultiNetworkPolicy" "apiVersion kind metadata spec status") }}
{{- include "picot.policyCheck" (list "!has(@Root.status) || @Root.status == null || @Root.status == {}"
  "status must be empty: move the fields of the policy to spec, and remove the others") }}
{{- include "picot.policyCheckFields" (list (list) "@Spec" "spec" "podSelector policyTypes ingress egress") }}
{{- include "picot.policyCheckFields" (list (list "@Ingress") "x" "an ingress rule" "from ports") }}
{{- include "picot.policyCheckFields" (list (list "@Egress") "x" "an egress rule" "to ports") }}
{{- include "picot.policyCheckFields" (list (list "@Ports" "x") "x" "a port" "port protocol endPort") }}
{{- include "picot.policyCheckFields" (list (list "@Peers" "x") "x" "a peer" "ipBlock podSelector namespaceSelector") }}
{{- include "picot.policyCheckFields" (list (list "@Blocks" "x") "x" "ipBlock" "cidr except") }}
{{- include "picot.policyCheckFields" (list (list "@Selectors" "x") "x" "a selector" "matchLabels matchExpressions") }}
{{- include "picot.policyCheckFields" (list (list "@Selectors" "x" "x.?matchExpressions.orValue([])") "x" "matchExpressions" "key operator values") }}
{{- include "picot.policyCheckEach" (list "@Blocks" "x.?except.orValue([])"
  "cidr(x.cidr).containsIP(cidr(e).ip()) && cidr(e).prefixLength() > cidr(x.cidr).prefixLength()"
  "an entry in ipBlock.except is not a part of cidr: write a smaller prefix inside cidr") }}
{{- include "picot.policyCheckEach" (list "@Selectors" "x.?matchLabels.orValue({})" "!format.qualifiedName().validate(e).hasValue()"
  "an entry in matchLabels is not the key of a label: write one such as app or example.com/app") }}
{{- end }}
