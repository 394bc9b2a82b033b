{{- if .Values.agent.enabled }}
# The controller's rights over the agents' pods and over new Nodes (k8s/controller/rollout).
# An account that could change the image or the settings of an agent's pod would be root on its node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-gates
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [pods, pods/status, pods/resize]
      operations: [UPDATE]
  matchConditions:
  - name: controller
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-controller'
  variables:
  - name: part
    expression: request.?subResource.orValue('')
  - name: gated
    expression: oldObject.spec.?schedulingGates.orValue([]).exists(g, g.name == 'picot.dev/room')
  validations:
  - expression: >-
      variables.part != '' ||
      object.spec.?schedulingGates.orValue([]) == oldObject.spec.?schedulingGates.orValue([]).filter(g, g.name != 'picot.dev/room') &&
      {{- include "picot.changesOnly" "schedulingGates" | nindent 6 }}
    message: the controller only removes the scheduling gate picot.dev/room of a pod
  # A DaemonSet's pod names its node in its affinity. A write to the status could also change the pod's metadata.
  - expression: >-
      variables.part != 'status' || variables.gated &&
      (!has(object.status.nominatedNodeName) ||
      object.spec.?affinity.?nodeAffinity.?requiredDuringSchedulingIgnoredDuringExecution.?nodeSelectorTerms.orValue([]).exists(t,
      t.?matchFields.orValue([]).exists(f, f.operator == 'In' && f.values == [object.status.nominatedNodeName]))) &&
      [object, oldObject].all(o, dyn(o.status).all(k, k == 'nominatedNodeName' || dyn(object.status)[?k] == dyn(oldObject.status)[?k])) &&
      {{- include "picot.changesOnly" "" | nindent 6 }}
    message: the controller only nominates a gated pod for its own node
  - expression: >-
      variables.part != 'resize' || variables.gated &&
      dyn(object.spec.containers).all(c, dyn(oldObject.spec.containers).exists(old, old.name == c.name &&
      c.?resizePolicy == old.?resizePolicy && c.resources.?limits == old.resources.?limits &&
      c.resources.?requests.orValue({}).all(r, quantity(c.resources.requests[r]).compareTo(quantity(old.resources.?requests[?r].orValue('0'))) <= 0))) &&
      {{- include "picot.changesOnly" "containers" | nindent 6 }}
    message: the controller only lowers the requests of a gated pod
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-gates
spec:
  policyName: picot-gates
  validationActions: [Deny]
{{- if and (include "picot.gate" .) (not .Values.cni.enabled) }}
---
# A deleted agent checks whether its successor waits for its room (k8s/successor). The role picot-cni includes this right.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-successor
  namespace: {{ .Release.Namespace }}
rules:
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-successor
  namespace: {{ .Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-successor
subjects:
- kind: ServiceAccount
  name: picot-agent
  namespace: {{ .Release.Namespace }}
{{- end }}
{{- $cni := include "picot.cni" . | fromJson }}
{{- if and .Values.cni.enabled (not $cni.multus) }}
{{- /*
The controller must be able to remove its taints after a change to Multus, and while it ends in a rollback to a release
without these objects. So Helm keeps them, and the cleanup deletes them. kubectl apply deletes no object anyway.
*/}}
{{- $keep := "" }}
{{- if lookup "v1" "Namespace" "" "kube-system" }}
{{- $keep = "\n  annotations:\n    helm.sh/resource-policy: keep" }}
{{- end }}
---
{{ include "picot.newNodeRights" (dict "account" "picot-controller" "namespace" .Release.Namespace "annotations" $keep "mayAdd" true) }}
{{- end }}
{{- end }}
