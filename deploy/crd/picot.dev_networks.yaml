---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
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
    - jsonPath: .status.mtu
      name: MTU
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .spec.portSecurity
      name: Security
      priority: 1
      type: string
    - jsonPath: .status.external.activeNode
      name: External
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Network is one L2 broadcast domain.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          spec:
            description: NetworkSpec describes a network.
            properties:
              allocation:
                description: |-
                  Allocation limits which addresses picot allocates to endpoints that request no
                  specific address. If it is unset, picot allocates from all prefixes. With an
                  external port it also limits the addresses that pods can request, and without
                  ranges picot gives out none.
                properties:
                  exclude:
                    description: |-
                      Exclude lists blocks that are never allocated, such as 10.0.0.0/28 or
                      10.0.0.53/32. Use it for the addresses of routers or of another DHCP server.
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
                    description: |-
                      Ranges are the blocks to allocate from. Each must be inside one prefix of the
                      network. If there are none, picot allocates from all prefixes.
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
              bandwidth:
                description: |-
                  Bandwidth is the default rate limit of each of the network's endpoints. A pod can
                  ask for a lower limit, but not for a higher one. If it is unset, there is no limit.
                properties:
                  egress:
                    description: Egress limits what the workload sends, in bits per
                      second, such as 100M.
                    maxLength: 34
                    type: string
                    x-kubernetes-validations:
                    - message: write bits per second from 1k to 1P, such as 100M or
                        2.5G
                      rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                        && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                  ingress:
                    description: Ingress limits what the workload receives, in bits
                      per second, such as 100M.
                    maxLength: 34
                    type: string
                    x-kubernetes-validations:
                    - message: write bits per second from 1k to 1P, such as 100M or
                        2.5G
                      rule: self.matches('^[0-9]{1,16}([.][0-9]{1,15})?(k|M|G|T|P|Ki|Mi|Gi|Ti)?$')
                        && !quantity(self).isLessThan(quantity('1k')) && !quantity(self).isGreaterThan(quantity('1P'))
                type: object
              dhcp:
                description: |-
                  DHCP controls how guests get their addresses, routes and name servers. If it is
                  unset, picot answers DHCP and sends Router Advertisements, without name servers.
                properties:
                  dnsServers:
                    description: |-
                      DNSServers are the name servers that picot gives to guests. DHCPv4 carries the
                      IPv4 addresses; DHCPv6 and Router Advertisements carry the IPv6 addresses.
                    items:
                      description: |-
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
                    description: |-
                      LeaseSeconds is the duration of picot's leases, by default 3600. A guest renews
                      its lease after half of this time, and then gets any changed settings.
                    format: int32
                    minimum: 20
                    type: integer
                  routerAdvertisements:
                    description: |-
                      RouterAdvertisements selects who sends Router Advertisements. With picot, the
                      default, each node sends them to its endpoints that have autoconfigureIPv6. With
                      network, picot forwards solicitations to the endpoints that have the role router.
                    enum:
                    - picot
                    - network
                    type: string
                  searchDomains:
                    description: |-
                      SearchDomains is the DNS search list that picot gives to guests. The first entry
                      is also their domain name.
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
                    description: |-
                      Server selects who answers DHCPv4 and DHCPv6. With picot, the default, each node
                      gives its endpoints their own addresses. With network, picot forwards the
                      requests to the endpoints that have the role dhcpServer.
                    enum:
                    - picot
                    - network
                    type: string
                type: object
              external:
                description: |-
                  External connects the network to a physical link. It needs the Kubernetes API, so
                  manifests cannot have it.
                properties:
                  device:
                    description: |-
                      Device is the name of a network card or a bond on the selected nodes. Without a
                      VLAN, picot refuses a device that the node itself uses.
                    maxLength: 15
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of a device, without spaces, / and :'
                      rule: self.matches('^[^/:[:space:]]+$') && self != '.' && self
                        != '..'
                  nodeSelector:
                    description: |-
                      NodeSelector selects the nodes whose device is connected to the link. If it is
                      unset, all nodes are selected.
                    properties:
                      matchExpressions:
                        description: matchExpressions is a list of label selector
                          requirements. The requirements are ANDed.
                        items:
                          description: |-
                            A label selector requirement is a selector that contains values, a key, and an operator that
                            relates the key and values.
                          properties:
                            key:
                              description: key is the label key that the selector
                                applies to.
                              type: string
                            operator:
                              description: |-
                                operator represents a key's relationship to a set of values.
                                Valid operators are In, NotIn, Exists and DoesNotExist.
                              type: string
                            values:
                              description: |-
                                values is an array of string values. If the operator is In or NotIn,
                                the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                the values array must be empty. This array is replaced during a strategic
                                merge patch.
                              items:
                                type: string
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - key
                          - operator
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      matchLabels:
                        additionalProperties:
                          type: string
                        description: |-
                          matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                          map is equivalent to an element of matchExpressions, whose key field is "key", the
                          operator is "In", and the values array contains only "value". The requirements are ANDed.
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                    x-kubernetes-validations:
                    - message: want the operator In or NotIn with values, or Exists
                        or DoesNotExist without
                      rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                        has(e.values) && e.values.size() > 0 ? e.operator == ''In''
                        || e.operator == ''NotIn'' : e.operator == ''Exists'' || e.operator
                        == ''DoesNotExist'')'
                  segment:
                    description: Segment is the segment of the outside hosts, for
                      the isolation rules.
                    format: int32
                    maximum: 16777214
                    minimum: 0
                    type: integer
                  vlan:
                    description: |-
                      VLAN is the VLAN ID of the link. picot creates the VLAN device itself. If it is
                      unset, picot uses the whole device and adds no tag.
                    format: int32
                    maximum: 4094
                    minimum: 1
                    type: integer
                required:
                - device
                type: object
              gateway:
                description: Gateway is the network's gateway, which picot provides
                  on every node.
                properties:
                  addresses:
                    description: |-
                      Addresses are the gateway's IP addresses. Each must be inside a prefix of the
                      network, or IPv6 link-local.
                    items:
                      description: |-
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
                    description: MAC is the gateway's Ethernet address, by default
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
              id:
                description: |-
                  ID identifies the network on the wire, as 24 bits of every SID. If it is unset,
                  picot allocates an ID and shows it in status.id; manifests must set it. If two
                  networks have the same ID, only the network that had it first is in effect.
                format: int32
                maximum: 16777215
                minimum: 1
                type: integer
              isolation:
                description: |-
                  Isolation restricts which segments may send to which. If it is unset, all
                  segments may send to each other.
                properties:
                  default:
                    description: Default applies to the pairs of segments that no
                      rule covers.
                    enum:
                    - allow
                    - deny
                    type: string
                  rules:
                    description: Rules are the exceptions to the default.
                    items:
                      description: IsolationRule matches traffic from any segment
                        in From to any segment in To.
                      properties:
                        from:
                          description: From are the sending segments.
                          items:
                            description: |-
                              Segment is a number that groups the endpoints of a network for the isolation
                              rules. The default is 0.
                            format: int32
                            maximum: 16777214
                            minimum: 0
                            type: integer
                          maxItems: 1024
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: set
                        to:
                          description: To are the receiving segments.
                          items:
                            description: |-
                              Segment is a number that groups the endpoints of a network for the isolation
                              rules. The default is 0.
                            format: int32
                            maximum: 16777214
                            minimum: 0
                            type: integer
                          maxItems: 1024
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: set
                      required:
                      - from
                      - to
                      type: object
                    maxItems: 1024
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - default
                type: object
              learning:
                description: Learning controls how picot learns MACs and addresses
                  from traffic.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Enabled turns learning on for the ports of the network. If it is false, the
                      network has only static bindings.
                    type: boolean
                  limits:
                    description: |-
                      Limits restricts learning per port. A limit that is unset defaults to the
                      agent's setting.
                    properties:
                      addressesPerMAC:
                        description: AddressesPerMAC is the maximum number of learned
                          IP addresses per MAC.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      macs:
                        description: MACs is the maximum number of learned MACs per
                          port.
                        format: int32
                        maximum: 65535
                        minimum: 1
                        type: integer
                      observationsPerSecond:
                        description: |-
                          ObservationsPerSecond is the maximum number of frames per second and per port
                          that are reported to learning.
                        format: int32
                        maximum: 1000000
                        minimum: 1
                        type: integer
                    type: object
                type: object
              linkLocal:
                default: true
                description: |-
                  LinkLocal adds fe80::/10 to the network. It has no effect on a network without
                  an IPv6 prefix.
                type: boolean
              mtu:
                description: |-
                  MTU is the size of the largest inner IP packet in bytes. If it is unset, picot
                  chooses one that fits every transport of every node: 1386 on an underlay with an
                  MTU of 1500. status.mtu shows the result.
                format: int32
                maximum: 65535
                minimum: 68
                type: integer
              namespaceSelector:
                description: |-
                  NamespaceSelector selects the namespaces whose pods and NetworkEndpoints may
                  join the network; {} selects all. Select by kubernetes.io/metadata.name if
                  tenants may edit their Namespace. Endpoints that have joined stay connected
                  when the selector changes. Manifests do not need it.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: |-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: |-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - message: want the operator In or NotIn with values, or Exists or
                    DoesNotExist without
                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                    has(e.values) && e.values.size() > 0 ? e.operator == ''In'' ||
                    e.operator == ''NotIn'' : e.operator == ''Exists'' || e.operator
                    == ''DoesNotExist'')'
              offloads:
                description: |-
                  Offloads lets the network's pods keep TCP and UDP segmentation offload, so that
                  picot forwards packets of up to 64 KiB as a whole. Their ports then use the driver
                  af_packet, which is faster for bulk TCP. The default driver, af_xdp, is faster for
                  small packets.
                type: boolean
              portSecurity:
                description: |-
                  PortSecurity is the default port security of the network's endpoints. If it is
                  unset, interfaces that the CNI plugin creates get mac+ip (mac in a network
                  without prefixes, or with dhcp.server network), and other devices get off.
                enum:
                - "off"
                - mac
                - mac+ip
                type: string
              prefixes:
                description: |-
                  Prefixes are the address ranges that belong to the network. An address outside
                  them gets no Neighbor, so picot does not answer ARP or NDP for it.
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
              routerNamespaces:
                description: |-
                  RouterNamespaces are the namespaces whose pods and virtual machines may have the
                  address of a next hop. They can then read and forge the traffic of its routes.
                items:
                  maxLength: 63
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: set
              routes:
                description: |-
                  Routes tell the gateway where to send packets for destinations outside the
                  network's prefixes. The route with the longest matching prefix applies. Each
                  route needs a gateway address of its family.
                items:
                  description: NetworkRoute is a route of a network's gateway.
                  properties:
                    to:
                      description: |-
                        To is the destination, such as 192.168.0.0/16. 0.0.0.0/0 and ::/0 are the default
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
                      description: |-
                        Via are the next hops: addresses of hosts in the network. The gateway spreads the
                        flows over those that are alive.
                      items:
                        description: |-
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
                  x-kubernetes-validations:
                  - fieldPath: .via
                    message: give next hops of the same address family as the destination
                    rule: self.via.all(a, a.contains(':') == self.to.contains(':'))
                maxItems: 10000
                type: array
                x-kubernetes-list-type: atomic
              segments:
                description: |-
                  Segments assigns segments to namespaces. A pod uses the first entry that selects
                  its namespace. Pods of other namespaces are in segment 0.
                items:
                  description: |-
                    NamespaceSegments lists the segments that the pods of the selected namespaces
                    may use.
                  properties:
                    ids:
                      description: |-
                        IDs are the segments that a pod may choose with picot.dev/segment. A pod that
                        chooses none is in the first segment of the list.
                      items:
                        description: |-
                          Segment is a number that groups the endpoints of a network for the isolation
                          rules. The default is 0.
                        format: int32
                        maximum: 16777214
                        minimum: 0
                        type: integer
                      maxItems: 1024
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                    namespaceSelector:
                      description: NamespaceSelector selects the namespaces; {} selects
                        all.
                      properties:
                        matchExpressions:
                          description: matchExpressions is a list of label selector
                            requirements. The requirements are ANDed.
                          items:
                            description: |-
                              A label selector requirement is a selector that contains values, a key, and an operator that
                              relates the key and values.
                            properties:
                              key:
                                description: key is the label key that the selector
                                  applies to.
                                type: string
                              operator:
                                description: |-
                                  operator represents a key's relationship to a set of values.
                                  Valid operators are In, NotIn, Exists and DoesNotExist.
                                type: string
                              values:
                                description: |-
                                  values is an array of string values. If the operator is In or NotIn,
                                  the values array must be non-empty. If the operator is Exists or DoesNotExist,
                                  the values array must be empty. This array is replaced during a strategic
                                  merge patch.
                                items:
                                  type: string
                                type: array
                                x-kubernetes-list-type: atomic
                            required:
                            - key
                            - operator
                            type: object
                          type: array
                          x-kubernetes-list-type: atomic
                        matchLabels:
                          additionalProperties:
                            type: string
                          description: |-
                            matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                            map is equivalent to an element of matchExpressions, whose key field is "key", the
                            operator is "In", and the values array contains only "value". The requirements are ANDed.
                          type: object
                      type: object
                      x-kubernetes-map-type: atomic
                  required:
                  - ids
                  - namespaceSelector
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
            required:
            - namespaceSelector
            type: object
            x-kubernetes-validations:
            - message: a network with IPv6 prefixes needs an mtu of at least 1280
                (RFC 8200 section 5)
              rule: '!has(self.mtu) || self.mtu >= 1280 || !has(self.prefixes) ||
                !self.prefixes.exists(p, p.contains('':''))'
            - message: each range of allocation must be inside one of the network's
                prefixes
              rule: '!has(self.allocation) || !has(self.allocation.ranges) || self.allocation.ranges.all(r,
                has(self.prefixes) && self.prefixes.exists(p, cidr(p).containsCIDR(r)))'
            - fieldPath: .gateway.addresses
              message: each address must be inside one of the network's prefixes,
                or IPv6 link-local in a network with an IPv6 prefix and linkLocal
              rule: '!has(self.gateway) || self.gateway.addresses.all(a, !isIP(a)
                || has(self.prefixes) && self.prefixes.exists(p, !isCIDR(p) || cidr(p).containsIP(a)
                || p.contains('':'') && self.linkLocal && cidr(''fe80::/10'').containsIP(a)))'
            - fieldPath: .external
              message: 'an external port needs learning to find the outside hosts:
                remove learning.enabled, or external'
              rule: '!has(self.external) || self.?learning.?enabled.orValue(true)'
            - fieldPath: .allocation.ranges
              message: 'a network with an external port shares its prefixes with physical
                hosts: list the addresses that only picot uses, or set dhcp.server
                to network'
              rule: '!has(self.external) || !has(self.prefixes) || self.prefixes.size()
                == 0 || self.?allocation.?ranges.orValue([]).size() > 0 || self.?dhcp.?server.orValue(''picot'')
                == ''network'''
            - fieldPath: .gateway.addresses
              message: 'picot answers for its gateway on the physical link too, so
                each address must be inside allocation.ranges: to use a physical router,
                name it in routes[].via'
              rule: '!has(self.external) || !has(self.gateway) || self.gateway.addresses.all(a,
                !isIP(a) || has(self.allocation) && has(self.allocation.ranges) &&
                self.allocation.ranges.exists(r, !isCIDR(r) || cidr(r).containsIP(a)))'
          status:
            description: NetworkStatus is the state of a Network. The elected agent
              writes it.
            properties:
              conditions:
                description: |-
                  Conditions can have the types Ready, DuplicateID, InUse, Overlap, MTUTooLarge,
                  PoolFull and ExternalPort.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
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
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              defaultMTU:
                description: |-
                  DefaultMTU is the MTU that picot chose for a network without spec.mtu. Nodes that
                  join or change later do not change it. Remove it to let picot choose again.
                format: int32
                maximum: 65535
                minimum: 68
                type: integer
              external:
                description: External is the state of the external port.
                properties:
                  activeNode:
                    description: |-
                      ActiveNode is the node that holds the port. If there is none, the condition
                      ExternalPort gives the reason.
                    maxLength: 253
                    type: string
                  device:
                    description: |-
                      Device is the name of a network card or a bond on the selected nodes. Without a
                      VLAN, picot refuses a device that the node itself uses.
                    maxLength: 15
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'give the name of a device, without spaces, / and :'
                      rule: self.matches('^[^/:[:space:]]+$') && self != '.' && self
                        != '..'
                  vlan:
                    description: |-
                      VLAN is the VLAN ID of the link. picot creates the VLAN device itself. If it is
                      unset, picot uses the whole device and adds no tag.
                    format: int32
                    maximum: 4094
                    minimum: 1
                    type: integer
                required:
                - device
                type: object
              id:
                description: |-
                  ID is the network's ID: spec.id, or the one that picot allocated. It never
                  changes, and no other network can take it.
                format: int32
                maximum: 16777215
                minimum: 1
                type: integer
              mtu:
                description: 'MTU is the MTU that new pods get: spec.mtu, or else
                  defaultMTU.'
                format: int32
                type: integer
              pools:
                description: |-
                  Pools count the addresses of each family that the network allocates, IPv4
                  first. They are updated at most every ten seconds.
                items:
                  description: PoolStatus is the usage of the addresses of one family.
                  properties:
                    allocated:
                      description: Allocated is the number of addresses that have
                        a static Neighbor.
                      format: int64
                      type: integer
                    family:
                      description: Family is IPv4 or IPv6.
                      type: string
                    free:
                      description: |-
                        Free is the number of addresses that can still be allocated to endpoints; it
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
                description: PrefixesInUse are the prefixes in which an endpoint has
                  an address.
                items:
                  type: string
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'a network''s name is a DNS label: at most 63 of a-z, 0-9 and -'
          rule: self.metadata.name.size() <= 63 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.id
          message: 'id is immutable: make a new network'
          rule: 'has(self.status) && has(self.status.id) ? !has(self.spec.id) || self.spec.id
            == self.status.id : self.spec.?id == oldSelf.spec.?id'
        - fieldPath: .status.id
          message: 'id is immutable: make a new network'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.id) || has(self.status)
            && self.status.?id == oldSelf.status.?id'
    served: true
    storage: true
    subresources:
      status: {}
