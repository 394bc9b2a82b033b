# A pod's endpoint, as kubectl get -o yaml --show-managed-fields prints it from an API server.
apiVersion: picot.dev/v1alpha1
kind: NetworkEndpoint
metadata:
  creationTimestamp: "2027-01-09T15:35:14Z"
  finalizers:
  - picot.dev/bindings
  generation: 1
  labels:
    picot.dev/attachment: 3f9a1c7e5b2d
  managedFields:
  - apiVersion: picot.dev/v1alpha1
    fieldsType: FieldsV1
    fieldsV1:
      f:metadata:
        f:finalizers:
          .: {}
          v:"picot.dev/bindings": {}
        f:labels:
          .: {}
          f:picot.dev/attachment: {}
        f:ownerReferences:
          .: {}
          k:{"uid":"0b6f3c1e-7a52-4d09-9c3e-5f1a2b8d4e67"}: {}
      f:spec:
        .: {}
        f:addresses:
          .: {}
          v:"10.0.0.10": {}
          v:"fd00:10::a": {}
        f:gro: {}
        f:hostname: {}
        f:interface: {}
        f:mac: {}
        f:mtu: {}
        f:network: {}
        f:nodeName: {}
        f:podLabels:
          .: {}
          f:app: {}
          f:pod-template-hash: {}
    manager: picot
    operation: Update
    time: "2027-01-09T15:35:14Z"
  - apiVersion: picot.dev/v1alpha1
    fieldsType: FieldsV1
    fieldsV1:
      f:status:
        .: {}
        f:conditions:
          .: {}
          k:{"type":"Conflict"}:
            .: {}
            f:lastTransitionTime: {}
            f:message: {}
            f:observedGeneration: {}
            f:reason: {}
            f:status: {}
            f:type: {}
          k:{"type":"Ready"}:
            .: {}
            f:lastTransitionTime: {}
            f:message: {}
            f:observedGeneration: {}
            f:reason: {}
            f:status: {}
            f:type: {}
        f:port: {}
        f:segment: {}
    manager: picot
    operation: Update
    subresource: status
    time: "2027-01-09T15:35:16Z"
  name: web-6d4cf56db6-x7k2p-net1
  namespace: default
  ownerReferences:
  - apiVersion: v1
    kind: Pod
    name: web-6d4cf56db6-x7k2p
    uid: 0b6f3c1e-7a52-4d09-9c3e-5f1a2b8d4e67
  resourceVersion: "219"
  uid: e3cd0ac4-90cd-4162-8f42-01e3ea9c3d46
spec:
  addresses:
  - 10.0.0.10
  - fd00:10::a
  gro: true
  hostname: web-6d4cf56db6-x7k2p
  interface: pc3f9a1c7e5b2d
  mac: 02:00:00:00:00:0a
  mtu: 1400
  network: red
  nodeName: node1
  podLabels:
    app: web
    pod-template-hash: 6d4cf56db6
status:
  conditions:
  - lastTransitionTime: "2027-01-01T00:00:00Z"
    message: the endpoint is connected
    observedGeneration: 1
    reason: Programmed
    status: "True"
    type: Ready
  - lastTransitionTime: "2027-01-01T00:00:00Z"
    message: no other object uses the endpoint's MAC and addresses
    observedGeneration: 1
    reason: NoConflict
    status: "False"
    type: Conflict
  port: pc3f9a1c7e5b2d
  segment: 1
