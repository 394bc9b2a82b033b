{{- if .Values.agent.enabled }}
# These policies refuse nothing. They warn the author of an object that would have no effect.
#
# picot-services: only the optional Deployment picot-names watches Services. Its account has rights
# only while it is installed.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-services
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [services]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: names-a-network
    expression: "['picot.dev/network', 'picot.dev/selector'].exists(a, object.metadata.?annotations[?a].hasValue())"
  validations:
  - expression: >-
      authorizer.serviceAccount('{{ .Release.Namespace }}', 'picot-names').group('discovery.k8s.io').resource('endpointslices').check('create').allowed()
    message: >-
      picot-names is not installed, so this Service gets no addresses: ask an administrator to set the chart's value
      names.enabled=true, or to apply deploy/options/names.yaml
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-services
spec:
  policyName: picot-services
  validationActions: [Warn]
---
# picot-internet: only the optional Deployment picot-nat runs the routers of a Network's spec.nat.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-internet
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: new-spec-with-nat
    expression: has(object.spec.nat) && (oldObject == null || object.spec != oldObject.spec)
  validations:
  - expression: >-
      authorizer.serviceAccount('{{ .Release.Namespace }}', 'picot-nat').group('apps').resource('replicasets').namespace('picot-nat').check('create').allowed()
    message: >-
      picot-nat is not installed, so spec.nat has no effect: ask an administrator to set the chart's value
      nat.enabled=true (docs/guides/router.md)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-internet
spec:
  policyName: picot-internet
  validationActions: [Warn]
{{- end }}
