# The account and the rights of the controller.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: picot-controller
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: picot-controller
rules:
- apiGroups: [picot.dev]
  resources: [networks]
  verbs: [list, watch, patch]
- apiGroups: [picot.dev]
  resources: [networks/status, srv6nodes/status]
  verbs: [patch]
- apiGroups: [picot.dev]
  resources: [srv6nodes, neighbors]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [picot.dev]
  resources: [fdbentries]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [picot.dev]
  resources: [networkendpoints]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
# A deleted endpoint of a dead node keeps its addresses while its Pod exists. The controller also
# looks for pods that ask for a Network on a node without picot, directly or through Multus.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list]
- apiGroups: [k8s.cni.cncf.io]
  resources: [network-attachment-definitions]
  verbs: [get]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
- apiGroups: [networking.k8s.io]
  resources: [servicecidrs]
  verbs: [list]
# These kinds own reservations. The controller reads their metadata when a backup has dropped that reference.
# It reads the interfaces of a VM to find the reservations that the VM no longer needs.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get]
- apiGroups: [kubevirt.io]
  resources: [virtualmachines, virtualmachineinstances]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: picot-controller
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: picot-controller
subjects:
- kind: ServiceAccount
  name: picot-controller
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-controller
  namespace: picot-nodes
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [list, watch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-controller
  namespace: picot-nodes
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-controller
subjects:
- kind: ServiceAccount
  name: picot-controller
  namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: picot-controller
  namespace: {{ .Release.Namespace }}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases] # it watches those of the external ports, and recreates its own
  verbs: [list, watch, create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [picot-controller]
  verbs: [get, update]
- apiGroups: [""]
  resources: [pods] # the agents' pods show which nodes have picot
  verbs: [watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: picot-controller
  namespace: {{ .Release.Namespace }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: picot-controller
subjects:
- kind: ServiceAccount
  name: picot-controller
  namespace: {{ .Release.Namespace }}
---
# The replica that holds this Lease is the active one. An uninstall keeps it: the ending controller
# would create it again, and Helm would then refuse the next installation.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: picot-controller
  namespace: {{ .Release.Namespace }}
  annotations:
    helm.sh/resource-policy: keep
---
# picot-controller narrows the controller's rights to the fields and objects that it manages.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-controller
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors, networks]
      operations: [CREATE, UPDATE]
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networkendpoints, srv6nodes, srv6nodes/status]
      operations: [CREATE, UPDATE, DELETE]
  matchConditions:
  - name: controller
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-controller'
  validations:
  - expression: >-
      !(request.resource.resource in ['fdbentries', 'neighbors']) ||
      object.?status.?reservation.hasValue() && !object.status.?endpoint.?uid.hasValue()
    message: the controller writes a binding only to reserve it
  - expression: >-
      request.resource.resource != 'networks' || object.metadata.generation == oldObject.metadata.generation &&
      object.metadata.?labels == oldObject.metadata.?labels &&
      object.metadata.?annotations == oldObject.metadata.?annotations &&
      object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
      object.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/in-use') ==
      oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/in-use')
    message: the controller writes only the status and the finalizer picot.dev/in-use of a Network
  - expression: >-
      request.resource.resource != 'networkendpoints' || request.operation == 'DELETE' || object.spec == oldObject.spec &&
      object.metadata.?labels == oldObject.metadata.?labels &&
      object.metadata.?annotations == oldObject.metadata.?annotations &&
      (object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences ||
      has(object.spec.reservedFor) && !has(oldObject.metadata.ownerReferences)) &&
      object.metadata.?finalizers.orValue([]) == oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/bindings')
    message: the controller only removes the finalizer picot.dev/bindings of an endpoint, and sets the missing owner of a reservation
  - expression: >-
      request.resource.resource != 'networkendpoints' || request.operation != 'DELETE' ||
      has(oldObject.spec.reservedFor) && has(oldObject.spec.interface) ||
      oldObject.metadata.?labels[?'picot.dev/attachment'].hasValue() && (!has(oldObject.metadata.ownerReferences) ||
      !oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'Ready' &&
      (c.status == 'True' || c.reason in ['Standby', 'Migrated', 'FramesDropped'])))
    message: the controller deletes only a pod's endpoint that has no owner or is not connected, and the reservation of a VM's interface
  - expression: >-
      request.resource.resource != 'srv6nodes' || request.?subResource.orValue('') == 'status' ||
      (object == null || object.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') == 'picot') &&
      (oldObject == null || oldObject.metadata.?labels[?'app.kubernetes.io/managed-by'].orValue('') == 'picot')
    message: the controller writes only the status of an SRv6Node without the label app.kubernetes.io/managed-by=picot
  # Other nodes send their packets to the addresses in status.receives.
  - expression: >-
      request.resource.resource != 'srv6nodes' || request.operation != 'UPDATE' ||
      object.?status.?receives == oldObject.?status.?receives
    message: only a node's own agent writes status.receives
  # An account that can set a node's public key can read and forge that node's packets.
  - expression: >-
      request.resource.resource != 'srv6nodes' || request.operation == 'DELETE' ||
      object.spec.?publicKey.orValue('') == (oldObject == null ? '' : oldObject.spec.?publicKey.orValue(''))
    message: the controller does not write spec.publicKey
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-controller
spec:
  policyName: picot-controller
  validationActions: [Deny]
