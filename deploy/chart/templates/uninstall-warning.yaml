{{- $hook := include "picot.hasCleanupHook" . }}
{{- if or $hook .Values.agent.enabled }}
# Prints the next step when picot is deleted without its cleanup. The agents lose their rights at that moment, so they
# cannot remove their finalizers, and the deletion of a namespace with endpoints, or of their CRD, would wait without a
# word. It refuses nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-uninstall
  annotations:
    helm.sh/resource-policy: keep
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
  {{- if $hook }}
    # Helm also deletes a Job that has failed. If its image could not be pulled, only the API server can print advice.
    - apiGroups: [batch]
      apiVersions: ["*"]
      resources: [jobs]
      resourceNames: [picot-cleanup]
      operations: [DELETE]
  validations:
  - expression: oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'Complete')
    message: >-
      picot's cleanup did not finish, so picot's finalizers and its files on the nodes may be left.
      Find the cause with 'kubectl -n {{ .Release.Namespace }} events', such as an image that cannot be pulled.
      Then install and uninstall picot once more (docs/guides/uninstall.md)
  {{- else }}
    - apiGroups: [apps]
      apiVersions: ["*"]
      resources: [daemonsets]
      resourceNames: [picot-agent]
      operations: [DELETE]
    - apiGroups: [apiextensions.k8s.io]
      apiVersions: ["*"]
      resources: [customresourcedefinitions]
      resourceNames: [networkendpoints.picot.dev, networks.picot.dev]
      operations: [DELETE]
  validations:
  - expression: "false"
    message: >-
      to finish uninstalling picot, run "kubectl apply -f uninstall.yaml" unless you already have (docs/guides/uninstall.md).
      Until then the nodes keep picot's files, and NetworkEndpoints and their Networks cannot be deleted
  {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-uninstall
  annotations:
    helm.sh/resource-policy: keep
spec:
  policyName: picot-uninstall
  validationActions: [Warn]
{{- end }}
