---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
    helm.sh/resource-policy: keep
  name: neighbors.picot.dev
spec:
  group: picot.dev
  names:
    categories:
    - picot
    kind: Neighbor
    listKind: NeighborList
    plural: neighbors
    shortNames:
    - neigh
    singular: neighbor
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.network
      name: Network
      priority: 1
      type: string
    - jsonPath: .spec.ip
      name: IP
      type: string
    - jsonPath: .status.mac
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
          Neighbor binds an IP address in a network to a MAC. Agents answer ARP and NDP
          from Neighbors. Its name is <network>.<ip>, with an IPv6 address as 8 groups of
          4 hex digits joined by dashes, and its label picot.dev/network equals
          spec.network. A Neighbor without a MAC is not used for answers; if it is static
          and names an endpoint, it reserves the address for that endpoint. picot creates and
          deletes Neighbors itself.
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
              ip:
                description: ip is the address that is bound, in its canonical text
                  form (RFC 5952). It is immutable.
                maxLength: 39
                type: string
                x-kubernetes-validations:
                - message: 'ip is immutable: it is part of the key'
                  rule: self == oldSelf
                - message: want the canonical text form (RFC 5952)
                  rule: isIP(self) && ip.isCanonical(self)
                - message: want an IPv4 or IPv6 address, without zone, not IPv4-mapped
                  rule: isIP(self)
                - message: 'want the address of one host: not unspecified, loopback,
                    multicast or broadcast'
                  rule: '!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()'
              network:
                description: network is the name of the Network that the address belongs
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
            - ip
            - network
            - source
            type: object
          status:
            description: >-
              status names the owner. It is not a subresource, so that one write creates the binding
              with its owner.
            properties:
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
                description: endpoint is the NetworkEndpoint that owns the address.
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
              instanceID:
                description: >-
                  instanceID is spec.instanceID of the owning endpoint. An endpoint of the same namespace
                  with the same instanceID may take over the static binding.
                maxLength: 253
                type: string
              lastObserved:
                description: >-
                  lastObserved is when the managing node last saw the binding in traffic. In a large cluster
                  it can lag by hours or days. Another node does not take a learned binding over because of a
                  frame that is older. A static Neighbor has the time of its last move instead.
                format: date-time
                type: string
              mac:
                description: mac is the Ethernet address that the IP address resolves
                  to.
                maxLength: 17
                pattern: ^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$
                type: string
                x-kubernetes-validations:
                - message: the zero address is not a workload address
                  rule: self != '00:00:00:00:00:00'
              managingNode:
                description: >-
                  managingNode is the node that owns the binding. Only this node refreshes and
                  deletes the binding.
                maxLength: 253
                type: string
              moves:
                description: >-
                  moves counts how often a learned Neighbor has moved to another port, or a static one to
                  another MAC. If it is above 0 and lastObserved is recent, a starting agent announces the
                  address to its workloads.
                format: int32
                minimum: 0
                type: integer
              reservation:
                description: >-
                  reservation is spec.reservation of the owning endpoint. When that endpoint is deleted,
                  the binding stays and reserves the address: status.endpoint then names the reservation,
                  without a UID, and the binding is not used for forwarding.
                maxLength: 253
                type: string
              router:
                description: >-
                  router is the Router flag of the owner's Neighbor Advertisements. It is unset if the
                  flag is not known.
                type: boolean
              virtual:
                description: >-
                  virtual is true for an address in spec.virtualAddresses of an endpoint. Another
                  endpoint of the same namespace that lists it there may take it over.
                type: boolean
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
        - message: the name must be <network>.<ip>, IPv6 as 8 groups of 4 hex digits
            joined by dashes
          rule: self.metadata.name == self.spec.network + '.' + self.spec.ip || (self.spec.ip.contains(':')
            && self.metadata.name.size() == self.spec.network.size() + 40 && self.metadata.name.startsWith(self.spec.network
            + '.') && self.metadata.name.substring(self.spec.network.size() + 1).matches('^([0-9a-f]{4}-){7}[0-9a-f]{4}$')
            && ip(self.metadata.name.substring(self.spec.network.size() + 1).replace('-',
            ':')) == ip(self.spec.ip))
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
