# picot's CRDs and namespaces. Deleting these deletes all Networks (docs/guides/uninstall.md).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-system
  labels: # The pods use the node's network and directories, which only this Pod Security level allows.
    pod-security.kubernetes.io/enforce: privileged
    pod-security.kubernetes.io/audit: privileged
    pod-security.kubernetes.io/warn: privileged
---
# Source: picot/templates/namespaces.yaml
# The Leases of the nodes, and nothing else.
apiVersion: v1
kind: Namespace
metadata:
  name: picot-nodes
  annotations:
    helm.sh/resource-policy: keep
---
# Source: picot/templates/crd/picot.dev_fdbentries.yaml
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
---
# Source: picot/templates/crd/picot.dev_neighbors.yaml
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
---
# Source: picot/templates/crd/picot.dev_networkendpoints.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
    helm.sh/resource-policy: keep
  name: networkendpoints.picot.dev
spec:
  group: picot.dev
  names:
    categories:
    - picot
    kind: NetworkEndpoint
    listKind: NetworkEndpointList
    plural: networkendpoints
    shortNames:
    - nep
    singular: networkendpoint
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.network
      name: Network
      type: string
    - jsonPath: .spec.addresses[0]
      name: Address
      type: string
    - jsonPath: .status.learnedAddresses
      name: Learned
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec['nodeName','reservedFor']
      name: Node/Owner
      priority: 1
      type: string
    - jsonPath: .spec.mac
      name: MAC
      priority: 1
      type: string
    - jsonPath: .spec.addresses
      name: Addresses
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="Conflict")].status
      name: Conflict
      priority: 1
      type: string
    - jsonPath: .spec.interface
      name: Interface
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          NetworkEndpoint is the attachment of one pod or VM to one network. picot creates it
          for each interface of a pod. A NetworkEndpoint with spec.reservedFor is a reservation
          instead: it has no node and no status, and stores the MAC and addresses of a workload
          that keeps them while it has no pod. Only accounts with rights in all namespaces may write
          NetworkEndpoints. Others can only delete a reservation.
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
            description: spec describes the workload and its device.
            properties:
              addresses:
                description: >-
                  addresses are the workload's IP addresses, without a prefix length. Each becomes a
                  static Neighbor. They need spec.mac.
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
                maxItems: 64
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: list each address once
                  rule: self.all(a, !isIP(a) || self.exists_one(b, isIP(b) && ip(a)
                    == ip(b)))
              autoconfigureIPv6:
                description: >-
                  autoconfigureIPv6 makes picot answer the workload's DHCPv6 requests and send it Router
                  Advertisements. It defaults to false; the CNI plugin sets it for virtual machines, and for
                  pods that may use SLAAC on a LAN. DHCPv4 does not depend on this field.
                type: boolean
              dhcpOptions:
                description: >-
                  dhcpOptions are further options in each DHCPv4 lease of the workload, at most 640 bytes
                  in all. The CNI plugin copies them from the interface of a KubeVirt VM.
                properties:
                  bootFileName:
                    description: 'bootFileName is option 67: the file or URL from
                      which the workload boots.'
                    maxLength: 255
                    type: string
                  ntpServers:
                    description: ntpServers are the IPv4 addresses in option 42.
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
                    maxItems: 63
                    type: array
                    x-kubernetes-list-type: atomic
                  privateOptions:
                    description: privateOptions are options whose meaning each site
                      defines.
                    items:
                      description: PrivateDHCPOption is a DHCPv4 option from the range
                        for private use (RFC 3942).
                      properties:
                        option:
                          description: option is the option's code.
                          format: int32
                          maximum: 254
                          minimum: 224
                          type: integer
                        value:
                          description: value is the option's content.
                          maxLength: 255
                          type: string
                      required:
                      - option
                      - value
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 31
                    type: array
                    x-kubernetes-list-map-keys:
                    - option
                    x-kubernetes-list-type: map
                  tftpServerName:
                    description: tftpServerName is option 66. If it is an IPv4 address,
                      it is also the lease's next server.
                    maxLength: 255
                    type: string
                type: object
                x-kubernetes-preserve-unknown-fields: true
              gro:
                default: true
                description: >-
                  gro lets the workload receive several TCP or UDP segments as one packet that is
                  longer than its MTU. It defaults to true. Set it to false for a workload that
                  reads raw frames and cannot handle such packets.
                type: boolean
              groups:
                description: >-
                  groups are multicast groups that the workload gets although it sends no IGMP or MLD
                  report for them. The Network must carry groups. Link control groups such as
                  224.0.0.18, solicited-node groups and interface-local groups have no effect here.
                items:
                  description: GroupAddress is an IPv4 or IPv6 multicast address without
                    a zone.
                  maxLength: 39
                  type: string
                  x-kubernetes-validations:
                  - message: want a multicast address, such as 239.1.1.1 or ff05::1:1
                    rule: isIP(self) && (cidr('224.0.0.0/4').containsIP(self) || cidr('ff00::/8').containsIP(self))
                maxItems: 32
                type: array
                x-kubernetes-list-type: set
              hostname:
                description: hostname is the host name that picot's DHCP server gives
                  to the workload.
                maxLength: 63
                type: string
                x-kubernetes-validations:
                - message: 'write a DNS label: at most 63 of a-z, 0-9 and -'
                  rule: self.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?)?$')
              incomingMigration:
                description: >-
                  incomingMigration marks the target of a live migration from the network of another CNI
                  plugin, or of one that begins before the previous migration is stored. The endpoint gets no
                  frames until its guest arrives. picot sets this field for a KubeVirt VM, and ignores it in an
                  endpoint that you write by hand.
                type: boolean
              instanceID:
                description: >-
                  instanceID identifies one run of a virtual machine, and allows its live migration.
                  Endpoints of one namespace with the same instanceID may have the same MAC and addresses.
                  Frames go to one of them, and move to another when the guest announces itself there. For
                  a KubeVirt VM, picot sets the UID of the VirtualMachineInstance.
                maxLength: 253
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                type: string
              interface:
                description: >-
                  interface is the name of the device on the node, not of the one in the pod: a veth, tap
                  or SR-IOV representor. The endpoint is not ready without it. In the reservation of a
                  VM it identifies the VM's interface instead, by the name that KubeVirt derives for it.
                maxLength: 15
                pattern: ^[!-.0-9;-~]+$
                type: string
                x-kubernetes-validations:
                - message: want the name of a device
                  rule: self != '.' && self != '..'
              mac:
                description: >-
                  mac is the workload's Ethernet address in lower case, such as 02:00:00:00:00:0a. It
                  becomes a static FDBEntry, and is immutable except in a reservation. If it is unset, the
                  endpoint has only learned MACs, and needs port security None.
                maxLength: 17
                pattern: ^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$
                type: string
                x-kubernetes-validations:
                - message: 'picot itself uses this MAC: give another one'
                  rule: self != '02:70:69:63:6f:74'
                - message: the zero address is not a workload address
                  rule: self != '00:00:00:00:00:00'
              mtu:
                description: >-
                  mtu is the MTU in bytes of the workload's interface, if it is lower than that of
                  spec.interface. picot delivers no larger packet to the workload. The CNI plugin gives
                  the node's device a high MTU, so that a guest's long packets reach picot and get an ICMP
                  error.
                format: int32
                maximum: 32000
                minimum: 68
                type: integer
              network:
                description: network is the name of the Network that the endpoint
                  joins. It is immutable.
                maxLength: 63
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: 'network is immutable: make a new endpoint'
                  rule: self == oldSelf
              nodeName:
                description: >-
                  nodeName is the node that has the device. It is immutable, and required except in a
                  reservation.
                maxLength: 253
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                type: string
                x-kubernetes-validations:
                - message: 'nodeName is immutable: make a new endpoint'
                  rule: self == oldSelf
              podLabels:
                additionalProperties:
                  nullable: true
                  description: SelectorValue is the value of a label.
                  maxLength: 63
                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                  type: string
                description: >-
                  podLabels are the labels that the pod had when it started, for spec.grants of the Network.
                  Policies and isolation rules follow the pod's current labels. In an endpoint that you write
                  by hand, all three use this field.
                maxProperties: 256
                type: object
                x-kubernetes-validations:
                - message: each key must be the key of a label, such as app or example.com/app
                  optionalOldSelf: true
                  rule: oldSelf == optional.of(self) || self.all(k, !format.qualifiedName().validate(k).hasValue())
                - message: 'a label has no value: write one, or an empty string'
                  rule: self.all(k, dyn(self[k]) != null)
              ports:
                description: >-
                  ports are the workload's ports that a policy can refer to by name. For a pod they are the
                  named ports of its containers.
                items:
                  description: NamedPort gives a name to a port of a workload.
                  properties:
                    name:
                      description: name is the name that policies use.
                      maxLength: 15
                      minLength: 1
                      type: string
                    port:
                      description: port is the port's number.
                      format: int32
                      maximum: 65535
                      minimum: 1
                      type: integer
                    protocol:
                      default: TCP
                      description: protocol is TCP, UDP or SCTP. It defaults to TCP.
                      enum:
                      - TCP
                      - UDP
                      - SCTP
                      type: string
                  required:
                  - name
                  - port
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              requestedBandwidth:
                description: >-
                  requestedBandwidth holds the rate limits that the pod asked for. Each applies only
                  if it is lower than the limit that the endpoint would have without it.
                properties:
                  egress:
                    description: >-
                      egress limits what the workload sends, in bits per second from 1k to 1P, such as 100M or
                      2.5G. picot drops the frames beyond it.
                    maxLength: 34
                    type: string
                    x-kubernetes-validations:
                    - message: write bits per second from 1k to 1P, such as 100M or
                        2.5G
                      rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                        && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                  ingress:
                    description: >-
                      ingress limits what the workload receives, in bits per second from 1k to 1P, such as
                      100M or 2.5G. picot drops the frames beyond it.
                    maxLength: 34
                    type: string
                    x-kubernetes-validations:
                    - message: write bits per second from 1k to 1P, such as 100M or
                        2.5G
                      rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                        && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                type: object
                x-kubernetes-preserve-unknown-fields: true
              reservation:
                description: >-
                  reservation names the reservation in this namespace whose MAC and addresses the
                  endpoint uses. When the endpoint is deleted, they stay reserved.
                maxLength: 253
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                type: string
              reservedFor:
                description: >-
                  reservedFor makes this object a reservation, and names its owner as Kind/name. picot
                  creates a reservation when a VM first starts, and Kubernetes deletes it with its
                  owner. Delete it earlier to release the MAC and addresses.
                maxLength: 320
                minLength: 1
                type: string
              routes:
                description: >-
                  routes are further routes that picot gives to the workload by DHCPv4 and Router
                  Advertisements. An advertisement cannot name another router, so the workload gets
                  no IPv6 route whose next hop is not the network's gateway.
                items:
                  description: GuestRoute is a route that picot gives to a guest.
                  properties:
                    to:
                      description: >-
                        to is the destination, such as 192.168.0.0/16. 0.0.0.0/0 and ::/0 replace the default
                        route.
                      maxLength: 43
                      type: string
                      x-kubernetes-validations:
                      - message: want a prefix such as 10.0.0.0/24 or fd00::/64, host
                          bits zero
                        rule: isCIDR(self) && cidr(self) == cidr(self).masked()
                      - message: want a prefix of unicast addresses, not loopback
                          or multicast
                        rule: '!isCIDR(self) || !(cidr(self).ip().isLoopback() ||
                          cidr(''224.0.0.0/4'').containsIP(cidr(self).ip()) || cidr(''ff00::/8'').containsIP(cidr(self).ip()))'
                    via:
                      description: >-
                        via is the next hop. It defaults to the network's gateway. Without a gateway, the
                        guest then reaches the destination directly.
                      maxLength: 39
                      type: string
                      x-kubernetes-validations:
                      - message: want an IPv4 or IPv6 address, without zone, not IPv4-mapped
                        rule: isIP(self)
                      - message: 'want the address of one host: not unspecified, loopback,
                          multicast or broadcast'
                        rule: '!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()'
                  required:
                  - to
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - message: give a next hop of the same address family as the destination
                    rule: '!has(self.via) || self.via.contains('':'') == self.to.contains('':'')'
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              virtualAddresses:
                description: >-
                  virtualAddresses are IP addresses that the workload shares with other endpoints
                  of its namespace, as keepalived and kube-vip do. Each may send from such an
                  address. The address resolves to the endpoint that announced it last, by
                  gratuitous ARP or an unsolicited Neighbor Advertisement.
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
                maxItems: 16
                type: array
                x-kubernetes-list-type: set
            required:
            - network
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: 'mac is immutable: make a new endpoint'
              rule: has(self.mac) == has(oldSelf.mac) && (!has(self.mac) || self.mac
                == oldSelf.mac || has(self.reservedFor))
            - message: 'nodeName is immutable: make a new endpoint'
              rule: has(self.nodeName) == has(oldSelf.nodeName)
            - message: nodeName is required, except in a reservation, which has reservedFor
                instead
              rule: has(self.nodeName) != has(self.reservedFor)
            - message: a reservation needs a mac, and cannot name another reservation
              rule: '!has(self.reservedFor) || has(self.mac) && !has(self.reservation)'
            - message: addresses need a mac to be bound to
              rule: has(self.mac) || !has(self.addresses) || self.addresses.size()
                == 0
            - message: virtualAddresses need a mac to be bound to
              rule: has(self.mac) || !has(self.virtualAddresses) || self.virtualAddresses.size()
                == 0
            - message: list an address in addresses or in virtualAddresses, not in
                both
              rule: '!has(self.addresses) || !has(self.virtualAddresses) || self.virtualAddresses.all(a,
                !(a in self.addresses))'
          status:
            description: status is the state of the endpoint. The agent of its node
              writes it.
            properties:
              conditions:
                description: >-
                  conditions describe the endpoint's state. Ready is true if it is connected, its workload
                  is not at the other end of a live migration, and not all its frames are dropped. Conflict is
                  true if it did not get its MAC or an address, because another object has it or it is
                  outside the network. Accepted exists only while it is false: the endpoint then keeps an
                  earlier state, because its spec is invalid or its namespace is no longer selected.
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
              definitions:
                description: >-
                  definitions are NetworkAttachmentDefinitions, as NAMESPACE/NAME. A policy that names one of
                  them in policy-for applies to the endpoint, even after that definition is changed or deleted.
                  The list has the definition that the pod asked for, and each entry of its namespace's
                  policies that has stopped leading to its Network.
                items:
                  maxLength: 317
                  pattern: ^[-a-z0-9]+/[-.a-z0-9]+$
                  type: string
                maxItems: 128
                type: array
                x-kubernetes-list-type: atomic
              guestArrived:
                description: >-
                  guestArrived is true once the guest of an endpoint with spec.incomingMigration has
                  arrived. The endpoint then never waits for it again.
                type: boolean
              learnedAddresses:
                description: >-
                  learnedAddresses are up to four addresses that picot has learned from the workload's
                  traffic, such as a lease from another DHCP server. IPv4 comes first. Link-local addresses
                  and those in the spec are left out. The workload chooses them, so do not base access on them.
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
                maxItems: 4
                type: array
                x-kubernetes-list-type: atomic
              port:
                description: >-
                  port is the device that the agent has attached for the endpoint. It is unset while there
                  is none.
                maxLength: 64
                type: string
              segment:
                description: >-
                  segment is the number by which other nodes recognise the endpoint's frames. Its node
                  assigns it. It is unique on that node, and stays the same while the endpoint exists.
                format: int32
                maximum: 16777214
                minimum: 0
                type: integer
            type: object
        required:
        - spec
        type: object
        x-kubernetes-preserve-unknown-fields: true
    selectableFields:
    - jsonPath: .spec.nodeName
    - jsonPath: .spec.network
    - jsonPath: .spec.reservation
    - jsonPath: .spec.reservedFor
    - jsonPath: .spec.instanceID
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: picot/templates/crd/picot.dev_networks.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
    helm.sh/resource-policy: keep
  name: networks.picot.dev
spec:
  group: picot.dev
  names:
    categories:
    - picot
    kind: Network
    listKind: NetworkList
    plural: networks
    shortNames:
    - pnet
    singular: network
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.id
      name: ID
      type: integer
    - jsonPath: .spec.prefixes
      name: Prefixes
      type: string
    - jsonPath: .status.pools[0].allocated
      name: Allocated
      type: integer
    - jsonPath: .status.pools[0].free
      name: Free
      type: integer
    - jsonPath: .spec.mtu
      name: MTU
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="InUse")].status
      name: In-Use
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          Network is an L2 network that spans all nodes. A pod joins it with the annotation
          picot.dev/networks. Its name is a DNS label.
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
            description: spec is the configuration of the network.
            properties:
              allocation:
                description: >-
                  allocation limits the pool: the addresses that picot allocates, and that a pod may ask for
                  without a grant. If it is unset, the pool has all prefixes. It never has the addresses of
                  the gateway or of spec.nat, the first address of a prefix, or an IPv4 broadcast address. With
                  an external port and without ranges, it is empty.
                properties:
                  exclude:
                    description: >-
                      exclude lists prefixes that are never allocated, such as 10.0.0.0/28 or 10.0.0.53/32.
                      Use it for the addresses of routers or of another DHCP server.
                    items:
                      description: Prefix is an IPv4 or IPv6 prefix in CIDR form whose
                        host bits are zero.
                      maxLength: 43
                      type: string
                      x-kubernetes-validations:
                      - message: want a prefix such as 10.0.0.0/24 or fd00::/64, host
                          bits zero
                        rule: isCIDR(self) && cidr(self) == cidr(self).masked()
                      - message: want a prefix of unicast addresses, not loopback
                          or multicast
                        rule: '!isCIDR(self) || !(cidr(self).ip().isLoopback() ||
                          cidr(''224.0.0.0/4'').containsIP(cidr(self).ip()) || cidr(''ff00::/8'').containsIP(cidr(self).ip()))'
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: set
                  ranges:
                    description: >-
                      ranges are the prefixes to allocate from, such as 10.0.0.128/25. Each must be inside one
                      of spec.prefixes. An address family without a range gets no addresses. If there are no
                      ranges at all, picot allocates from all prefixes, or from none with an external port.
                    items:
                      description: Prefix is an IPv4 or IPv6 prefix in CIDR form whose
                        host bits are zero.
                      maxLength: 43
                      type: string
                      x-kubernetes-validations:
                      - message: want a prefix such as 10.0.0.0/24 or fd00::/64, host
                          bits zero
                        rule: isCIDR(self) && cidr(self) == cidr(self).masked()
                      - message: want a prefix of unicast addresses, not loopback
                          or multicast
                        rule: '!isCIDR(self) || !(cidr(self).ip().isLoopback() ||
                          cidr(''224.0.0.0/4'').containsIP(cidr(self).ip()) || cidr(''ff00::/8'').containsIP(cidr(self).ip()))'
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                type: object
                x-kubernetes-preserve-unknown-fields: true
              attachmentDefinitions:
                description: >-
                  attachmentDefinitions selects who writes the network's NetworkAttachmentDefinitions, which
                  Multus needs. With Generate, picot creates one with the network's name in each selected
                  namespace that lacks it, and they are deleted with the network. If it is unset or None,
                  you write them. Without Multus, it has no effect.
                enum:
                - None
                - Generate
                type: string
              bandwidth:
                description: >-
                  bandwidth is the rate limit of each member, except routers and those that get another
                  from spec.grants. A pod can ask for a lower limit, but not for a higher one. If it is
                  unset, there is no limit.
                properties:
                  egress:
                    description: >-
                      egress limits what the workload sends, in bits per second from 1k to 1P, such as 100M or
                      2.5G. picot drops the frames beyond it.
                    maxLength: 34
                    type: string
                    x-kubernetes-validations:
                    - message: write bits per second from 1k to 1P, such as 100M or
                        2.5G
                      rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                        && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                  ingress:
                    description: >-
                      ingress limits what the workload receives, in bits per second from 1k to 1P, such as
                      100M or 2.5G. picot drops the frames beyond it.
                    maxLength: 34
                    type: string
                    x-kubernetes-validations:
                    - message: write bits per second from 1k to 1P, such as 100M or
                        2.5G
                      rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                        && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                type: object
                x-kubernetes-preserve-unknown-fields: true
              dhcp:
                description: >-
                  dhcp controls how guests get their addresses, routes and name servers. If it is
                  unset, picot answers DHCP and sends Router Advertisements, without name servers.
                properties:
                  dnsServers:
                    description: >-
                      dnsServers are the name servers that picot gives to guests. DHCPv4 carries the
                      IPv4 addresses; DHCPv6 and Router Advertisements carry the IPv6 addresses.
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
                  leaseSeconds:
                    default: 3600
                    description: >-
                      leaseSeconds is the duration of picot's leases in seconds: at least 20, by default 3600.
                      A guest renews its lease after half of this time, and then gets any changed settings.
                    format: int32
                    minimum: 20
                    type: integer
                  routerAdvertisements:
                    default: Picot
                    description: >-
                      routerAdvertisements selects who sends Router Advertisements. With Picot, the default,
                      each node sends them to its endpoints that have spec.autoconfigureIPv6. With Network,
                      picot forwards solicitations to the external port and to the endpoints that have the
                      role Router.
                    enum:
                    - Picot
                    - Network
                    type: string
                  searchDomains:
                    description: >-
                      searchDomains is the DNS search list that picot gives to guests, in lower case and
                      without a dot at the end. The first entry is also their domain name.
                    items:
                      description: DomainName is a DNS name in lower case, without
                        a dot at the end.
                      maxLength: 128
                      type: string
                      x-kubernetes-validations:
                      - message: write a domain such as example.com, in lower case
                          and without a dot at the end
                        rule: self.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$')
                    maxItems: 6
                    type: array
                    x-kubernetes-list-type: atomic
                  server:
                    default: Picot
                    description: >-
                      server selects who answers DHCPv4 and DHCPv6. With Picot, the default, each node
                      gives its endpoints their own addresses. With Network, picot forwards the
                      requests to the external port and to the endpoints that have the role DHCPServer. A guest
                      then needs port security MAC to use a leased address that its endpoint does not list.
                    enum:
                    - Picot
                    - Network
                    type: string
                type: object
                x-kubernetes-preserve-unknown-fields: true
              external:
                description: >-
                  external connects the network to a physical link, on each selected node.
                  With spec.prefixes, it needs spec.allocation.ranges, or all prefixes in
                  spec.allocation.exclude, or the value Network in spec.dhcp.server.
                properties:
                  device:
                    description: >-
                      device is the name of a card, bond or bridge on the selected nodes. Without a
                      VLAN, a device that the node itself uses needs sharedWithNode.
                      With sharedWithNode, it defaults to the device that has the node's address.
                    maxLength: 15
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of a device, without spaces, / and :'
                      rule: self.matches('^[^/:[:space:]]+$') && self != '.' && self
                        != '..'
                  nodeSelector:
                    description: >-
                      nodeSelector selects the nodes whose device is connected to the link. If it is
                      unset, all nodes are selected.
                    properties:
                      matchExpressions:
                        description: matchExpressions are requirements that the labels
                          of the object must all meet.
                        items:
                          description: LabelSelectorRequirement compares one label
                            of an object with a list of values.
                          properties:
                            key:
                              description: key is the key of the label.
                              maxLength: 317
                              pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                              type: string
                            operator:
                              description: operator is In, NotIn, Exists or DoesNotExist.
                              type: string
                            values:
                              description: values are required for In and NotIn, and
                                forbidden for the other operators.
                              items:
                                description: SelectorValue is the value of a label.
                                maxLength: 63
                                pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - key
                          - operator
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      matchLabels:
                        additionalProperties:
                          nullable: true
                          description: SelectorValue is the value of a label.
                          maxLength: 63
                          pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          type: string
                        description: matchLabels are labels that the object must have.
                        maxProperties: 64
                        type: object
                        x-kubernetes-validations:
                        - message: each key must be the key of a label, such as app
                            or example.com/app
                          rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                        - message: 'a label has no value: write one, or an empty string'
                          rule: self.all(k, dyn(self[k]) != null)
                    type: object
                    x-kubernetes-map-type: atomic
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - message: want the operator In or NotIn with values, or Exists
                        or DoesNotExist without
                      rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                        has(e.values) && e.values.size() > 0 ? e.operator == ''In''
                        || e.operator == ''NotIn'' : e.operator == ''Exists'' || e.operator
                        == ''DoesNotExist'')'
                  sharedWithNode:
                    description: >-
                      sharedWithNode lets the port be a card, bond or bridge that the nodes use themselves,
                      without a VLAN. Members then reach the nodes as any host on the link does. It defaults
                      to false.
                    type: boolean
                  vlan:
                    description: >-
                      vlan is the VLAN ID of the link, from 1 to 4094. picot creates the VLAN device itself.
                      If it is unset, picot uses the whole device and adds no tag.
                    format: int32
                    maximum: 4094
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - fieldPath: .device
                  message: name a device, or set sharedWithNode
                  rule: has(self.device) || self.?sharedWithNode.orValue(false)
              gateway:
                description: >-
                  gateway is a router that picot provides on every node. It forwards between the network's
                  prefixes, and to the next hops of spec.routes. If it is unset, the network has no
                  gateway. A network with an external port cannot have one.
                properties:
                  addresses:
                    description: >-
                      addresses are the gateway's IP addresses. Each must be inside a prefix of the
                      network, or IPv6 link-local.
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
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                  mac:
                    default: 02:70:69:63:6f:74
                    description: mac is the gateway's Ethernet address, by default
                      02:70:69:63:6f:74.
                    maxLength: 17
                    pattern: ^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$
                    type: string
                    x-kubernetes-validations:
                    - message: the zero address is not a workload address
                      rule: self != '00:00:00:00:00:00'
                required:
                - addresses
                type: object
                x-kubernetes-preserve-unknown-fields: true
              grants:
                description: >-
                  grants give roles, port security, rate limits and the right to choose a MAC or address to
                  some of the members. A pod has the roles of all grants that select it. For each other
                  setting, the first of them that has the setting decides. A change applies to running pods
                  at once, but takes no MAC or address away.
                items:
                  description: Grant gives rights and limits to the pods and virtual
                    machines of some namespaces.
                  properties:
                    bandwidth:
                      description: bandwidth replaces spec.bandwidth for each of the
                        pods, in each direction that it names.
                      properties:
                        egress:
                          description: >-
                            egress limits what the workload sends, in bits per second from 1k to 1P, such as 100M or
                            2.5G. picot drops the frames beyond it.
                          maxLength: 34
                          type: string
                          x-kubernetes-validations:
                          - message: write bits per second from 1k to 1P, such as
                              100M or 2.5G
                            rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                              && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                        ingress:
                          description: >-
                            ingress limits what the workload receives, in bits per second from 1k to 1P, such as
                            100M or 2.5G. picot drops the frames beyond it.
                          maxLength: 34
                          type: string
                          x-kubernetes-validations:
                          - message: write bits per second from 1k to 1P, such as
                              100M or 2.5G
                            rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                              && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    chooseAddress:
                      description: >-
                        chooseAddress selects which free IP addresses a new pod may ask for. With Pool it may
                        ask for those that picot could allocate. Any adds those that spec.allocation leaves out.
                        With None, picot alone chooses. If no grant of a pod sets it, Pool applies. With an external
                        port, Any needs port security MAC or None, and is then the default. On a plain switch
                        the pool is empty, and Any is the default with port security MAC or None.
                      enum:
                      - None
                      - Pool
                      - Any
                      type: string
                    chooseMAC:
                      description: >-
                        chooseMAC lets a new pod ask for a free MAC. If no grant of a pod sets it, the pod may,
                        unless it has port security MACAndIP in a network with an external port.
                      type: boolean
                    namespaces:
                      description: >-
                        namespaces are the names of the namespaces that get the grant; "*" means all. They must
                        also match spec.namespaceSelector.
                      items:
                        maxLength: 63
                        pattern: ^([*]|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                        type: string
                      maxItems: 256
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                    podLabels:
                      additionalProperties:
                        nullable: true
                        description: SelectorValue is the value of a label.
                        maxLength: 63
                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                        type: string
                      description: >-
                        podLabels narrows the grant to the pods that had all these labels when they started.
                        It is no boundary: a user who may create pods in the namespace can set or omit them.
                      maxProperties: 64
                      type: object
                      x-kubernetes-validations:
                      - message: each key must be the key of a label, such as app
                          or example.com/app
                        rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                      - message: 'a label has no value: write one, or an empty string'
                        rule: self.all(k, dyn(self[k]) != null)
                    portSecurity:
                      description: 'portSecurity replaces spec.portSecurity for the
                        pods: MACAndIP, MAC or None.'
                      enum:
                      - None
                      - MAC
                      - MACAndIP
                      type: string
                    roles:
                      description: >-
                        roles are the services that the pods may offer. A Router may be a next hop in
                        spec.routes, run picot router, and send Router Advertisements and Redirects. It carries
                        the traffic of others, so spec.bandwidth does not apply to it. A DHCPServer may send to
                        DHCP clients. Both can divert the traffic of all members.
                      items:
                        description: Role is a service that a workload may offer in
                          its network.
                        enum:
                        - Router
                        - DHCPServer
                        type: string
                      maxItems: 2
                      type: array
                      x-kubernetes-list-type: set
                  required:
                  - namespaces
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - fieldPath: .namespaces
                    message: 'anyone can label a pod, so every namespace would get
                      this grant: name the namespaces'
                    rule: '!has(self.podLabels) || self.podLabels.size() == 0 || !(''*''
                      in self.namespaces)'
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              id:
                description: >-
                  id identifies the network on the wire, from 1 to 16777215. It is immutable. If it is
                  unset, picot allocates an ID and shows it in status.id. If two networks have the same
                  ID, only the network that had it first is in effect.
                format: int32
                maximum: 16777215
                minimum: 1
                type: integer
              isolation:
                description: >-
                  isolation restricts which hosts may send to which. No tenant's policy can override it.
                  It keeps no state, and applies to all frames. If it is unset, all hosts may send to each
                  other.
                properties:
                  allow:
                    description: >-
                      allow lists the only traffic that passes; [] allows nothing. A rule covers one direction,
                      so replies need their own. Set either allow or deny.
                    items:
                      description: IsolationRule matches the frames from any peer
                        in From to any peer in To.
                      properties:
                        from:
                          description: from lists the senders.
                          items:
                            description: >-
                              IsolationPeer selects the members that meet all of its fields, or the outside hosts. It needs
                              namespaceSelector, sameNamespace or outside.
                            properties:
                              namespaceSelector:
                                description: >-
                                  namespaceSelector selects the members in these namespaces; {} selects all members. Select
                                  by kubernetes.io/metadata.name if tenants may edit their Namespace.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              outside:
                                description: outside selects the hosts behind the
                                  external port. It defaults to false.
                                type: boolean
                              podSelector:
                                description: >-
                                  podSelector narrows namespaceSelector or sameNamespace by the members' labels. Anyone who
                                  may create pods in a namespace chooses these labels.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              sameNamespace:
                                description: >-
                                  sameNamespace selects the members in the namespace of the frame's other end. It defaults
                                  to false.
                                type: boolean
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - message: a peer needs namespaceSelector or sameNamespace,
                                with or without podSelector, or only outside
                              rule: (has(self.outside) && self.outside) != (has(self.namespaceSelector)
                                || (has(self.sameNamespace) && self.sameNamespace))
                                && !(has(self.outside) && self.outside && has(self.podSelector))
                          maxItems: 16
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                        to:
                          description: to lists the receivers.
                          items:
                            description: >-
                              IsolationPeer selects the members that meet all of its fields, or the outside hosts. It needs
                              namespaceSelector, sameNamespace or outside.
                            properties:
                              namespaceSelector:
                                description: >-
                                  namespaceSelector selects the members in these namespaces; {} selects all members. Select
                                  by kubernetes.io/metadata.name if tenants may edit their Namespace.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              outside:
                                description: outside selects the hosts behind the
                                  external port. It defaults to false.
                                type: boolean
                              podSelector:
                                description: >-
                                  podSelector narrows namespaceSelector or sameNamespace by the members' labels. Anyone who
                                  may create pods in a namespace chooses these labels.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              sameNamespace:
                                description: >-
                                  sameNamespace selects the members in the namespace of the frame's other end. It defaults
                                  to false.
                                type: boolean
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - message: a peer needs namespaceSelector or sameNamespace,
                                with or without podSelector, or only outside
                              rule: (has(self.outside) && self.outside) != (has(self.namespaceSelector)
                                || (has(self.sameNamespace) && self.sameNamespace))
                                && !(has(self.outside) && self.outside && has(self.podSelector))
                          maxItems: 16
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - from
                      - to
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                  deny:
                    description: >-
                      deny lists the only traffic that does not pass; [] denies nothing. A rule covers one
                      direction. Set either allow or deny.
                    items:
                      description: IsolationRule matches the frames from any peer
                        in From to any peer in To.
                      properties:
                        from:
                          description: from lists the senders.
                          items:
                            description: >-
                              IsolationPeer selects the members that meet all of its fields, or the outside hosts. It needs
                              namespaceSelector, sameNamespace or outside.
                            properties:
                              namespaceSelector:
                                description: >-
                                  namespaceSelector selects the members in these namespaces; {} selects all members. Select
                                  by kubernetes.io/metadata.name if tenants may edit their Namespace.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              outside:
                                description: outside selects the hosts behind the
                                  external port. It defaults to false.
                                type: boolean
                              podSelector:
                                description: >-
                                  podSelector narrows namespaceSelector or sameNamespace by the members' labels. Anyone who
                                  may create pods in a namespace chooses these labels.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              sameNamespace:
                                description: >-
                                  sameNamespace selects the members in the namespace of the frame's other end. It defaults
                                  to false.
                                type: boolean
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - message: a peer needs namespaceSelector or sameNamespace,
                                with or without podSelector, or only outside
                              rule: (has(self.outside) && self.outside) != (has(self.namespaceSelector)
                                || (has(self.sameNamespace) && self.sameNamespace))
                                && !(has(self.outside) && self.outside && has(self.podSelector))
                          maxItems: 16
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                        to:
                          description: to lists the receivers.
                          items:
                            description: >-
                              IsolationPeer selects the members that meet all of its fields, or the outside hosts. It needs
                              namespaceSelector, sameNamespace or outside.
                            properties:
                              namespaceSelector:
                                description: >-
                                  namespaceSelector selects the members in these namespaces; {} selects all members. Select
                                  by kubernetes.io/metadata.name if tenants may edit their Namespace.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              outside:
                                description: outside selects the hosts behind the
                                  external port. It defaults to false.
                                type: boolean
                              podSelector:
                                description: >-
                                  podSelector narrows namespaceSelector or sameNamespace by the members' labels. Anyone who
                                  may create pods in a namespace chooses these labels.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions are requirements
                                      that the labels of the object must all meet.
                                    items:
                                      description: LabelSelectorRequirement compares
                                        one label of an object with a list of values.
                                      properties:
                                        key:
                                          description: key is the key of the label.
                                          maxLength: 317
                                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                                          type: string
                                        operator:
                                          description: operator is In, NotIn, Exists
                                            or DoesNotExist.
                                          type: string
                                        values:
                                          description: values are required for In
                                            and NotIn, and forbidden for the other
                                            operators.
                                          items:
                                            description: SelectorValue is the value
                                              of a label.
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                            type: string
                                          type: array
                                          x-kubernetes-list-type: atomic
                                      required:
                                      - key
                                      - operator
                                      type: object
                                      x-kubernetes-preserve-unknown-fields: true
                                    maxItems: 64
                                    type: array
                                    x-kubernetes-list-type: atomic
                                  matchLabels:
                                    additionalProperties:
                                      nullable: true
                                      description: SelectorValue is the value of a
                                        label.
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels are labels that the object
                                      must have.
                                    maxProperties: 64
                                    type: object
                                    x-kubernetes-validations:
                                    - message: each key must be the key of a label,
                                        such as app or example.com/app
                                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                                    - message: 'a label has no value: write one, or
                                        an empty string'
                                      rule: self.all(k, dyn(self[k]) != null)
                                type: object
                                x-kubernetes-map-type: atomic
                                x-kubernetes-preserve-unknown-fields: true
                                x-kubernetes-validations:
                                - message: want the operator In or NotIn with values,
                                    or Exists or DoesNotExist without
                                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                                    has(e.values) && e.values.size() > 0 ? e.operator
                                    == ''In'' || e.operator == ''NotIn'' : e.operator
                                    == ''Exists'' || e.operator == ''DoesNotExist'')'
                              sameNamespace:
                                description: >-
                                  sameNamespace selects the members in the namespace of the frame's other end. It defaults
                                  to false.
                                type: boolean
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - message: a peer needs namespaceSelector or sameNamespace,
                                with or without podSelector, or only outside
                              rule: (has(self.outside) && self.outside) != (has(self.namespaceSelector)
                                || (has(self.sameNamespace) && self.sameNamespace))
                                && !(has(self.outside) && self.outside && has(self.podSelector))
                          maxItems: 16
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - from
                      - to
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: 'write either allow or deny; allow: [] allows nothing'
                  rule: has(self.allow) != has(self.deny)
              learning:
                description: >-
                  learning controls how picot learns MACs and addresses from traffic, as far as port
                  security allows. If it is unset, learning is enabled.
                properties:
                  enabled:
                    default: true
                    description: >-
                      enabled turns learning on, and defaults to true. If it is false, the network has only
                      static bindings.
                    type: boolean
                  limits:
                    description: limits restricts how much picot learns from one endpoint.
                    properties:
                      addressesPerMAC:
                        default: 64
                        description: addressesPerMAC is the maximum number of learned
                          IP addresses per MAC. It defaults to 64.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      macs:
                        default: 256
                        description: macs is the maximum number of learned MACs per
                          endpoint. It defaults to 256.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      observationsPerSecond:
                        default: 1000
                        description: >-
                          observationsPerSecond is the maximum number of frames per second per endpoint from which
                          picot learns. It defaults to 1000.
                        format: int32
                        maximum: 1000000
                        minimum: 1
                        type: integer
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
              mtu:
                default: 1500
                description: >-
                  mtu is the size in bytes of the largest IP packet that a workload may send: at least 68,
                  or 1280 with an IPv6 prefix. It defaults to 1500. With the transport Native, the underlay
                  must carry 54 bytes more. A change applies only to new pods.
                format: int32
                maximum: 32000
                minimum: 68
                type: integer
              multicast:
                default: None
                description: >-
                  multicast selects which frames to several hosts picot carries, also across an external
                  port. With None, the default, it carries none. Groups carries each IPv4 and IPv6 group to
                  the members that joined it by IGMP or MLD, link control groups such as 224.0.0.18 to all
                  members, and frames without IP between ports with port security None. GroupsAndBroadcasts
                  adds IPv4 broadcasts, at a limited rate. ARP, NDP and DHCP have their own rules.
                enum:
                - None
                - Groups
                - GroupsAndBroadcasts
                type: string
              namespaceSelector:
                description: >-
                  namespaceSelector selects the namespaces whose pods and NetworkEndpoints may join the
                  network; {} selects all. Select by kubernetes.io/metadata.name if tenants may edit their
                  Namespace. Endpoints that have joined stay connected when the selector changes.
                properties:
                  matchExpressions:
                    description: matchExpressions are requirements that the labels
                      of the object must all meet.
                    items:
                      description: LabelSelectorRequirement compares one label of
                        an object with a list of values.
                      properties:
                        key:
                          description: key is the key of the label.
                          maxLength: 317
                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                          type: string
                        operator:
                          description: operator is In, NotIn, Exists or DoesNotExist.
                          type: string
                        values:
                          description: values are required for In and NotIn, and forbidden
                            for the other operators.
                          items:
                            description: SelectorValue is the value of a label.
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      nullable: true
                      description: SelectorValue is the value of a label.
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    description: matchLabels are labels that the object must have.
                    maxProperties: 64
                    type: object
                    x-kubernetes-validations:
                    - message: each key must be the key of a label, such as app or
                        example.com/app
                      rule: self.all(k, !format.qualifiedName().validate(k).hasValue())
                    - message: 'a label has no value: write one, or an empty string'
                      rule: self.all(k, dyn(self[k]) != null)
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: want the operator In or NotIn with values, or Exists or
                    DoesNotExist without
                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                    has(e.values) && e.values.size() > 0 ? e.operator == ''In'' ||
                    e.operator == ''NotIn'' : e.operator == ''Exists'' || e.operator
                    == ''DoesNotExist'')'
              nat:
                description: >-
                  nat gives the members internet access through routers that picot runs. It adds a default
                  route for each address family that it lists, and each such family needs a gateway address.
                  The routers run only if picot is installed with nat.enabled.
                properties:
                  addresses:
                    description: >-
                      addresses are free addresses inside spec.prefixes, for the routers. List three of each
                      family: for the active router, the standby, and the replacement of one whose node has failed.
                      If a family has only one address, there is no standby. A change restarts the routers.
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
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                required:
                - addresses
                type: object
                x-kubernetes-preserve-unknown-fields: true
              portDriver:
                default: Auto
                description: >-
                  portDriver tunes the members' ports. With Auto, the default, picot uses AF_XDP where it
                  can, which is faster for small packets and for requests. AFPacket is faster for bulk
                  transfers. A change applies to running pods, and interrupts their traffic briefly.
                enum:
                - Auto
                - AFPacket
                type: string
              portSecurity:
                default: MACAndIP
                description: >-
                  portSecurity restricts the source addresses of the members, unless spec.grants sets
                  another level. MACAndIP, the default, allows only the endpoint's MAC and IP addresses. MAC
                  allows any IP address, and None allows any MAC too. An endpoint without spec.mac needs None.
                enum:
                - None
                - MAC
                - MACAndIP
                type: string
              prefixes:
                description: >-
                  prefixes are the network's IPv4 and IPv6 subnets, such as 10.0.0.0/24 or fd00::/64.
                  picot allocates addresses from them, and answers ARP and NDP only for addresses inside
                  them. Each network, even without IPv6, includes fe80::/10. Without prefixes, picot
                  allocates no addresses, and the network is a plain switch: members with the port security
                  MAC or None can use any subnet.
                items:
                  description: Prefix is an IPv4 or IPv6 prefix in CIDR form whose
                    host bits are zero.
                  maxLength: 43
                  type: string
                  x-kubernetes-validations:
                  - message: want a prefix such as 10.0.0.0/24 or fd00::/64, host
                      bits zero
                    rule: isCIDR(self) && cidr(self) == cidr(self).masked()
                  - message: want a prefix of unicast addresses, not loopback or multicast
                    rule: '!isCIDR(self) || !(cidr(self).ip().isLoopback() || cidr(''224.0.0.0/4'').containsIP(cidr(self).ip())
                      || cidr(''ff00::/8'').containsIP(cidr(self).ip()))'
                maxItems: 32
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: list each prefix once
                  rule: self.all(p, !isCIDR(p) || self.exists_one(q, isCIDR(q) &&
                    cidr(p) == cidr(q)))
              routes:
                description: >-
                  routes tell the gateway where to send packets for destinations outside the
                  network's prefixes. The route with the longest matching prefix applies. Each
                  route needs a gateway address of its family. With an external port there is no gateway:
                  each route has one next hop, and the members send to it directly.
                items:
                  description: NetworkRoute is a route of a network's gateway.
                  properties:
                    spread:
                      description: >-
                        spread shares the flows among all next hops that are alive. Set it only for next hops that
                        keep no state: behind NAT or a stateful firewall, a flow breaks when it moves. The default
                        is false.
                      type: boolean
                    to:
                      description: >-
                        to is the destination, such as 192.168.0.0/16. 0.0.0.0/0 and ::/0 are the default
                        routes.
                      maxLength: 43
                      type: string
                      x-kubernetes-validations:
                      - message: want a prefix such as 10.0.0.0/24 or fd00::/64, host
                          bits zero
                        rule: isCIDR(self) && cidr(self) == cidr(self).masked()
                      - message: want a prefix of unicast addresses, not loopback
                          or multicast
                        rule: '!isCIDR(self) || !(cidr(self).ip().isLoopback() ||
                          cidr(''224.0.0.0/4'').containsIP(cidr(self).ip()) || cidr(''ff00::/8'').containsIP(cidr(self).ip()))'
                    via:
                      description: >-
                        via lists the next hops: addresses of hosts in the network. One of them gets all packets
                        until it fails, and the others stand by. Their order does not matter.
                      items:
                        description: >-
                          IPAddress is an IPv4 or IPv6 address without a zone. An IPv4 address is
                          written as IPv4, not IPv4-mapped.
                        maxLength: 39
                        type: string
                        x-kubernetes-validations:
                        - message: want an IPv4 or IPv6 address, without zone, not
                            IPv4-mapped
                          rule: isIP(self)
                        - message: 'want the address of one host: not unspecified,
                            loopback, multicast or broadcast'
                          rule: '!isIP(self) || ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast()'
                      maxItems: 16
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: set
                  required:
                  - to
                  - via
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - fieldPath: .via
                    message: give next hops of the same address family as the destination
                    rule: self.via.all(a, a.contains(':') == self.to.contains(':'))
                maxItems: 10000
                type: array
                x-kubernetes-list-type: atomic
            required:
            - namespaceSelector
            type: object
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - message: a network with IPv6 prefixes needs an mtu of at least 1280
                (RFC 8200 section 5)
              rule: '!has(self.mtu) || self.mtu >= 1280 || !has(self.prefixes) ||
                !self.prefixes.exists(p, p.contains('':''))'
            - message: each range of allocation must be inside one of the network's
                prefixes
              rule: '!has(self.allocation) || !has(self.allocation.ranges) || self.allocation.ranges.all(r,
                !isCIDR(r) || has(self.prefixes) && self.prefixes.exists(p, !isCIDR(p)
                || cidr(p).containsIP(cidr(r).ip()) && cidr(p).prefixLength() <= cidr(r).prefixLength()))'
            - fieldPath: .gateway.addresses
              message: each address must be inside one of the network's prefixes,
                or IPv6 link-local in a network with an IPv6 prefix
              rule: '!has(self.gateway) || self.gateway.addresses.all(a, !isIP(a)
                || has(self.prefixes) && self.prefixes.exists(p, !isCIDR(p) || cidr(p).containsIP(a)
                || p.contains('':'') && cidr(''fe80::/10'').containsIP(a)))'
            - fieldPath: .allocation.ranges
              message: 'a network with an external port shares its prefixes with physical
                hosts: list the addresses that only picot uses, or list all prefixes
                in allocation.exclude, or set dhcp.server to Network, or remove the
                prefixes'
              rule: '!has(self.external) || !has(self.prefixes) || self.prefixes.all(p,
                has(self.allocation) && has(self.allocation.exclude) && p in self.allocation.exclude)
                || self.?allocation.?ranges.orValue([]).size() > 0 || self.?dhcp.?server.orValue(''Picot'')
                == ''Network'''
            - fieldPath: .gateway
              message: 'picot is no router in a network with an external port: remove
                the gateway, and name the LAN''s router in routes[].via'
              rule: '!has(self.external) || !has(self.gateway)'
            - fieldPath: .nat
              message: 'picot runs no routers in a network with an external port:
                remove nat, and name the LAN''s router in routes[].via'
              rule: '!has(self.external) || !has(self.nat)'
          status:
            description: status is the state of the network. The controller writes
              it.
            properties:
              conditions:
                description: >-
                  conditions describe the network's state. Ready is true if the spec is valid and the
                  network has an ID of its own. InUse is true while it has endpoints or reservations, which
                  delay its deletion. PoolFull is true if an address family has no free address. The warning
                  Overlap exists only while a prefix overlaps the addresses of nodes, pods or Services.
                  With spec.nat, NATReady is true while a router is ready.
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
              external:
                description: >-
                  external names the device and the VLAN of the external port, which this
                  network owns. No other network can take them.
                properties:
                  device:
                    description: >-
                      device is the name of a card, bond or bridge on the selected nodes. Without a
                      VLAN, a device that the node itself uses needs sharedWithNode.
                      With sharedWithNode, it defaults to the device that has the node's address.
                    maxLength: 15
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of a device, without spaces, / and :'
                      rule: self.matches('^[^/:[:space:]]+$') && self != '.' && self
                        != '..'
                  vlan:
                    description: >-
                      vlan is the VLAN ID of the link, from 1 to 4094. picot creates the VLAN device itself.
                      If it is unset, picot uses the whole device and adds no tag.
                    format: int32
                    maximum: 4094
                    minimum: 1
                    type: integer
                type: object
              id:
                description: >-
                  id is the network's ID: spec.id, or the one that picot allocated. It never
                  changes, and no other network can take it.
                format: int32
                maximum: 16777215
                minimum: 1
                type: integer
              pools:
                description: >-
                  pools count the addresses of each family that the network allocates, IPv4
                  first. They are updated at most every ten seconds.
                items:
                  description: PoolStatus is the usage of the addresses of one family.
                  properties:
                    allocated:
                      description: allocated is the number of addresses that endpoints
                        have or that are reserved for them.
                      format: int64
                      type: integer
                    family:
                      description: family is IPv4 or IPv6.
                      enum:
                      - IPv4
                      - IPv6
                      type: string
                    free:
                      description: >-
                        free is the number of addresses that can still be allocated to endpoints; it
                        includes learned addresses. At most 2^32 addresses of each range are counted.
                      format: int64
                      type: integer
                  required:
                  - allocated
                  - family
                  - free
                  type: object
                maxItems: 2
                type: array
                x-kubernetes-list-type: atomic
              prefixesInUse:
                description: >-
                  prefixesInUse are the prefixes in which an endpoint has an address. They are protected
                  against removal.
                items:
                  maxLength: 43
                  type: string
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        type: object
        x-kubernetes-preserve-unknown-fields: true
        x-kubernetes-validations:
        - message: 'a network''s name is a DNS label: at most 63 of a-z, 0-9 and -'
          rule: self.metadata.name.size() <= 63 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.id
          message: 'id is immutable: make a new network'
          rule: 'has(self.status) && has(self.status.id) ? !has(self.spec.id) || self.spec.id
            == self.status.id : has(self.spec.id) == has(oldSelf.spec.id) && (!has(self.spec.id)
            || self.spec.id == oldSelf.spec.id)'
        - fieldPath: .status.id
          message: 'id is immutable: make a new network'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.id) || has(self.status)
            && has(self.status.id) && self.status.id == oldSelf.status.id'
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: picot/templates/crd/picot.dev_srv6nodes.yaml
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
---
# Source: picot/templates/rbac/fields.yaml
# picot-fields refuses an unknown field for every client. The API server would drop it, and a selector without its
# misspelt field matches everything. The chart derives the checks from the CRDs.
#
# The CRDs preserve unknown fields for this policy, so even kubectl relies on it, and an uninstall keeps it with them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-fields
  annotations:
    helm.sh/resource-policy: keep
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks, networkendpoints, srv6nodes]
      operations: [CREATE, UPDATE]
  matchConditions:
  # During a rollback picot's programs are newer than this policy, and may know more fields.
  - name: not-picot
    expression: >-
      !(request.userInfo.username in
      ['system:serviceaccount:picot-system:picot-agent', 'system:serviceaccount:picot-system:picot-controller'])
  - name: changed
    expression: >-
      oldObject == null || object.metadata.generation != oldObject.metadata.generation ||
      object.metadata.?annotations != oldObject.metadata.?annotations
  variables:
  - name: objectRoot
    expression: "object == null ? {} : dyn(object)"
  - name: oldObjectRoot
    expression: "oldObject == null ? {} : dyn(oldObject)"
  validations:
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.all(e, e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || object.kind == 'Network' && e in variables.oldObjectRoot)
    message: "an entry is not a field of Network: write one of apiVersion, kind, metadata, spec, status"
    messageExpression: >-
      'an entry is not a field of Network: write one of apiVersion, kind, metadata, spec, status'.replace('an entry',
      strings.quote((size(variables.objectRoot) > 1000 ? [] : variables.objectRoot.filter(e, !(e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || object.kind == 'Network' && e in variables.oldObjectRoot)))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.orValue({}).all(e, e in ['allocation', 'attachmentDefinitions', 'bandwidth', 'dhcp', 'external', 'gateway', 'grants', 'id', 'isolation', 'learning', 'mtu', 'multicast', 'namespaceSelector', 'nat', 'portDriver', 'portSecurity', 'prefixes', 'routes'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.orValue({}))
    message: "an entry is not a field of Network.spec: write one of allocation, attachmentDefinitions, bandwidth, dhcp, external, gateway, grants, id, isolation, learning, mtu, multicast, namespaceSelector, nat, portDriver, portSecurity, prefixes, routes"
    messageExpression: >-
      'an entry is not a field of Network.spec: write one of allocation, attachmentDefinitions, bandwidth, dhcp, external, gateway, grants, id, isolation, learning, mtu, multicast, namespaceSelector, nat, portDriver, portSecurity, prefixes, routes'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.orValue({}).filter(e, !(e in ['allocation', 'attachmentDefinitions', 'bandwidth', 'dhcp', 'external', 'gateway', 'grants', 'id', 'isolation', 'learning', 'mtu', 'multicast', 'namespaceSelector', 'nat', 'portDriver', 'portSecurity', 'prefixes', 'routes'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?allocation.orValue({}).all(e, e in ['exclude', 'ranges'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?allocation.orValue({}))
    message: "an entry is not a field of Network.spec.allocation: write one of exclude, ranges"
    messageExpression: >-
      'an entry is not a field of Network.spec.allocation: write one of exclude, ranges'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?allocation.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?allocation.orValue({}).filter(e, !(e in ['exclude', 'ranges'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?allocation.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?bandwidth.orValue({}).all(e, e in ['egress', 'ingress'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?bandwidth.orValue({}))
    message: "an entry is not a field of Network.spec.bandwidth: write one of egress, ingress"
    messageExpression: >-
      'an entry is not a field of Network.spec.bandwidth: write one of egress, ingress'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?bandwidth.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?bandwidth.orValue({}).filter(e, !(e in ['egress', 'ingress'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?bandwidth.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?dhcp.orValue({}).all(e, e in ['dnsServers', 'leaseSeconds', 'routerAdvertisements', 'searchDomains', 'server'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?dhcp.orValue({}))
    message: "an entry is not a field of Network.spec.dhcp: write one of dnsServers, leaseSeconds, routerAdvertisements, searchDomains, server"
    messageExpression: >-
      'an entry is not a field of Network.spec.dhcp: write one of dnsServers, leaseSeconds, routerAdvertisements, searchDomains, server'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?dhcp.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?dhcp.orValue({}).filter(e, !(e in ['dnsServers', 'leaseSeconds', 'routerAdvertisements', 'searchDomains', 'server'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?dhcp.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?external.orValue({}).all(e, e in ['device', 'nodeSelector', 'sharedWithNode', 'vlan'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?external.orValue({}))
    message: "an entry is not a field of Network.spec.external: write one of device, nodeSelector, sharedWithNode, vlan"
    messageExpression: >-
      'an entry is not a field of Network.spec.external: write one of device, nodeSelector, sharedWithNode, vlan'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?external.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?external.orValue({}).filter(e, !(e in ['device', 'nodeSelector', 'sharedWithNode', 'vlan'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?external.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?external.?nodeSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?external.?nodeSelector.orValue({}))
    message: "an entry is not a field of Network.spec.external.nodeSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.external.nodeSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?external.?nodeSelector.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?external.?nodeSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?external.?nodeSelector.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?external.?nodeSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?external.?nodeSelector.?matchExpressions.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of Network.spec.external.nodeSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.external.nodeSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?external.?nodeSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?external.?nodeSelector.?matchExpressions.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?gateway.orValue({}).all(e, e in ['addresses', 'mac'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?gateway.orValue({}))
    message: "an entry is not a field of Network.spec.gateway: write one of addresses, mac"
    messageExpression: >-
      'an entry is not a field of Network.spec.gateway: write one of addresses, mac'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?gateway.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?gateway.orValue({}).filter(e, !(e in ['addresses', 'mac'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?gateway.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?grants.orValue([]).all(x, x.all(e, e in ['bandwidth', 'chooseAddress', 'chooseMAC', 'namespaces', 'podLabels', 'portSecurity', 'roles'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?grants.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of Network.spec.grants[]: write one of bandwidth, chooseAddress, chooseMAC, namespaces, podLabels, portSecurity, roles"
    messageExpression: >-
      'an entry is not a field of Network.spec.grants[]: write one of bandwidth, chooseAddress, chooseMAC, namespaces, podLabels, portSecurity, roles'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?grants.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['bandwidth', 'chooseAddress', 'chooseMAC', 'namespaces', 'podLabels', 'portSecurity', 'roles'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?grants.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?grants.orValue([]).all(x, x.?bandwidth.orValue({}).all(e, e in ['egress', 'ingress'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?grants.orValue([]).exists(x, e in x.?bandwidth.orValue({}))))
    message: "an entry is not a field of Network.spec.grants[].bandwidth: write one of egress, ingress"
    messageExpression: >-
      'an entry is not a field of Network.spec.grants[].bandwidth: write one of egress, ingress'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?grants.orValue([]).map(x, size(x.?bandwidth.orValue({})) > 1000 ? [] : x.?bandwidth.orValue({}).filter(e, !(e in ['egress', 'ingress'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?grants.orValue([]).exists(x, e in x.?bandwidth.orValue({}))))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.orValue({}).all(e, e in ['allow', 'deny'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?isolation.orValue({}))
    message: "an entry is not a field of Network.spec.isolation: write one of allow, deny"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation: write one of allow, deny'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?isolation.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?isolation.orValue({}).filter(e, !(e in ['allow', 'deny'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?isolation.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.all(e, e in ['from', 'to'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of Network.spec.isolation.allow[]: write one of from, to"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[]: write one of from, to'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['from', 'to'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?from.orValue([]).all(x, x.all(e, e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x)))))
    message: "an entry is not a field of Network.spec.isolation.allow[].from[]: write one of namespaceSelector, outside, podSelector, sameNamespace"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].from[]: write one of namespaceSelector, outside, podSelector, sameNamespace'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?from.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?from.orValue([]).all(x, x.?namespaceSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?namespaceSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].from[].namespaceSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].from[].namespaceSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?from.orValue([]).map(x, size(x.?namespaceSelector.orValue({})) > 1000 ? [] : x.?namespaceSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?namespaceSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?from.orValue([]).all(x, x.?namespaceSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].from[].namespaceSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].from[].namespaceSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?from.orValue([]).map(x, x.?namespaceSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?from.orValue([]).all(x, x.?podSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?podSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].from[].podSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].from[].podSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?from.orValue([]).map(x, size(x.?podSelector.orValue({})) > 1000 ? [] : x.?podSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?podSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?from.orValue([]).all(x, x.?podSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].from[].podSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].from[].podSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?from.orValue([]).map(x, x.?podSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?to.orValue([]).all(x, x.all(e, e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x)))))
    message: "an entry is not a field of Network.spec.isolation.allow[].to[]: write one of namespaceSelector, outside, podSelector, sameNamespace"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].to[]: write one of namespaceSelector, outside, podSelector, sameNamespace'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?to.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?to.orValue([]).all(x, x.?namespaceSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?namespaceSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].to[].namespaceSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].to[].namespaceSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?to.orValue([]).map(x, size(x.?namespaceSelector.orValue({})) > 1000 ? [] : x.?namespaceSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?namespaceSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?to.orValue([]).all(x, x.?namespaceSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].to[].namespaceSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].to[].namespaceSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?to.orValue([]).map(x, x.?namespaceSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?to.orValue([]).all(x, x.?podSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?podSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].to[].podSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].to[].podSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?to.orValue([]).map(x, size(x.?podSelector.orValue({})) > 1000 ? [] : x.?podSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?podSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?allow.orValue([]).all(x, x.?to.orValue([]).all(x, x.?podSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.allow[].to[].podSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.allow[].to[].podSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?allow.orValue([]).map(x, x.?to.orValue([]).map(x, x.?podSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?allow.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.all(e, e in ['from', 'to'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of Network.spec.isolation.deny[]: write one of from, to"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[]: write one of from, to'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['from', 'to'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?from.orValue([]).all(x, x.all(e, e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x)))))
    message: "an entry is not a field of Network.spec.isolation.deny[].from[]: write one of namespaceSelector, outside, podSelector, sameNamespace"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].from[]: write one of namespaceSelector, outside, podSelector, sameNamespace'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?from.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?from.orValue([]).all(x, x.?namespaceSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?namespaceSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].from[].namespaceSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].from[].namespaceSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?from.orValue([]).map(x, size(x.?namespaceSelector.orValue({})) > 1000 ? [] : x.?namespaceSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?namespaceSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?from.orValue([]).all(x, x.?namespaceSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].from[].namespaceSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].from[].namespaceSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?from.orValue([]).map(x, x.?namespaceSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?from.orValue([]).all(x, x.?podSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?podSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].from[].podSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].from[].podSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?from.orValue([]).map(x, size(x.?podSelector.orValue({})) > 1000 ? [] : x.?podSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, e in x.?podSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?from.orValue([]).all(x, x.?podSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].from[].podSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].from[].podSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?from.orValue([]).map(x, x.?podSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?from.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?to.orValue([]).all(x, x.all(e, e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x)))))
    message: "an entry is not a field of Network.spec.isolation.deny[].to[]: write one of namespaceSelector, outside, podSelector, sameNamespace"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].to[]: write one of namespaceSelector, outside, podSelector, sameNamespace'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?to.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['namespaceSelector', 'outside', 'podSelector', 'sameNamespace'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?to.orValue([]).all(x, x.?namespaceSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?namespaceSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].to[].namespaceSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].to[].namespaceSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?to.orValue([]).map(x, size(x.?namespaceSelector.orValue({})) > 1000 ? [] : x.?namespaceSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?namespaceSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?to.orValue([]).all(x, x.?namespaceSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].to[].namespaceSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].to[].namespaceSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?to.orValue([]).map(x, x.?namespaceSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?to.orValue([]).all(x, x.?podSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?podSelector.orValue({}))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].to[].podSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].to[].podSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?to.orValue([]).map(x, size(x.?podSelector.orValue({})) > 1000 ? [] : x.?podSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, e in x.?podSelector.orValue({})))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?isolation.?deny.orValue([]).all(x, x.?to.orValue([]).all(x, x.?podSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of Network.spec.isolation.deny[].to[].podSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.isolation.deny[].to[].podSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?isolation.?deny.orValue([]).map(x, x.?to.orValue([]).map(x, x.?podSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?isolation.?deny.orValue([]).exists(x, x.?to.orValue([]).exists(x, x.?podSelector.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?learning.orValue({}).all(e, e in ['enabled', 'limits'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?learning.orValue({}))
    message: "an entry is not a field of Network.spec.learning: write one of enabled, limits"
    messageExpression: >-
      'an entry is not a field of Network.spec.learning: write one of enabled, limits'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?learning.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?learning.orValue({}).filter(e, !(e in ['enabled', 'limits'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?learning.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?learning.?limits.orValue({}).all(e, e in ['addressesPerMAC', 'macs', 'observationsPerSecond'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?learning.?limits.orValue({}))
    message: "an entry is not a field of Network.spec.learning.limits: write one of addressesPerMAC, macs, observationsPerSecond"
    messageExpression: >-
      'an entry is not a field of Network.spec.learning.limits: write one of addressesPerMAC, macs, observationsPerSecond'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?learning.?limits.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?learning.?limits.orValue({}).filter(e, !(e in ['addressesPerMAC', 'macs', 'observationsPerSecond'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?learning.?limits.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?namespaceSelector.orValue({}).all(e, e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?namespaceSelector.orValue({}))
    message: "an entry is not a field of Network.spec.namespaceSelector: write one of matchExpressions, matchLabels"
    messageExpression: >-
      'an entry is not a field of Network.spec.namespaceSelector: write one of matchExpressions, matchLabels'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?namespaceSelector.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?namespaceSelector.orValue({}).filter(e, !(e in ['matchExpressions', 'matchLabels'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?namespaceSelector.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?namespaceSelector.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of Network.spec.namespaceSelector.matchExpressions[]: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of Network.spec.namespaceSelector.matchExpressions[]: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?namespaceSelector.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || object.kind == 'Network' && variables.oldObjectRoot.?spec.?namespaceSelector.?matchExpressions.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'Network') || variables.objectRoot.?spec.?nat.orValue({}).all(e, e in ['addresses'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?nat.orValue({}))
    message: "an entry is not a field of Network.spec.nat: write one of addresses"
    messageExpression: >-
      'an entry is not a field of Network.spec.nat: write one of addresses'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?nat.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?nat.orValue({}).filter(e, !(e in ['addresses'] || object.kind == 'Network' && e in variables.oldObjectRoot.?spec.?nat.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'Network') || [0,100,200,300,400,500,600,700,800,900,1000,1100,1200,1300,1400,1500,1600,1700,1800,1900,2000,2100,2200,2300,2400,2500,2600,2700,2800,2900,3000,3100,3200,3300,3400,3500,3600,3700,3800,3900,4000,4100,4200,4300,4400,4500,4600,4700,4800,4900,5000,5100,5200,5300,5400,5500,5600,5700,5800,5900,6000,6100,6200,6300,6400,6500,6600,6700,6800,6900,7000,7100,7200,7300,7400,7500,7600,7700,7800,7900,8000,8100,8200,8300,8400,8500,8600,8700,8800,8900,9000,9100,9200,9300,9400,9500,9600,9700,9800,9900].filter(i, i < size(variables.objectRoot.?spec.?routes.orValue([]))).all(x, [variables.objectRoot.?spec.?routes.orValue([])].map(l, [0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31,32,33,34,35,36,37,38,39,40,41,42,43,44,45,46,47,48,49,50,51,52,53,54,55,56,57,58,59,60,61,62,63,64,65,66,67,68,69,70,71,72,73,74,75,76,77,78,79,80,81,82,83,84,85,86,87,88,89,90,91,92,93,94,95,96,97,98,99].map(i, x + i < size(l), l[x + i]))[0].all(x, x.all(e, e in ['spread', 'to', 'via'] || object.kind == 'Network' && [0,100,200,300,400,500,600,700,800,900,1000,1100,1200,1300,1400,1500,1600,1700,1800,1900,2000,2100,2200,2300,2400,2500,2600,2700,2800,2900,3000,3100,3200,3300,3400,3500,3600,3700,3800,3900,4000,4100,4200,4300,4400,4500,4600,4700,4800,4900,5000,5100,5200,5300,5400,5500,5600,5700,5800,5900,6000,6100,6200,6300,6400,6500,6600,6700,6800,6900,7000,7100,7200,7300,7400,7500,7600,7700,7800,7900,8000,8100,8200,8300,8400,8500,8600,8700,8800,8900,9000,9100,9200,9300,9400,9500,9600,9700,9800,9900].filter(i, i < size(variables.oldObjectRoot.?spec.?routes.orValue([]))).exists(x, [variables.oldObjectRoot.?spec.?routes.orValue([])].map(l, [0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31,32,33,34,35,36,37,38,39,40,41,42,43,44,45,46,47,48,49,50,51,52,53,54,55,56,57,58,59,60,61,62,63,64,65,66,67,68,69,70,71,72,73,74,75,76,77,78,79,80,81,82,83,84,85,86,87,88,89,90,91,92,93,94,95,96,97,98,99].map(i, x + i < size(l), l[x + i]))[0].exists(x, e in x)))))
    message: "an entry is not a field of Network.spec.routes[]: write one of spread, to, via"
    messageExpression: >-
      'an entry is not a field of Network.spec.routes[]: write one of spread, to, via'.replace('an entry',
      strings.quote(([0,100,200,300,400,500,600,700,800,900,1000,1100,1200,1300,1400,1500,1600,1700,1800,1900,2000,2100,2200,2300,2400,2500,2600,2700,2800,2900,3000,3100,3200,3300,3400,3500,3600,3700,3800,3900,4000,4100,4200,4300,4400,4500,4600,4700,4800,4900,5000,5100,5200,5300,5400,5500,5600,5700,5800,5900,6000,6100,6200,6300,6400,6500,6600,6700,6800,6900,7000,7100,7200,7300,7400,7500,7600,7700,7800,7900,8000,8100,8200,8300,8400,8500,8600,8700,8800,8900,9000,9100,9200,9300,9400,9500,9600,9700,9800,9900].filter(i, i < size(variables.objectRoot.?spec.?routes.orValue([]))).map(x, [variables.objectRoot.?spec.?routes.orValue([])].map(l, [0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31,32,33,34,35,36,37,38,39,40,41,42,43,44,45,46,47,48,49,50,51,52,53,54,55,56,57,58,59,60,61,62,63,64,65,66,67,68,69,70,71,72,73,74,75,76,77,78,79,80,81,82,83,84,85,86,87,88,89,90,91,92,93,94,95,96,97,98,99].map(i, x + i < size(l), l[x + i]))[0].map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['spread', 'to', 'via'] || object.kind == 'Network' && [0,100,200,300,400,500,600,700,800,900,1000,1100,1200,1300,1400,1500,1600,1700,1800,1900,2000,2100,2200,2300,2400,2500,2600,2700,2800,2900,3000,3100,3200,3300,3400,3500,3600,3700,3800,3900,4000,4100,4200,4300,4400,4500,4600,4700,4800,4900,5000,5100,5200,5300,5400,5500,5600,5700,5800,5900,6000,6100,6200,6300,6400,6500,6600,6700,6800,6900,7000,7100,7200,7300,7400,7500,7600,7700,7800,7900,8000,8100,8200,8300,8400,8500,8600,8700,8800,8900,9000,9100,9200,9300,9400,9500,9600,9700,9800,9900].filter(i, i < size(variables.oldObjectRoot.?spec.?routes.orValue([]))).exists(x, [variables.oldObjectRoot.?spec.?routes.orValue([])].map(l, [0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17,18,19,20,21,22,23,24,25,26,27,28,29,30,31,32,33,34,35,36,37,38,39,40,41,42,43,44,45,46,47,48,49,50,51,52,53,54,55,56,57,58,59,60,61,62,63,64,65,66,67,68,69,70,71,72,73,74,75,76,77,78,79,80,81,82,83,84,85,86,87,88,89,90,91,92,93,94,95,96,97,98,99].map(i, x + i < size(l), l[x + i]))[0].exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(object.kind == 'NetworkEndpoint') || variables.objectRoot.all(e, e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot)
    message: "an entry is not a field of NetworkEndpoint: write one of apiVersion, kind, metadata, spec, status"
    messageExpression: >-
      'an entry is not a field of NetworkEndpoint: write one of apiVersion, kind, metadata, spec, status'.replace('an entry',
      strings.quote((size(variables.objectRoot) > 1000 ? [] : variables.objectRoot.filter(e, !(e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot)))[0]))
  - expression: >-
      !(object.kind == 'NetworkEndpoint') || variables.objectRoot.?spec.orValue({}).all(e, e in ['addresses', 'autoconfigureIPv6', 'dhcpOptions', 'gro', 'groups', 'hostname', 'incomingMigration', 'instanceID', 'interface', 'mac', 'mtu', 'network', 'nodeName', 'podLabels', 'ports', 'requestedBandwidth', 'reservation', 'reservedFor', 'routes', 'virtualAddresses'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot.?spec.orValue({}))
    message: "an entry is not a field of NetworkEndpoint.spec: write one of addresses, autoconfigureIPv6, dhcpOptions, gro, groups, hostname, incomingMigration, instanceID, interface, mac, mtu, network, nodeName, podLabels, ports, requestedBandwidth, reservation, reservedFor, routes, virtualAddresses"
    messageExpression: >-
      'an entry is not a field of NetworkEndpoint.spec: write one of addresses, autoconfigureIPv6, dhcpOptions, gro, groups, hostname, incomingMigration, instanceID, interface, mac, mtu, network, nodeName, podLabels, ports, requestedBandwidth, reservation, reservedFor, routes, virtualAddresses'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.orValue({}).filter(e, !(e in ['addresses', 'autoconfigureIPv6', 'dhcpOptions', 'gro', 'groups', 'hostname', 'incomingMigration', 'instanceID', 'interface', 'mac', 'mtu', 'network', 'nodeName', 'podLabels', 'ports', 'requestedBandwidth', 'reservation', 'reservedFor', 'routes', 'virtualAddresses'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot.?spec.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'NetworkEndpoint') || variables.objectRoot.?spec.?dhcpOptions.orValue({}).all(e, e in ['bootFileName', 'ntpServers', 'privateOptions', 'tftpServerName'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot.?spec.?dhcpOptions.orValue({}))
    message: "an entry is not a field of NetworkEndpoint.spec.dhcpOptions: write one of bootFileName, ntpServers, privateOptions, tftpServerName"
    messageExpression: >-
      'an entry is not a field of NetworkEndpoint.spec.dhcpOptions: write one of bootFileName, ntpServers, privateOptions, tftpServerName'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?dhcpOptions.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?dhcpOptions.orValue({}).filter(e, !(e in ['bootFileName', 'ntpServers', 'privateOptions', 'tftpServerName'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot.?spec.?dhcpOptions.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'NetworkEndpoint') || variables.objectRoot.?spec.?dhcpOptions.?privateOptions.orValue([]).all(x, x.all(e, e in ['option', 'value'] || object.kind == 'NetworkEndpoint' && variables.oldObjectRoot.?spec.?dhcpOptions.?privateOptions.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of NetworkEndpoint.spec.dhcpOptions.privateOptions[]: write one of option, value"
    messageExpression: >-
      'an entry is not a field of NetworkEndpoint.spec.dhcpOptions.privateOptions[]: write one of option, value'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?dhcpOptions.?privateOptions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['option', 'value'] || object.kind == 'NetworkEndpoint' && variables.oldObjectRoot.?spec.?dhcpOptions.?privateOptions.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'NetworkEndpoint') || variables.objectRoot.?spec.?ports.orValue([]).all(x, x.all(e, e in ['name', 'port', 'protocol'] || object.kind == 'NetworkEndpoint' && variables.oldObjectRoot.?spec.?ports.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of NetworkEndpoint.spec.ports[]: write one of name, port, protocol"
    messageExpression: >-
      'an entry is not a field of NetworkEndpoint.spec.ports[]: write one of name, port, protocol'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?ports.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['name', 'port', 'protocol'] || object.kind == 'NetworkEndpoint' && variables.oldObjectRoot.?spec.?ports.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'NetworkEndpoint') || variables.objectRoot.?spec.?requestedBandwidth.orValue({}).all(e, e in ['egress', 'ingress'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot.?spec.?requestedBandwidth.orValue({}))
    message: "an entry is not a field of NetworkEndpoint.spec.requestedBandwidth: write one of egress, ingress"
    messageExpression: >-
      'an entry is not a field of NetworkEndpoint.spec.requestedBandwidth: write one of egress, ingress'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.?requestedBandwidth.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.?requestedBandwidth.orValue({}).filter(e, !(e in ['egress', 'ingress'] || object.kind == 'NetworkEndpoint' && e in variables.oldObjectRoot.?spec.?requestedBandwidth.orValue({}))))[0]))
  - expression: >-
      !(object.kind == 'NetworkEndpoint') || variables.objectRoot.?spec.?routes.orValue([]).all(x, x.all(e, e in ['to', 'via'] || object.kind == 'NetworkEndpoint' && variables.oldObjectRoot.?spec.?routes.orValue([]).exists(x, e in x)))
    message: "an entry is not a field of NetworkEndpoint.spec.routes[]: write one of to, via"
    messageExpression: >-
      'an entry is not a field of NetworkEndpoint.spec.routes[]: write one of to, via'.replace('an entry',
      strings.quote((variables.objectRoot.?spec.?routes.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['to', 'via'] || object.kind == 'NetworkEndpoint' && variables.oldObjectRoot.?spec.?routes.orValue([]).exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(object.kind == 'SRv6Node') || variables.objectRoot.all(e, e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || object.kind == 'SRv6Node' && e in variables.oldObjectRoot)
    message: "an entry is not a field of SRv6Node: write one of apiVersion, kind, metadata, spec, status"
    messageExpression: >-
      'an entry is not a field of SRv6Node: write one of apiVersion, kind, metadata, spec, status'.replace('an entry',
      strings.quote((size(variables.objectRoot) > 1000 ? [] : variables.objectRoot.filter(e, !(e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || object.kind == 'SRv6Node' && e in variables.oldObjectRoot)))[0]))
  - expression: >-
      !(object.kind == 'SRv6Node') || variables.objectRoot.?spec.orValue({}).all(e, e in ['addresses', 'locator', 'nextHop', 'publicKey', 'uplink', 'via'] || object.kind == 'SRv6Node' && e in variables.oldObjectRoot.?spec.orValue({}))
    message: "an entry is not a field of SRv6Node.spec: write one of addresses, locator, nextHop, publicKey, uplink, via"
    messageExpression: >-
      'an entry is not a field of SRv6Node.spec: write one of addresses, locator, nextHop, publicKey, uplink, via'.replace('an entry',
      strings.quote((size(variables.objectRoot.?spec.orValue({})) > 1000 ? [] : variables.objectRoot.?spec.orValue({}).filter(e, !(e in ['addresses', 'locator', 'nextHop', 'publicKey', 'uplink', 'via'] || object.kind == 'SRv6Node' && e in variables.oldObjectRoot.?spec.orValue({}))))[0]))
  - expression: >-
      (oldObject != null && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('') == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')) ||
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').find('"spec":[{].*').findAll('"[^"\\\\]*":null').map(f, f.split('"')[1]).all(e, e in ['addresses', 'addressesPerMAC', 'allocated', 'allocation', 'allow', 'apiVersion', 'attachmentDefinitions', 'autoconfigureIPv6', 'bandwidth', 'bootFileName', 'chooseAddress', 'chooseMAC', 'conditions', 'definitions', 'deny', 'device', 'dhcp', 'dhcpOptions', 'dnsServers', 'egress', 'enabled', 'exclude', 'external', 'family', 'free', 'from', 'gateway', 'grants', 'gro', 'groups', 'guestArrived', 'hostname', 'id', 'incomingMigration', 'ingress', 'instanceID', 'interface', 'isolation', 'key', 'kind', 'lastTransitionTime', 'learnedAddresses', 'learning', 'leaseSeconds', 'limits', 'linkLocal', 'locator', 'mac', 'macs', 'matchExpressions', 'matchLabels', 'message', 'metadata', 'mtu', 'multicast', 'name', 'namespaceSelector', 'namespaces', 'nat', 'network', 'nextHop', 'nodeName', 'nodeSelector', 'ntpServers', 'observationsPerSecond', 'observedGeneration', 'operator', 'option', 'outside', 'podLabels', 'podSelector', 'pools', 'port', 'portDriver', 'portSecurity', 'ports', 'prefixes', 'prefixesInUse', 'privateOptions', 'protocol', 'publicKey', 'ranges', 'reason', 'receives', 'registeredUID', 'requestedBandwidth', 'reservation', 'reservedFor', 'roles', 'routerAdvertisements', 'routes', 'sameNamespace', 'searchDomains', 'segment', 'server', 'sharedWithNode', 'spec', 'spread', 'status', 'tftpServerName', 'to', 'transport', 'type', 'udpPort', 'uplink', 'value', 'values', 'via', 'virtualAddresses', 'vlan'])
    message: "an entry has no value, and kubectl apply would drop it: write KEY: VALUE with a space after the colon, or remove it"
    messageExpression: >-
      'an entry has no value, and kubectl apply would drop it: write KEY: VALUE with a space after the colon, or remove it'.replace('an entry',
      strings.quote((size(object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').find('"spec":[{].*').findAll('"[^"\\\\]*":null').map(f, f.split('"')[1])) > 1000 ? [] : object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').find('"spec":[{].*').findAll('"[^"\\\\]*":null').map(f, f.split('"')[1]).filter(e, !(e in ['addresses', 'addressesPerMAC', 'allocated', 'allocation', 'allow', 'apiVersion', 'attachmentDefinitions', 'autoconfigureIPv6', 'bandwidth', 'bootFileName', 'chooseAddress', 'chooseMAC', 'conditions', 'definitions', 'deny', 'device', 'dhcp', 'dhcpOptions', 'dnsServers', 'egress', 'enabled', 'exclude', 'external', 'family', 'free', 'from', 'gateway', 'grants', 'gro', 'groups', 'guestArrived', 'hostname', 'id', 'incomingMigration', 'ingress', 'instanceID', 'interface', 'isolation', 'key', 'kind', 'lastTransitionTime', 'learnedAddresses', 'learning', 'leaseSeconds', 'limits', 'linkLocal', 'locator', 'mac', 'macs', 'matchExpressions', 'matchLabels', 'message', 'metadata', 'mtu', 'multicast', 'name', 'namespaceSelector', 'namespaces', 'nat', 'network', 'nextHop', 'nodeName', 'nodeSelector', 'ntpServers', 'observationsPerSecond', 'observedGeneration', 'operator', 'option', 'outside', 'podLabels', 'podSelector', 'pools', 'port', 'portDriver', 'portSecurity', 'ports', 'prefixes', 'prefixesInUse', 'privateOptions', 'protocol', 'publicKey', 'ranges', 'reason', 'receives', 'registeredUID', 'requestedBandwidth', 'reservation', 'reservedFor', 'roles', 'routerAdvertisements', 'routes', 'sameNamespace', 'searchDomains', 'segment', 'server', 'sharedWithNode', 'spec', 'spread', 'status', 'tftpServerName', 'to', 'transport', 'type', 'udpPort', 'uplink', 'value', 'values', 'via', 'virtualAddresses', 'vlan'])))[0]))
---
# Source: picot/templates/rbac/policy.yaml
# picot-endpoint-writers lets an account write a NetworkEndpoint only if it has that right in all
# namespaces. An endpoint names a device of a node and an identity in a network, and its status
# shows that it has joined. So no right within one namespace is enough to write any part of it, not
# even a RoleBinding to cluster-admin. Tenants ask by their pods, and may release a reservation.
#
# An uninstall keeps this policy with the CRDs, because the next agents trust all endpoints that exist.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-endpoint-writers
  annotations:
    helm.sh/resource-policy: keep
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networkendpoints, networkendpoints/status]
      operations: [CREATE, UPDATE, DELETE]
  variables:
  - name: verb
    expression: "{'CREATE': 'create', 'UPDATE': 'patch', 'DELETE': 'delete'}[request.operation]"
  validations:
  # A check that names no namespace asks for the right in all of them.
  - expression: >-
      request.operation == 'DELETE' && has(oldObject.spec.reservedFor) ||
      authorizer.group('picot.dev').resource('networkendpoints').check(variables.verb).allowed()
    messageExpression: >-
      'only an administrator of the NetworkEndpoints in all namespaces may ' + variables.verb + ' one: ' +
      'change the Pod instead, or ask an administrator for an entry in spec.grants of the Network'
    reason: Forbidden
---
# Source: picot/templates/uninstall-warning.yaml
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
---
# Source: picot/templates/rbac/fields.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-fields
  annotations:
    helm.sh/resource-policy: keep
spec:
  policyName: picot-fields
  validationActions: [Deny]
---
# Source: picot/templates/rbac/policy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-endpoint-writers
  annotations:
    helm.sh/resource-policy: keep
spec:
  policyName: picot-endpoint-writers
  validationActions: [Deny]
---
# Source: picot/templates/uninstall-warning.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-uninstall
  annotations:
    helm.sh/resource-policy: keep
spec:
  policyName: picot-uninstall
  validationActions: [Warn]
