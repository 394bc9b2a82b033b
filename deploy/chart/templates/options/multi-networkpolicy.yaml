{{- define "picot.policySelector" -}}
type: object
x-kubernetes-map-type: atomic
properties:
  matchLabels: {type: object, additionalProperties: {type: string}}
  matchExpressions:
    type: array
    items:
      type: object
      required: [key, operator]
      properties:
        key: {type: string}
        operator: {type: string}
        values: {type: array, items: {type: string}}
{{- end }}

{{- /* The schema of a list of rules. The argument names the field with the peers. */}}
{{- define "picot.policyRules" -}}
type: array
items:
  type: object
  properties:
    ports:
      description: The destination ports. Without any, the rule covers all ports and protocols.
      type: array
      items:
        type: object
        properties:
          protocol: {type: string, description: "TCP, UDP or SCTP; by default TCP."}
          port:
            description: A number, or the name of a container's port; by default all ports.
            x-kubernetes-int-or-string: true
          endPort: {type: integer, format: int32, description: The last port of a range.}
    {{ . }}:
      description: The other ends. Without any, the rule covers all.
      type: array
      items:
        type: object
        properties:
          ipBlock:
            type: object
            required: [cidr]
            properties:
              cidr: {type: string}
              except: {type: array, items: {type: string}}
          namespaceSelector:
            {{- include "picot.policySelector" . | nindent 12 }}
          podSelector:
            {{- include "picot.policySelector" . | nindent 12 }}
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
        description: A NetworkPolicy for the networks in the annotation k8s.v1.cni.cncf.io/policy-for.
        type: object
        properties:
          spec:
            type: object
            properties:
              podSelector:
                description: The pods of this namespace that the policy isolates; {} selects all.
                {{- include "picot.policySelector" . | nindent 16 }}
              policyTypes:
                description: Ingress, Egress or both; by default Ingress, and Egress if there are egress rules.
                type: array
                items: {type: string}
              ingress:
                description: The connections that the pods may accept.
                {{- include "picot.policyRules" "from" | nindent 16 }}
              egress:
                description: The connections that the pods may open.
                {{- include "picot.policyRules" "to" | nindent 16 }}
{{- end }}
{{- end }}
