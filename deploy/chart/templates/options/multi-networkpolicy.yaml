{{- /*
The schema and the admission policy refuse what Kubernetes refuses in a NetworkPolicy, and what exceeds picot's limits.
Like that kind, the schema limits the length of no list of rules, peers or ports. The API server therefore allows only
very cheap CEL rules within them. Patterns and the admission policy do the rest.
test/integration/policyschema_test.go lists the remaining differences.

The schema preserves unknown fields, so that the admission policy can refuse them for every client. The server would
otherwise drop a misspelt "from", and the rule would allow everyone.

The defaults make a null mean the same as in a NetworkPolicy. Without one, the server would drop a label whose value is
null, and the selector would match more.
*/}}
{{- define "picot.policyLabelValue" -}}
{type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
{{- end }}

{{- /* The format alone allows leading zeros and IPv4-mapped addresses, which the agent refuses as ambiguous. */}}
{{- define "picot.policyPrefix" -}}
type: string
format: cidr
pattern: '^([0-9a-fA-F]{0,4}:)*([0-9a-fA-F]{0,4}|((0|[1-9][0-9]*)\.){3}(0|[1-9][0-9]*))/(0|[1-9][0-9]*)$'
not: {pattern: '^(0+:){5}[fF]{4}:|^[0:]*:[fF]{4}:([^:.]+:[^:.]+|[^:]+\.[^:]+)$'}
{{- end }}

{{- define "picot.policySelector" -}}
type: object
x-kubernetes-map-type: atomic
x-kubernetes-preserve-unknown-fields: true
properties:
  matchLabels:
    type: object
    additionalProperties: {{ include "picot.policyLabelValue" . }}
  matchExpressions:
    type: array
    items:
      type: object
      x-kubernetes-preserve-unknown-fields: true
      required: [key, operator]
      properties:
        key:
          type: string
          pattern: '^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'
          not: {pattern: '^[^/]{254}'}
        operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
        values:
          type: array
          items: {{ include "picot.policyLabelValue" . }}
      x-kubernetes-validations:
      - rule: (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) && self.values.size() > 0)
        message: want the operator In or NotIn with values, or Exists or DoesNotExist without
{{- end }}

{{- /* The schema of a list of rules. The argument names the field with the peers. */}}
{{- define "picot.policyRules" -}}
type: array
items:
  type: object
  x-kubernetes-preserve-unknown-fields: true
  default: {}
  properties:
    ports:
      description: The destination ports. Without any, the rule covers all ports and protocols.
      type: array
      items:
        type: object
        x-kubernetes-preserve-unknown-fields: true
        default: {}
        properties:
          protocol: {type: string, enum: [TCP, UDP, SCTP], description: "TCP, UDP or SCTP; by default TCP."}
          port:
            description: A number without quotes, or the name of a container's port; by default all ports.
            x-kubernetes-int-or-string: true
            minimum: 1
            maximum: 65535
            maxLength: 15
            pattern: '^([0-9]+-)*[0-9]*[a-z][a-z0-9]*(-[a-z0-9]+)*$'
          endPort: {type: integer, format: int32, minimum: 1, maximum: 65535, description: The last port of a range.}
        x-kubernetes-validations:
        - rule: '!has(self.endPort) || (has(self.port) && self.port <= self.endPort)'
          message: endPort needs a number in port, and must not be below it
    {{ . }}:
      description: The other ends. Without any, the rule covers all.
      type: array
      items:
        type: object
        x-kubernetes-preserve-unknown-fields: true
        properties:
          ipBlock:
            type: object
            x-kubernetes-preserve-unknown-fields: true
            required: [cidr]
            properties:
              cidr:
                {{- include "picot.policyPrefix" . | nindent 16 }}
              except:
                type: array
                items:
                  {{- include "picot.policyPrefix" . | nindent 18 }}
            anyOf: # All prefixes are IPv4, or all are IPv6.
            - properties: {cidr: {pattern: '^[^:]*$'}, except: {items: {pattern: '^[^:]*$'}}}
            - properties: {cidr: {pattern: ':'}, except: {items: {pattern: ':'}}}
          namespaceSelector:
            {{- include "picot.policySelector" . | nindent 12 }}
          podSelector:
            {{- include "picot.policySelector" . | nindent 12 }}
        x-kubernetes-validations:
        - rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
          message: a peer needs either ipBlock, or podSelector, namespaceSelector or both
{{- end }}

{{- define "picot.policySchema" -}}
description: A NetworkPolicy for the networks in the annotation k8s.v1.cni.cncf.io/policy-for.
type: object
x-kubernetes-preserve-unknown-fields: true
properties:
  spec:
    type: object
    x-kubernetes-preserve-unknown-fields: true
    properties:
      podSelector:
        description: The pods of this namespace that the policy isolates; {} selects all.
        {{- include "picot.policySelector" . | nindent 8 }}
        x-kubernetes-validations:
        - rule: '!has(self.matchLabels) || self.matchLabels.all(k, !format.qualifiedName().validate(k).hasValue())'
          message: each key of matchLabels must be the key of a label, such as app or example.com/app
      policyTypes:
        description: Ingress, Egress or both; by default Ingress, and Egress if there are egress rules.
        type: array
        items: {type: string, enum: [Ingress, Egress]}
        x-kubernetes-validations:
        - {rule: self.size() <= 2, message: want at most two policy types}
      ingress:
        description: The connections that the pods may accept.
        {{- include "picot.policyRules" "from" | nindent 8 }}
      egress:
        description: The connections that the pods may open.
        {{- include "picot.policyRules" "to" | nindent 8 }}
{{- end }}

{{- if .Values.multiNetworkPolicy.installCRD }}
{{- $name := "multi-networkpolicies.k8s.cni.cncf.io" }}
{{- $existing := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $name }}
{{- if or (not $existing) (eq .Release.Name (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing)) }}
# The CRD of the Network Plumbing Working Group's MultiNetworkPolicy, for a cluster that has none.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names:
    kind: MultiNetworkPolicy
    plural: multi-networkpolicies
    singular: multi-networkpolicy
    shortNames: [multi-policy]
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        {{- include "picot.policySchema" . | nindent 8 }}
---
# picot-multi-networkpolicies makes the checks that the CRD cannot make. A check that exceeds the API server's budget is
# skipped, so that no valid policy is refused. If such a policy is invalid, the nodes isolate its pods.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-multi-networkpolicies
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [k8s.cni.cncf.io]
      apiVersions: ["*"]
      resources: [multi-networkpolicies]
      operations: [CREATE, UPDATE]
  variables:
  {{- include "picot.policyVariables" "object" | trim | nindent 2 }}
  {{- include "picot.policyVariables" "oldObject" | trim | nindent 2 }}
  validations:
  {{- include "picot.policyValidations" . | trim | nindent 2 }}
  {{- include "picot.appliedLabelsCheck" . | trim | nindent 2 }}
  {{- include "picot.appliedFieldsCheck" (include "picot.policySchema" . | fromYaml | list) | trim | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-multi-networkpolicies
spec:
  policyName: picot-multi-networkpolicies
  validationActions: [Deny]
{{- end }}
{{- end }}
