{{- $schemas := dict }}
{{- $resources := list "networks" "networkendpoints" "srv6nodes" }}
{{- range $resources }}
{{- $crd := include (printf "%s/crd/picot.dev_%s.yaml" $.Template.BasePath .) $ | fromYaml }}
{{- $_ := set $schemas $crd.spec.names.kind (first $crd.spec.versions).schema.openAPIV3Schema }}
{{- end }}
# picot-fields refuses an unknown field for every client. The API server would drop it, and a selector without its
# misspelt field matches everything. The chart derives the checks from the CRDs.
#
# The CRDs preserve unknown fields for this policy, so even kubectl relies on it, and an uninstall keeps it with them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-fields
  annotations:
    helm.sh/resource-policy: keep
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [{{ join ", " $resources }}]
      operations: [CREATE, UPDATE]
  matchConditions:
  # During a rollback picot's programs are newer than this policy, and may know more fields.
  - name: not-picot
    expression: >-
      !(request.userInfo.username in
      ['system:serviceaccount:{{ .Release.Namespace }}:picot-agent', 'system:serviceaccount:{{ .Release.Namespace }}:picot-controller'])
  - name: changed
    expression: >-
      oldObject == null || object.metadata.generation != oldObject.metadata.generation ||
      object.metadata.?annotations != oldObject.metadata.?annotations
  variables:
  {{- include "picot.rootVariable" "object" | trim | nindent 2 }}
  {{- include "picot.rootVariable" "oldObject" | trim | nindent 2 }}
  validations:
  {{- range $kind, $schema := $schemas }}
  {{- $root := dict "if" (printf "object.kind == '%s'" $kind) "schema" $schema "path" $kind "lists" (list) "value" "@Root" }}
  {{- include "picot.checkSchema" $root | trim | nindent 2 }}
  {{- end }}
  {{- include "picot.appliedFieldsCheck" (values $schemas) | trim | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-fields
  annotations:
    helm.sh/resource-policy: keep
spec:
  policyName: picot-fields
  validationActions: [Deny]
