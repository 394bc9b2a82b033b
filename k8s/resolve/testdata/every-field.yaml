# Valid objects that together set every field of the API, and use every value of its enums. TestSavedObjects records them.
networks:
  - apiVersion: picot.dev/v1alpha1
    kind: Network
    metadata: {name: red}
    spec:
      namespaceSelector:
        matchLabels: {tenant: shop}
        matchExpressions:
          - {key: stage, operator: In, values: [live, test]}
          - {key: zone, operator: NotIn, values: [guests]}
          - {key: example.com/owner, operator: Exists}
          - {key: retired, operator: DoesNotExist}
      id: 100
      prefixes: [10.0.0.0/24, "fd00:10::/64"]
      allocation: {ranges: [10.0.0.128/25], exclude: [10.0.0.240/28]}
      mtu: 1400
      gateway: {addresses: [10.0.0.1, "fd00:10::1"], mac: "02:00:00:00:00:01"}
      routes:
        - {to: 192.0.2.0/24, via: [10.0.0.2, 10.0.0.3], spread: true}
      nat: {addresses: [10.0.0.4, "fd00:10::4"]}
      dhcp: {server: Picot, routerAdvertisements: Picot, dnsServers: [10.0.0.53], searchDomains: [example.org], leaseSeconds: 7200}
      multicast: Groups
      learning:
        enabled: true
        limits: {macs: 20, addressesPerMAC: 30, observationsPerSecond: 40}
      portSecurity: MACAndIP
      bandwidth: {ingress: 100M, egress: 2.5G}
      grants:
        - namespaces: [routers]
          podLabels: {app: router}
          roles: [Router, DHCPServer]
          portSecurity: None
          bandwidth: {ingress: 10G, egress: 20G}
          chooseAddress: Any
          chooseMAC: true
        - {namespaces: [shop], chooseAddress: Pool, chooseMAC: false}
        - {namespaces: [guests], chooseAddress: None}
      portDriver: AFPacket
      attachmentDefinitions: Generate
      isolation:
        allow:
          - from: &peers
              - namespaceSelector:
                  matchLabels: {tenant: shop}
                  matchExpressions: [{key: stage, operator: In, values: [live]}]
                podSelector:
                  matchLabels: {app: web}
                  matchExpressions: [{key: tier, operator: NotIn, values: [back]}]
              - sameNamespace: true
              - outside: true
            to: &otherPeers
              - namespaceSelector:
                  matchLabels: {tenant: bank}
                  matchExpressions: [{key: stage, operator: NotIn, values: [test]}]
                podSelector:
                  matchLabels: {app: db}
                  matchExpressions: [{key: tier, operator: In, values: [back]}]
              - sameNamespace: true
              - outside: true
    status:
      id: 100
      prefixesInUse: [10.0.0.0/24]
      conditions: &conditions
        - {type: Ready, status: "True", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:04:05Z", reason: Ready, message: ready}
      pools:
        - {family: IPv4, allocated: 3, free: 109}
        - {family: IPv6, allocated: 2, free: 65000}
  - apiVersion: picot.dev/v1alpha1
    kind: Network
    metadata: {name: lan}
    spec:
      attachmentDefinitions: None
      namespaceSelector: {}
      prefixes: [10.1.0.0/24]
      external:
        device: eth1
        vlan: 20
        nodeSelector:
          matchLabels: {edge: "yes"}
          matchExpressions: [{key: rack, operator: In, values: [a]}]
      dhcp: {server: Network, routerAdvertisements: Network}
      multicast: GroupsAndBroadcasts
      portSecurity: MAC
      portDriver: Auto
      isolation:
        deny: [{from: *otherPeers, to: *peers}]
    status:
      id: 101
      external: {device: eth1, vlan: 20}
  - apiVersion: picot.dev/v1alpha1
    kind: Network
    metadata: {name: shared}
    spec:
      namespaceSelector: {}
      external: {sharedWithNode: true}
      dhcp: {server: Network}
      multicast: None
      learning: {enabled: false}
      portSecurity: None
      isolation: {allow: []}
    status: {id: 102}

networkendpoints:
  - apiVersion: picot.dev/v1alpha1
    kind: NetworkEndpoint
    metadata: {namespace: default, name: db.net1}
    spec:
      network: red
      nodeName: node1
      reservation: vm.db.red
      mac: "02:00:00:00:00:0a"
      addresses: [10.0.0.10, "fd00:10::a"]
      virtualAddresses: [10.0.0.11]
      groups: [239.1.1.1, "ff05::1:1"]
      hostname: db
      dhcpOptions:
        bootFileName: pxelinux.0
        tftpServerName: tftp.example.org
        ntpServers: [10.0.0.123]
        privateOptions: [{option: 240, value: private}]
      routes: [{to: 198.51.100.0/24, via: 10.0.0.2}]
      autoconfigureIPv6: true
      interface: tap0
      mtu: 1300
      podLabels: {app: db, example.com/empty: ""}
      ports:
        - {name: sql, port: 5432, protocol: TCP}
        - {name: dns, port: 53, protocol: UDP}
        - {name: diameter, port: 3868, protocol: SCTP}
      requestedBandwidth: {ingress: 10M, egress: 20Mi}
      gro: true
      instanceID: 74905b72-74c0-4a45-80e1-80c6b59c135f
      incomingMigration: true
    status:
      conditions: *conditions
      definitions: [default/net]
      guestArrived: true
      learnedAddresses: [10.0.0.12]
      port: tap0
      segment: 11259375
  - apiVersion: picot.dev/v1alpha1
    kind: NetworkEndpoint
    metadata: {namespace: default, name: vm.db.red}
    spec: {network: red, reservedFor: VirtualMachine/db, mac: "02:00:00:00:00:0a", addresses: [10.0.0.10]}
  - apiVersion: picot.dev/v1alpha1
    kind: NetworkEndpoint
    metadata: {namespace: default, name: web.net1}
    spec: {network: lan, nodeName: node2, mac: "02:00:00:00:00:0b", interface: veth1, gro: false}

srv6nodes:
  - apiVersion: picot.dev/v1alpha1
    kind: SRv6Node
    metadata: {name: node1}
    spec:
      locator: fd00:1::/48
      addresses: [203.0.113.1, "2001:db8::1"]
      publicKey: 2J47rXlDfb7Z+ENBgwT0YP8Fx/6B/kqVd6gEy5Nn/2Y=
      uplink: eth0
      nextHop: fe80::1
      via: ["2001:db8:c1::1"]
    status:
      conditions: *conditions
      locator: fd00:1::/48
      registeredUID: 5b1e7c0a-2d4f-4e8b-a6c3-9f0d1e2a3b4c
      receives:
        transport: UDP
        addresses: [203.0.113.2]
        udpPort: 7777
        linkLocal: fe80::2
        publicKey: eaYx7t4b+cmPEgMs3q3Q56B5OY/HhriMyEbsia+FpRo=
  - apiVersion: picot.dev/v1alpha1
    kind: SRv6Node
    metadata: {name: node2}
    spec: {locator: "fd00:2::/48"}
    status:
      receives: {transport: Native}

fdbentries:
  - apiVersion: picot.dev/v1alpha1
    kind: FDBEntry
    metadata: {name: red.02-00-00-00-00-0a, labels: {picot.dev/network: red}}
    spec: {network: red, mac: "02:00:00:00:00:0a", source: static}
    status:
      endpoint: &owner {namespace: default, name: db.net1, uid: 3f2c1a9e-8b7d-4c6e-9f10-a1b2c3d4e5f6}
      reservation: vm.db.red
      managingNode: node1
      instanceID: 74905b72-74c0-4a45-80e1-80c6b59c135f
      segment: 11259375
      labels: app=db,tier=back
      ports: dns=UDP/53,sql=TCP/5432
      roles: [Router, DHCPServer]
      autoconfigureIPv6: true
      groups: 239.1.1.1,ff05::1:1@100
      moves: 3
      conditions: *conditions
  - apiVersion: picot.dev/v1alpha1
    kind: FDBEntry
    metadata: {name: red.02-00-00-00-00-0c, labels: {picot.dev/network: red}}
    spec: {network: red, mac: "02:00:00:00:00:0c", source: learned}
    status: {endpoint: *owner, managingNode: node1, labels: "", vlan: s10.20, lastObserved: "2026-01-02T03:04:05.678901Z"}

neighbors:
  - apiVersion: picot.dev/v1alpha1
    kind: Neighbor
    metadata: {name: red.10.0.0.11, labels: {picot.dev/network: red}}
    spec: {network: red, ip: 10.0.0.11, source: static}
    status:
      mac: "02:00:00:00:00:0a"
      endpoint: *owner
      reservation: vm.db.red
      managingNode: node1
      instanceID: 74905b72-74c0-4a45-80e1-80c6b59c135f
      virtual: true
      router: false
      moves: 4
      conditions: *conditions
  - apiVersion: picot.dev/v1alpha1
    kind: Neighbor
    metadata: {name: red.fd00-0010-0000-0000-0000-0000-0000-000c, labels: {picot.dev/network: red}}
    spec: {network: red, ip: "fd00:10::c", source: learned}
    status:
      mac: "02:00:00:00:00:0c"
      endpoint: *owner
      managingNode: node1
      router: true
      vlan: "100"
      lastObserved: "2026-01-02T03:04:06.678902Z"
