{{- if .Values.agent.enabled }}
# picot-labels refuses the labels that kubectl apply would drop without a word. The CRDs cannot see them.
#
# It also keeps an existing namespace from becoming that of the routers of spec.nat. "helm rollback" skips the chart's
# own check, and in Helm 4 would adopt a namespace that somebody has created since nat.enabled was switched off.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-labels
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks, networkendpoints]
      operations: [CREATE, UPDATE]
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [namespaces]
      resourceNames: [picot-nat]
      operations: [CREATE, UPDATE]
  validations:
  - expression: >-
      request.resource.resource != 'namespaces' || !object.metadata.?labels[?'{{ include "picot.natLabel" . }}'].hasValue() ||
      (oldObject == null ? authorizer.group('rbac.authorization.k8s.io').resource('clusterroles').check('create').allowed() :
      oldObject.metadata.?labels[?'{{ include "picot.natLabel" . }}'].hasValue())
    message: "the namespace picot-nat gets the routers' label only when an administrator creates it: move its workloads to another namespace, and delete it"
  {{- include "picot.appliedLabelsCheck" . | trim | nindent 2 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-labels
spec:
  policyName: picot-labels
  validationActions: [Deny]
{{- end }}
