# Allows the tenant that owns the namespace acme to create the Networks acme-1 to acme-3
# (docs/guides/tenants.md#let-tenants-create-networks). A ClusterRole restricts the names of the Networks, and an admission
# policy restricts their contents. A second policy restricts the addresses of the tenant's Services. Both serve all
# tenants. Never delete them while a tenant has such a role.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: tenant-networks}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [picot.dev]
      apiVersions: ["*"]
      resources: [networks, networks/status]
      operations: [CREATE, UPDATE, DELETE]
  matchConditions:
  # The policy does not apply to users who may change Networks of any name: administrators, picot's
  # controller and the garbage collector.
  - name: tenant
    expression: >-
      !authorizer.group('picot.dev').resource('networks').check('patch').allowed() &&
      !authorizer.group('picot.dev').resource('networks').check('update').allowed()
  variables:
  # Adjust the variables ranges, maxMTU and maxRate for your cluster. The ranges must not overlap the
  # addresses of your nodes, pods, Services or LAN.
  - name: ranges
    expression: "['10.200.0.0/16', 'fd00:200::/32']"
  - name: maxMTU
    expression: "1500"
  # The highest rate limit that a tenant may set for its pods and VMs, in bits per second.
  - name: maxRate
    expression: "'1G'"
  # The policy rejects every field of spec that is not listed here, including fields that a later release
  # adds.
  - name: allowed
    expression: >-
      ['namespaceSelector', 'namespaceSelector.matchLabels', 'attachmentDefinitions',
      'prefixes', 'allocation', 'allocation.ranges', 'allocation.exclude',
      'gateway', 'gateway.addresses', 'gateway.mac', 'nat', 'nat.addresses',
      'dhcp', 'dhcp.dnsServers', 'dhcp.searchDomains', 'dhcp.leaseSeconds', 'dhcp.server', 'dhcp.routerAdvertisements',
      'bandwidth', 'bandwidth.ingress', 'bandwidth.egress',
      'mtu', 'multicast', 'portDriver', 'portSecurity']
  - name: forbidden
    expression: >-
      {'external': 'it reaches the LAN and the nodes',
      'namespaceSelector.matchExpressions': 'it can select other namespaces',
      'id': 'it can collide with another Network',
      'grants': 'it gives pods more rights on their node',
      'routes': 'it needs a router, which an administrator must choose',
      'learning': 'it limits the writes to the API server',
      'isolation': 'tenants filter with a MultiNetworkPolicy'}
  # The rules also apply to the stored version of the Network. Otherwise, a tenant could take over or
  # delete a Network that an administrator has created or extended, and that other workloads use.
  - name: networks
    expression: "[dyn(object), dyn(oldObject)].filter(n, n != null)"
  - name: name
    expression: variables.networks[0].metadata.name
  # The owner's namespace is the Network's name without its last number. For example, the Network a-1
  # belongs to the namespace a, and a-1-1 belongs to a-1.
  - name: owner
    expression: >-
      variables.name.matches('-[0-9]+$') ? variables.name.substring(0, variables.name.lastIndexOf('-')) : ''
  # The fields that are set, such as dhcp and dhcp.server.
  - name: fields
    expression: >-
      variables.networks.map(n, n.spec.map(f,
      type(n.spec[f]) == map ? f + n.spec[f].map(inner, ' ' + f + '.' + inner).join() : f
      ).join(' ')).join(' ').split(' ')
  - name: refused
    expression: variables.fields.filter(f, !(f in variables.allowed))
  validations:
  - expression: request.?subResource.orValue('') == ''
    message: only picot writes the status of a Network
  - expression: >-
      variables.owner != '' &&
      authorizer.group('picot.dev').resource('networks').name(variables.name).check('patch').allowed() &&
      authorizer.group('').resource('pods').namespace(variables.owner).check('create').allowed()
    message: "metadata.name: use a name from your role. It must be NAMESPACE-NUMBER, and you must be allowed to create pods in NAMESPACE"
  - expression: size(variables.refused) == 0
    messageExpression: >-
      'spec.' + variables.refused[0] + ': only an administrator may write a Network that has this field: ' +
      variables.forbidden[?variables.refused[0]].orValue('the policy does not know it')
  - expression: >-
      variables.networks.all(n, n.spec.namespaceSelector.?matchLabels.orValue({}) == {'kubernetes.io/metadata.name': variables.owner})
    messageExpression: >-
      'spec.namespaceSelector: you may write only a Network with {matchLabels: {kubernetes.io/metadata.name: ' + variables.owner + '}}'
  # The API server sets defaults for these fields, so the policy cannot forbid them. It requires the
  # default values instead.
  - expression: >-
      variables.networks.all(n,
      n.spec.portSecurity == 'MACAndIP' && n.spec.portDriver == 'Auto' &&
      n.spec.?gateway.?mac.orValue('02:70:69:63:6f:74') == '02:70:69:63:6f:74' &&
      n.spec.?dhcp.?server.orValue('Picot') == 'Picot' &&
      n.spec.?dhcp.?routerAdvertisements.orValue('Picot') == 'Picot')
    message: you may write only a Network with the defaults of portSecurity, portDriver, gateway.mac, dhcp.server and dhcp.routerAdvertisements
  # Prefixes are required, because a Network without prefixes accepts addresses from any subnet.
  - expression: object == null || size(object.spec.?prefixes.orValue([])) > 0
    messageExpression: "'spec.prefixes: list at least one prefix inside ' + variables.ranges.join(' or ')"
  - expression: >-
      object == null || object.spec.?prefixes.orValue([]).all(p, variables.ranges.exists(r,
      cidr(r).containsIP(cidr(p).ip()) && cidr(r).prefixLength() <= cidr(p).prefixLength()))
    messageExpression: "'spec.prefixes: choose prefixes inside ' + variables.ranges.join(' or ')"
  - expression: object == null || object.spec.mtu >= 1280 && object.spec.mtu <= variables.maxMTU
    messageExpression: "'spec.mtu: choose 1280 to ' + string(variables.maxMTU)"
  # Both directions are required, because an omitted direction is unlimited.
  - expression: >-
      object == null ||
      [object.spec.?bandwidth.?ingress.orValue(''), object.spec.?bandwidth.?egress.orValue('')].all(rate,
      rate != '' && !quantity(rate).isGreaterThan(quantity(variables.maxRate)))
    messageExpression: "'spec.bandwidth: set both ingress and egress, each to at most ' + variables.maxRate"
  # With this metadata, a tenant could remove a Network that is still in use, or block a deletion.
  - expression: >-
      variables.networks.all(n,
      n.metadata.?annotations.orValue({}).all(key, !key.startsWith('picot.dev/')) &&
      n.metadata.?labels.orValue({}).all(key, !key.startsWith('picot.dev/')) &&
      !has(n.metadata.ownerReferences))
    message: only an administrator may write a Network that has ownerReferences, or labels or annotations of picot.dev
  - expression: >-
      object == null ||
      object.metadata.?finalizers.orValue([]) == (oldObject == null ? [] : oldObject.metadata.?finalizers.orValue([]))
    message: "metadata.finalizers: leave them unchanged. To remove a Network, delete its members"
  # Only background deletion is allowed. Other propagation policies would orphan the Network's FDBEntries
  # and Neighbors, or delete them while they are in use.
  - expression: >-
      object != null || dyn(request).options.?propagationPolicy.orValue('Background') == 'Background' &&
      !dyn(request).options.?orphanDependents.orValue(false)
    message: delete the Network without --cascade
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: tenant-networks}
spec:
  policyName: tenant-networks
  validationActions: [Deny]
---
# kube-proxy redirects the external addresses of a Service in the whole cluster. With an address of its choice, a tenant
# could intercept the traffic of others (CVE-2020-8554), or get past the filter of the routers of spec.nat.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: tenant-services}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      resources: [services, services/status]
      operations: [CREATE, UPDATE]
  validations:
  # An address that an administrator has set may stay, so that controllers can still update such a Service.
  - expression: >-
      object.spec.?externalIPs.orValue([]).all(ip, oldObject != null && ip in oldObject.spec.?externalIPs.orValue([])) ||
      ['patch', 'update'].exists(verb, authorizer.group('picot.dev').resource('networks').check(verb).allowed())
    message: "spec.externalIPs: only an administrator may add an address. Use a Service of the type LoadBalancer or NodePort"
  # The controller of a load balancer has this right in all namespaces.
  - expression: >-
      request.?subResource.orValue('') != 'status' ||
      ['patch', 'update'].exists(verb, authorizer.group('').resource('services').subresource('status').check(verb).allowed()) ||
      object.status.?loadBalancer == oldObject.status.?loadBalancer
    message: "status.loadBalancer: only the cluster's load balancer assigns an address"
---
# Create a separate copy of the remaining objects for each tenant.
apiVersion: v1
kind: Namespace
metadata:
  name: acme
  # This level forbids hostNetwork, with which a pod could reach the node.
  labels: {pod-security.kubernetes.io/enforce: baseline}
---
# The binding selects the namespace by its name, because that is the only label that a tenant can never change.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: acme-services}
spec:
  policyName: tenant-services
  validationActions: [Deny]
  matchResources:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: acme}}
---
# The quota limits NetworkEndpoints as well as pods. Otherwise, one pod with VLAN trunks could use all
# ports of its node. In addition, each reservation (an endpoint that retains a workload's addresses)
# occupies an address.
apiVersion: v1
kind: ResourceQuota
metadata: {name: members, namespace: acme}
spec:
  hard: {pods: "20", count/networkendpoints.picot.dev: "60"}
---
# The list in resourceNames also limits the number of the tenant's Networks. Never omit it: the policy
# treats a user who may patch all Networks as an administrator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: acme-networks}
rules:
- apiGroups: [picot.dev]
  resources: [networks]
  resourceNames: [acme-1, acme-2, acme-3]
  verbs: [get, list, watch, create, patch, delete]
