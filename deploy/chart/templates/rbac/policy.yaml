{{- if .Values.agent.enabled }}
# Rules that neither a CRD nor RBAC can express.
#
# picot-bindings applies to all clients: the label by which nodes watch a binding
# must name the binding's network.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-bindings
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors]
      operations: [CREATE, UPDATE]
  validations:
  - expression: >-
      has(object.metadata.labels) && 'picot.dev/network' in object.metadata.labels &&
      object.metadata.labels['picot.dev/network'] == object.spec.network
    message: the label picot.dev/network must equal spec.network
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-bindings
spec:
  policyName: picot-bindings
  validationActions: [Deny]
---
# No policy here matches an object that is not picot's, in its resource rules or
# by the namespaces of its selector: a policy that cannot be evaluated must never refuse
# a write to a foreign object. (picot-pods in cni.yaml matches Pods, but is evaluated for
# agents only. picot-locator matches Nodes, but ignores its own errors.)
#
# picot-agent holds an agent to its node. The node's name is in the agent's
# token (Kubernetes 1.32 and later put it there for every pod's token); a token
# without one may write nothing. Of an endpoint an agent writes the status and
# picot's finalizer only; those of its node's pods it creates and deletes (cni.yaml).
# It deletes no binding of another node. It takes over a static one only in a live
# migration: the binding must have an instanceID, and keeps that and its namespace.
# CEL sees the stored and the new binding only, not whether the
# endpoint that a claim names exists.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-agent
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [fdbentries, neighbors, networkendpoints, networkendpoints/status, srv6nodes, srv6nodes/status, networks, networks/status]
      operations: [CREATE, UPDATE, DELETE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-agent'
  variables:
  - name: node
    expression: >-
      'authentication.kubernetes.io/node-name' in request.userInfo.extra
      ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
  - name: binding
    expression: request.resource.resource in ['fdbentries', 'neighbors']
  # A reservation belongs to no node, so any agent may create and update it (metadata.yaml), but not delete it.
  - name: endpoint
    expression: >-
      request.resource.resource == 'networkendpoints' && (request.operation == 'DELETE' ||
      request.?subResource.orValue('') != '' || !has(object.spec.reservedFor))
  - name: sameNamespace
    expression: >-
      variables.binding && request.operation == 'UPDATE' &&
      object.?status.?endpoint.?namespace.orValue('') == oldObject.?status.?endpoint.?namespace.orValue('-')
  # A pod may start on another node than the one that reserved its MAC or address.
  - name: claimed
    expression: >-
      variables.sameNamespace && !has(oldObject.status.endpoint.uid) &&
      (request.resource.resource == 'neighbors' ? !has(oldObject.status.mac) : has(oldObject.status.reservation)) &&
      oldObject.status.endpoint.name in [object.status.endpoint.name, object.status.?reservation.orValue('')]
  # A virtual address moves to the node on which an endpoint of its namespace announces it.
  - name: shared
    expression: >-
      variables.sameNamespace && oldObject.status.?virtual.orValue(false) && object.status.?virtual.orValue(false)
  validations:
  - expression: variables.node != ''
    message: the token names no node
  - expression: >-
      !variables.binding || request.operation == 'DELETE' ||
      (has(object.status) && has(object.status.managingNode) && object.status.managingNode == variables.node)
    messageExpression: "'node ' + variables.node + ' writes only the bindings it manages or takes over'"
  - expression: >-
      !variables.binding || request.operation != 'UPDATE' || oldObject.spec.source != 'static' ||
      !has(oldObject.status) || !has(oldObject.status.managingNode) || oldObject.status.managingNode == variables.node ||
      variables.claimed || variables.shared ||
      (oldObject.status.?instanceID.orValue('') != '' && object.status.?instanceID == oldObject.status.?instanceID &&
      object.status.?endpoint.?namespace.orValue('') == oldObject.status.?endpoint.?namespace.orValue('-'))
    messageExpression: "'node ' + variables.node + ' does not take over a static binding of another node'"
  - expression: >-
      !variables.endpoint || request.operation != 'UPDATE' || (object.spec == oldObject.spec &&
      object.metadata.?labels == oldObject.metadata.?labels &&
      object.metadata.?annotations == oldObject.metadata.?annotations &&
      object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences &&
      object.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/bindings') ==
      oldObject.metadata.?finalizers.orValue([]).filter(f, f != 'picot.dev/bindings'))
    message: an agent writes only the status and the finalizer picot.dev/bindings of an endpoint
  - expression: >-
      !variables.endpoint || (request.operation == 'CREATE' ? object : oldObject).spec.?nodeName.orValue('') == variables.node
    messageExpression: "'node ' + variables.node + ' writes only its own endpoints'"
  - expression: >-
      !variables.endpoint || request.operation == 'UPDATE' ||
      'picot.dev/attachment' in (request.operation == 'CREATE' ? object : oldObject).metadata.?labels.orValue({}) &&
      (request.operation == 'DELETE' || object.metadata.?ownerReferences.orValue([]).exists(o, o.kind == 'Pod'))
    message: an agent creates and deletes only the endpoints of pods that its CNI plugin attaches
  - expression: >-
      !variables.binding || request.operation != 'DELETE' || oldObject.?status.?managingNode.orValue('') == variables.node
    messageExpression: "'node ' + variables.node + ' deletes only the bindings that it manages'"
  - expression: >-
      !(request.resource.resource in ['networks', 'srv6nodes']) ||
      request.resource.resource == 'srv6nodes' && request.?subResource.orValue('') == 'status' && object.metadata.name == variables.node &&
      object.?status.?conditions == oldObject.?status.?conditions && object.?status.?locator == oldObject.?status.?locator &&
      object.?status.?registeredUID == oldObject.?status.?registeredUID
    messageExpression: "'node ' + variables.node + ' writes only status.receives of its own SRv6Node'"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-agent
spec:
  policyName: picot-agent
  validationActions: [Deny]
---
# picot-locator keeps a kubelet from choosing its node's locator. All hosts make every locator
# unreachable, so one node could cut the others off from any prefix outside the cluster. The policy
# also protects the annotations for the node's address, uplink and next hop, so that a kubelet
# cannot move its node's traffic off a network that the administrator chose, such as an encrypted one.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-locator
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      resources: [nodes, nodes/status]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: kubelet
    expression: request.userInfo.username.startsWith('system:node:')
  validations:
  - expression: >-
      ['picot.dev/locator', 'picot.dev/address', 'picot.dev/uplink', 'picot.dev/next-hop'].all(key,
      object.metadata.?annotations[?key].orValue('') ==
      (oldObject == null ? '' : oldObject.metadata.?annotations[?key].orValue('')))
    message: "a kubelet may not change the annotations picot.dev/locator, address, uplink and next-hop: set them as an administrator"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-locator
spec:
  policyName: picot-locator
  validationActions: [Deny]
---
# picot-lease lets an agent take a Lease for its own node only, and write only
# its own node's in picot-nodes. There a holder is the node's name and that of the
# process, since two of one node share the token during an upgrade.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-lease
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchExpressions:
      - key: kubernetes.io/metadata.name
        operator: In
        values: [picot-nodes]
    resourceRules:
    - apiGroups: [coordination.k8s.io]
      apiVersions: ["*"]
      resources: [leases]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: agent
    expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:picot-agent'
  variables:
  - name: node
    expression: >-
      'authentication.kubernetes.io/node-name' in request.userInfo.extra
      ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
  - name: holder
    expression: "has(object.spec.holderIdentity) ? object.spec.holderIdentity : ''"
  validations:
  - expression: >-
      variables.holder == '' || (variables.node != '' && (variables.holder == variables.node ||
      variables.holder.startsWith(variables.node + '/')))
    message: an agent holds a lease only in its own node's name
  - expression: object.metadata.name == variables.node
    message: an agent writes only the lease of its own node
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-lease
spec:
  policyName: picot-lease
  validationActions: [Deny]
---
# picot-in-use refuses changes of a Network that would cut off its endpoints. It reads the
# status that the controller writes. It refuses no deletion, because tools delete objects in any
# order: the finalizer picot.dev/in-use keeps a deleted Network until its last member is gone.
# Any change may repair a Network that the agents reject.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-in-use
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks]
      operations: [UPDATE]
  matchConditions:
  - name: in-use
    expression: oldObject.?status.?conditions.orValue([]).exists(c, c.type == 'InUse' && c.status == 'True')
  - name: protected
    expression: >-
      object.metadata.?annotations[?'picot.dev/allow-disruption'].orValue('') != 'true'
  - name: no-repair
    expression: >-
      !oldObject.status.conditions.exists(c, c.type == 'Ready' && c.reason == 'Invalid')
  variables:
  - name: advice
    expression: >-
      oldObject.status.conditions.filter(c, c.type == 'InUse')[0].message +
      '. Delete their workloads first (of a workload that has left, only its reservation), ' +
      'or annotate the Network with picot.dev/allow-disruption=true'
  # Such a Network takes any subnet, and no guest depends on a lease from picot.
  - name: followsLAN
    expression: >-
      has(object.spec.external) && object.spec.?prefixes.orValue([]).size() == 0 &&
      object.spec.?dhcp.?server.orValue('') == 'Network'
  - name: lostPrefixes
    expression: >-
      oldObject.status.?prefixesInUse.orValue([]).filter(p,
      object.spec.?prefixes != oldObject.spec.?prefixes &&
      !object.spec.?prefixes.orValue([]).exists(q,
      isCIDR(q) && cidr(q).containsIP(cidr(p).ip()) && cidr(q).prefixLength() <= cidr(p).prefixLength()))
  - name: lostGateways
    expression: >-
      oldObject.spec.?gateway.?addresses.orValue([]).filter(a,
      !(a in object.spec.?gateway.?addresses.orValue([])))
  validations:
  - expression: variables.followsLAN || variables.lostPrefixes.size() == 0
    messageExpression: "'prefix ' + variables.lostPrefixes[0] + ' is in use: ' + variables.advice"
  - expression: variables.lostGateways.size() == 0
    messageExpression: "'gateway address ' + variables.lostGateways[0] + ' is in use: ' + variables.advice"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-in-use
spec:
  policyName: picot-in-use
  validationActions: [Deny]
---
# picot-routes refuses routes that contradict the rest of their Network, also those of spec.nat. The CRD
# cannot hold these rules: the API server would estimate their cost for 10,000 routes, and refuse the CRD.
# A long list would cost the API server seconds, so only the agents check it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-routes
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks]
      operations: [CREATE, UPDATE]
  matchConditions:
  - name: few-routes-or-nat
    expression: >-
      (has(object.spec.nat) || has(object.spec.routes) && size(object.spec.routes) <= 256) &&
      (oldObject == null || object.spec != oldObject.spec)
  variables:
  - name: routes
    expression: "has(object.spec.routes) && size(object.spec.routes) <= 256 ? object.spec.routes : []"
  - name: prefixes
    expression: object.spec.?prefixes.orValue([]).map(p, cidr(p))
  - name: gateways
    expression: object.spec.?gateway.?addresses.orValue([]).map(a, ip(a))
  # onLink holds the ranges in which a next hop can be.
  - name: onLink
    expression: >-
      has(object.spec.external) && size(variables.prefixes) == 0 ? [cidr('0.0.0.0/0'), cidr('::/0')] :
      variables.prefixes + (variables.prefixes.exists(p, p.ip().family() == 6) ? [cidr('fe80::/10')] : [])
  # reserved holds the addresses that no host can have: the gateway's, and the first of each prefix.
  - name: reserved
    expression: >-
      variables.gateways + variables.prefixes.filter(p, p.prefixLength() < (p.ip().family() == 4 ? 31 : 127)).map(p, p.ip())
  - name: noGateway
    expression: variables.routes.filter(r, !variables.gateways.exists(a, a.family() == cidr(r.to).ip().family()))
  - name: notRoutable
    expression: >-
      variables.routes.filter(r, [cidr('0.0.0.0/8'), cidr('::/128')].exists(p,
      p.containsIP(cidr(r.to).ip()) && p.prefixLength() <= cidr(r.to).prefixLength()))
  - name: linkLocal
    expression: variables.routes.map(r, cidr(r.to)).filter(p, p.ip().isLinkLocalUnicast())
  - name: overlapsServer
    expression: variables.linkLocal.filter(p, p.containsIP('169.254.192.0') || cidr('169.254.192.0/19').containsIP(p.ip()))
  # The pattern matches the routers' anycast address, and the addresses that are derived from a MAC.
  - name: takenLinkLocal
    expression: >-
      variables.linkLocal.filter(p, p.ip().family() == 6 && (p.prefixLength() < 128 || p.ip() in variables.gateways ||
      string(p.ip()).matches('::$|^fe80::([0-9a-f]+:)?[0-9a-f]*ff:fe[0-9a-f]{2}:[0-9a-f]+$')))
  - name: inside
    expression: >-
      variables.routes.filter(r, variables.prefixes.exists(p,
      p.containsIP(cidr(r.to).ip()) && p.prefixLength() <= cidr(r.to).prefixLength()))
  - name: viaOutside
    expression: variables.routes.filter(r, r.via.exists(a, !variables.onLink.exists(p, p.containsIP(string(a)))))
  - name: viaReserved
    expression: variables.routes.filter(r, r.via.exists(a, ip(a) in variables.reserved))
  - name: twice
    expression: variables.routes.filter(r, !variables.routes.exists_one(q, q.to == r.to))
  - name: nat
    expression: object.spec.?nat.?addresses.orValue([]).map(a, ip(a))
  - name: natTwice
    expression: variables.nat.filter(a, !variables.nat.exists_one(b, a == b))
  - name: natOutside
    expression: variables.nat.filter(a, !variables.prefixes.exists(p, p.containsIP(a)))
  # CEL cannot add to an address. So it becomes a number, and the list holds the size of a prefix of each length up to 30.
  - name: natBroadcast
    expression: >-
      variables.nat.filter(a, a.family() == 4 && [string(a).split('.').map(o, int(o))].exists(o,
      variables.prefixes.exists(p, p.containsIP(a) && p.prefixLength() < 31 &&
      (((o[0] * 256 + o[1]) * 256 + o[2]) * 256 + o[3] + 1) %
      [{{ $size := 4294967296 }}{{ range until 30 }}{{ $size }}, {{ $size = div $size 2 }}{{ end }}{{ $size }}][p.prefixLength()] == 0)))
  - name: natNoHost
    expression: variables.nat.filter(a, a in variables.reserved || a in variables.natBroadcast)
  - name: natNoGateway
    expression: variables.nat.filter(a, !variables.gateways.exists(g, g.family() == a.family()))
  - name: natDefault
    expression: >-
      variables.routes.filter(r, cidr(r.to).prefixLength() == 0 && variables.nat.exists(a, cidr(r.to).containsIP(a)))
  validations:
  - expression: "!has(object.spec.external) || variables.routes.all(r, size(r.via) == 1)"
    message: >-
      spec.routes: with an external port, picot does not choose among next hops: list one, such as the virtual address of your routers
  - expression: has(object.spec.external) || size(variables.noGateway) == 0
    messageExpression: >-
      'spec.routes: the route to ' + variables.noGateway[0].to + ' needs a gateway address of its family: ' +
      'add one to spec.gateway.addresses'
  - expression: size(variables.notRoutable) == 0
    messageExpression: >-
      'spec.routes: routers do not forward packets to ' + variables.notRoutable[0].to + ': ' +
      'remove the route, or write 0.0.0.0/0 or ::/0 for a default route'
  - expression: size(variables.overlapsServer) == 0
    messageExpression: >-
      'spec.routes: ' + string(variables.overlapsServer[0]) + ' overlaps 169.254.192.0/19, the link-local range of the DHCP server of picot: ' +
      'name only the addresses that you need, such as 169.254.169.254/32'
  - expression: size(variables.takenLinkLocal) == 0
    messageExpression: >-
      'spec.routes: ' + string(variables.takenLinkLocal[0]) + ' has link-local addresses of hosts or of the gateway: ' +
      'name one address that no MAC implies, such as fe80::a9fe:a9fe/128'
  - expression: size(variables.inside) == 0
    messageExpression: >-
      'spec.routes: ' + variables.inside[0].to + ' is inside a prefix of the network: ' +
      'remove the route; the gateway reaches the hosts of the network directly'
  - expression: size(variables.viaOutside) == 0
    messageExpression: >-
      'spec.routes: a next hop to ' + variables.viaOutside[0].to + ' is outside spec.prefixes: ' +
      'give the address that the router has in this network'
  - expression: size(variables.viaReserved) == 0
    messageExpression: >-
      'spec.routes: a next hop to ' + variables.viaReserved[0].to + ' is the gateway itself or the first address of a prefix: ' +
      'give the address that the router has in this network'
  - expression: size(variables.twice) == 0
    messageExpression: >-
      'spec.routes: ' + variables.twice[0].to + ' is the destination of two routes: list all its next hops in one route'
  - expression: size(variables.natTwice) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natTwice[0]) + ' is listed twice: list it once'
  - expression: size(variables.natOutside) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natOutside[0]) + ' is outside spec.prefixes: list a free address inside them'
  - expression: size(variables.natNoHost) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natNoHost[0]) + ' is ' +
      (variables.natNoHost[0] in variables.gateways ? 'an address of the gateway' :
      variables.natNoHost[0] in variables.reserved ? 'the first address of a prefix' : 'the broadcast address of a prefix') +
      ': list a free address that a host can have'
  - expression: size(variables.natNoGateway) == 0
    messageExpression: >-
      'spec.nat.addresses: ' + string(variables.natNoGateway[0]) + ' needs a gateway address of its family: ' +
      'add one to spec.gateway.addresses'
  - expression: size(variables.natDefault) == 0
    messageExpression: >-
      'spec.nat.addresses: nat adds a route to ' + variables.natDefault[0].to + ', and spec.routes has one too: ' +
      'remove that route, or the addresses of its family from spec.nat'
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-routes
spec:
  policyName: picot-routes
  validationActions: [Deny]
---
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
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-endpoint-writers
  annotations:
    helm.sh/resource-policy: keep
spec:
  policyName: picot-endpoint-writers
  validationActions: [Deny]
{{- end }}
