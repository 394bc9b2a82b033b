---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
    helm.sh/resource-policy: keep
  name: srv6nodes.picot.dev
spec:
  group: picot.dev
  names:
    categories:
    - picot
    kind: SRv6Node
    listKind: SRv6NodeList
    plural: srv6nodes
    shortNames:
    - srn
    singular: srv6node
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.locator
      name: Locator
      type: string
    - jsonPath: .spec.addresses
      name: Addresses
      type: string
    - jsonPath: .status.conditions[?(@.type=="Accepted")].status
      name: Accepted
      type: string
    - jsonPath: .status.conditions[?(@.type=="Alive")].status
      name: Alive
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.receives.transport
      name: Transport
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          SRv6Node describes how to reach a node in the underlay. It has the same name as
          the Kubernetes Node. picot creates it, unless an administrator has written one.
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
            description: >-
              spec describes how other nodes reach the node. If picot created the object, change it
              with these annotations of the Node: picot.dev/locator, picot.dev/address,
              picot.dev/uplink and picot.dev/next-hop.
            properties:
              addresses:
                description: >-
                  addresses lists the node's own addresses in the underlay, with the preferred
                  address first. Without an address, only native SRv6 can reach the node.
                items:
                  description: >-
                    IPAddress is an IPv4 or IPv6 address without a zone. An IPv4 address is
                    written as IPv4, not IPv4-mapped.
                  maxLength: 39
                  type: string
                  x-kubernetes-validations:
                  - message: want an IPv4 or IPv6 address, without zone, not IPv4-mapped
                    rule: isIP(self)
                  - message: 'want the address of one host: not unspecified, loopback,
                      multicast or broadcast'
                    rule: '!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()'
                maxItems: 8
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: want addresses that are not link-local; a link-local address
                    belongs in nextHop
                  rule: self.all(a, !isIP(a) || !ip(a).isLinkLocalUnicast())
              locator:
                description: >-
                  locator is the node's SRv6 prefix: an IPv6 prefix of 32 to 64 bits. Only picot may use
                  it, and it must not overlap the locator of another node.
                maxLength: 43
                type: string
                x-kubernetes-validations:
                - message: want an IPv6 prefix of 32 to 64 bits, host bits zero
                  rule: isCIDR(self) && cidr(self) == cidr(self).masked() && cidr(self).ip().family()
                    == 6 && cidr(self).prefixLength() >= 32 && cidr(self).prefixLength()
                    <= 64
                - message: 'want a prefix that can be routed to one node: not unspecified,
                    link-local or multicast'
                  rule: '!isCIDR(self) || cidr(self).ip().isGlobalUnicast()'
              nextHop:
                description: >-
                  nextHop is the underlay address through which the other nodes reach this node.
                  It may be link-local. If it is set, each agent installs the route to the locator.
                  Nodes on one link do not need it. Between other nodes, native SRv6 needs a route
                  from a routing daemon or a static route.
                maxLength: 39
                type: string
                x-kubernetes-validations:
                - message: want an IPv4 or IPv6 address, without zone, not IPv4-mapped
                  rule: isIP(self)
                - message: 'want the address of one host: not unspecified, loopback,
                    multicast or broadcast'
                  rule: '!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()'
              publicKey:
                description: >-
                  publicKey is the output of "picot key" on the node. It is needed only with manifests, where
                  no agent can publish its key in the status. If it is set, the status's key is ignored.
                pattern: ^([A-Za-z0-9+/]{43}=)?$
                type: string
              uplink:
                description: >-
                  uplink overrides the agent's setting --uplink on this node. It is a list of
                  device names, name patterns or CIDRs, separated by commas.
                maxLength: 253
                type: string
              via:
                description: >-
                  via lists the SRv6 segment identifiers (IPv6 addresses) that a packet visits, in this
                  order, before it reaches the node. By default packets go directly.
                items:
                  description: IPv6Address is an IPv6 address without a zone.
                  maxLength: 39
                  type: string
                  x-kubernetes-validations:
                  - message: want an IPv6 address, without zone, not IPv4-mapped
                    rule: isIP(self) && ip(self).family() == 6
                  - message: 'want the address of one host: not unspecified, loopback,
                      multicast or broadcast'
                    rule: '!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()'
                maxItems: 8
                type: array
                x-kubernetes-list-type: atomic
            required:
            - locator
            type: object
            x-kubernetes-preserve-unknown-fields: true
          status:
            description: status is the state of the node.
            properties:
              conditions:
                description: >-
                  conditions describe the node's state. Accepted is false if the spec or an annotation of
                  the Node is invalid, or if the locator overlaps addresses that are in use. Alive is
                  false if the node's agent has stopped renewing its Lease. The controller writes them.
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
              locator:
                description: >-
                  locator is the locator in use: the last spec.locator that covered no address
                  of a node, pod or Service. The controller writes it.
                maxLength: 43
                type: string
              receives:
                description: >-
                  receives describes how the node receives packets. The node's
                  agent writes it.
                properties:
                  addresses:
                    description: >-
                      addresses lists the addresses at which the other nodes reach this one, with the
                      preferred address first.
                    items:
                      maxLength: 45
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  linkLocal:
                    description: >-
                      linkLocal is the IPv6 link-local address of the node's uplink. Nodes on the same
                      link use it as the next hop for native SRv6.
                    maxLength: 45
                    type: string
                  publicKey:
                    description: >-
                      publicKey is the node's X25519 public key in base64, by which the other nodes recognise
                      it in the handshakes of the UDP transport.
                    maxLength: 44
                    type: string
                  transport:
                    description: >-
                      transport is UDP or Native, after the setting --transport of the node's agent. A node
                      with the other transport does not reach this one. Writing the field changes no transport.
                    enum:
                    - UDP
                    - Native
                    type: string
                  udpPort:
                    description: udpPort is the port at which the node receives the
                      packets of the transport UDP.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    type: integer
                type: object
              registeredUID:
                description: >-
                  registeredUID is the metadata.uid of this SRv6Node, if the controller manages it and has
                  seen its Node. The controller writes it, and deletes such an SRv6Node when the Node is
                  missing. A copy from a backup has another UID, so it stays until its Node registers.
                maxLength: 128
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-preserve-unknown-fields: true
    served: true
    storage: true
    subresources:
      status: {}
