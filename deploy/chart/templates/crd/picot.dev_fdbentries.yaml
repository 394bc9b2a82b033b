---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
    helm.sh/resource-policy: keep
  name: fdbentries.picot.dev
spec:
  group: picot.dev
  names:
    categories:
    - picot
    kind: FDBEntry
    listKind: FDBEntryList
    plural: fdbentries
    shortNames:
    - fdb
    singular: fdbentry
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.network
      name: Network
      type: string
    - jsonPath: .spec.mac
      name: MAC
      type: string
    - jsonPath: .spec.source
      name: Source
      type: string
    - jsonPath: .status.managingNode
      name: Node
      type: string
    - jsonPath: .status.endpoint.namespace
      name: Namespace
      priority: 1
      type: string
    - jsonPath: .status.endpoint.name
      name: Endpoint
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          FDBEntry binds a MAC in a network to the node and endpoint that own it. Its name
          is <network>.<mac>, with dashes for the colons of the MAC, and its label
          picot.dev/network equals spec.network. An entry without a status has no effect,
          and is deleted. picot creates and deletes FDBEntries itself.
        properties:
          apiVersion:
            description: >-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: >-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: spec identifies the binding and records how it was created.
            properties:
              mac:
                description: mac is the Ethernet address that the entry binds. It
                  is immutable.
                maxLength: 17
                pattern: ^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$
                type: string
                x-kubernetes-validations:
                - message: 'mac is immutable: it is part of the key'
                  rule: self == oldSelf
                - message: the zero address is not a workload address
                  rule: self != '00:00:00:00:00:00'
              network:
                description: network is the name of the Network that the MAC belongs
                  to. It is immutable.
                maxLength: 63
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: 'network is immutable: it is part of the key'
                  rule: self == oldSelf
              source:
                description: >-
                  source is static if an endpoint or an administrator declared the binding, and learned if
                  picot saw it in traffic. It can change only from learned to static.
                enum:
                - learned
                - static
                type: string
                x-kubernetes-validations:
                - message: source goes only from learned to static
                  rule: self == oldSelf || (oldSelf == 'learned' && self == 'static')
            required:
            - mac
            - network
            - source
            type: object
          status:
            description: >-
              status names the owner. It is not a subresource, so that one write creates the binding
              with its owner.
            properties:
              autoconfigureIPv6:
                description: >-
                  autoconfigureIPv6 is spec.autoconfigureIPv6 of the owning endpoint, if the binding is
                  static. Other nodes need it to relay Router Advertisements to the endpoint.
                type: boolean
              conditions:
                description: >-
                  conditions are empty unless the binding is invalid and therefore ignored. The managing
                  node then sets the condition Ready to False, with the reason.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      default: ""
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoint:
                description: endpoint is the NetworkEndpoint that owns the MAC.
                properties:
                  name:
                    description: name is the name of the NetworkEndpoint.
                    maxLength: 253
                    type: string
                  namespace:
                    description: namespace is the namespace of the NetworkEndpoint.
                    maxLength: 63
                    type: string
                  uid:
                    description: >-
                      uid is the metadata.uid of the NetworkEndpoint. It tells the endpoint apart from a
                      later one with the same name. Leave it empty when you write a binding by hand.
                    maxLength: 64
                    type: string
                required:
                - name
                - namespace
                type: object
              groups:
                description: >-
                  groups are the multicast groups that the owning endpoint's port gets, like
                  239.1.1.1,ff05::1:1. A suffix such as @100 is the VLAN in which the workload has joined.
                maxLength: 2048
                type: string
              instanceID:
                description: >-
                  instanceID is spec.instanceID of the owning endpoint. An endpoint of the same namespace
                  with the same instanceID may take over the static binding.
                maxLength: 253
                type: string
              labels:
                description: >-
                  labels are the current labels of the owning endpoint's workload, like app=db,tier=back.
                  Other nodes need them to apply policies and isolation rules. The text is empty if the
                  workload has no labels. If the field is unset, they are unknown, and no rule allows
                  anything because of the workload's labels or namespace.
                maxLength: 16384
                type: string
              lastObserved:
                description: >-
                  lastObserved is when the managing node last saw the binding in traffic.
                  Only learned bindings have it. In a large cluster it can lag by hours or days. Another node
                  does not take the binding over because of a frame that is older.
                format: date-time
                type: string
              managingNode:
                description: >-
                  managingNode is the node that owns the binding. Other nodes send the traffic for
                  the MAC to this node, and only this node refreshes and deletes the binding.
                maxLength: 253
                type: string
              moves:
                description: >-
                  moves counts how often a learned binding, or the static binding of a VM, has moved to another
                  port. It orders the live migrations of a VM.
                format: int32
                minimum: 0
                type: integer
              ports:
                description: ports are the named ports of that workload, like dns=UDP/53,sql=TCP/5432.
                maxLength: 16384
                type: string
              reservation:
                description: >-
                  reservation is spec.reservation of the owning endpoint. When that endpoint is deleted,
                  the binding stays and reserves the MAC: status.endpoint then names the reservation,
                  without a UID, and the binding is not used for forwarding.
                maxLength: 253
                type: string
              roles:
                description: >-
                  roles are the roles of the owning endpoint, if the binding is static. Other nodes need them to
                  relay DHCP requests and Router Solicitations to the endpoint. An endpoint that was
                  written by hand with the address of a next hop also has the role Router here.
                items:
                  description: Role is a service that a workload may offer in its
                    network.
                  enum:
                  - Router
                  - DHCPServer
                  type: string
                maxItems: 2
                type: array
                x-kubernetes-list-type: set
              segment:
                description: >-
                  segment is status.segment of the owning endpoint. With status.managingNode it identifies
                  the sender of a frame.
                format: int32
                maximum: 16777214
                minimum: 0
                type: integer
              vlan:
                description: >-
                  vlan is the VLAN in which the managing node last saw a learned host, such as 100, or
                  s10.20 for two tags. picot probes the host there, also after a live migration.
                maxLength: 11
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: the name must be <network>.<mac>, the MAC's colons as dashes
          rule: self.metadata.name == self.spec.network + '.' + self.spec.mac.replace(':',
            '-')
        - message: a static binding keeps its managingNode, but for the claim of another
            endpoint
          rule: oldSelf.spec.source != 'static' || !has(oldSelf.status) || !has(oldSelf.status.managingNode)
            || (has(self.status) && has(self.status.managingNode) && self.status.managingNode
            == oldSelf.status.managingNode) || (has(self.status) && has(self.status.endpoint)
            && has(self.status.endpoint.uid) && (!has(oldSelf.status.endpoint) ||
            !has(oldSelf.status.endpoint.uid) || self.status.endpoint.uid != oldSelf.status.endpoint.uid))
    selectableFields:
    - jsonPath: .status.managingNode
    served: true
    storage: true
    subresources: {}
