# An addition to install.yaml (docs/guides/install.md#new-nodes).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
---
# Source: picot/templates/options/startup-taint.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-startup-taint
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [patch]
---
# Source: picot/templates/options/startup-taint.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-startup-taint
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-startup-taint
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: picot-system
---
# Source: picot/templates/options/startup-taint.yaml
# The right that the setting remove-startup-taint needs (docs/guides/install.md#new-nodes), and a policy that
# limits it to removing that taint from the agent's own node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-startup-taint
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [nodes]
      operations: [UPDATE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:picot-system:picot-agent'
  validations:
  - expression: >-
      object.metadata.name in request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([])
    message: an agent writes only its own Node
  - expression: >-
      object.spec.?taints.orValue([]) == oldObject.spec.?taints.orValue([]).filter(t, t.key != 'picot.dev/agent-not-ready') &&
      [object, oldObject].all(o, dyn(o.spec).all(k, k == 'taints' || dyn(object.spec)[?k] == dyn(oldObject.spec)[?k])) &&
      ['labels', 'annotations', 'ownerReferences', 'finalizers', 'generateName'].all(k, dyn(object.metadata)[?k] == dyn(oldObject.metadata)[?k])
    message: an agent only removes the taint picot.dev/agent-not-ready of a Node
---
# Source: picot/templates/options/startup-taint.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-startup-taint
spec:
  policyName: picot-startup-taint
  validationActions: [Deny]
