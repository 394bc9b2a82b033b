---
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
