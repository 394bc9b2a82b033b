---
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
