# Prints the next step when picot is deleted. The agents lose their rights at that moment, so they cannot remove their
# finalizers, and the deletion of this CRD would wait without a word. It refuses nothing.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-uninstall
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [apiextensions.k8s.io]
      apiVersions: ["*"]
      resources: [customresourcedefinitions]
      resourceNames: [networkendpoints.picot.dev]
      operations: [DELETE]
  validations:
  - expression: "false"
    message: >-
      to finish uninstalling picot, run "kubectl apply -f uninstall.yaml" (docs/install.md).
      Until then the nodes keep picot's files, and this CRD stays if pods still have endpoints
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-uninstall
spec:
  policyName: picot-uninstall
  validationActions: [Warn]
