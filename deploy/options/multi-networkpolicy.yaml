# Apply this only if the cluster lacks the CRD. Deleting it deletes all policies (docs/guides/policies.md).
# Generated from deploy/chart by scripts/render-chart. DO NOT EDIT.
---
# Source: picot/templates/options/multi-networkpolicy.yaml
# The CRD of the Network Plumbing Working Group's MultiNetworkPolicy, for a cluster that has none.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: multi-networkpolicies.k8s.cni.cncf.io
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names:
    kind: MultiNetworkPolicy
    plural: multi-networkpolicies
    singular: multi-networkpolicy
    shortNames: [multi-policy]
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        description: A NetworkPolicy for the networks in the annotation k8s.v1.cni.cncf.io/policy-for.
        type: object
        x-kubernetes-preserve-unknown-fields: true
        properties:
          spec:
            type: object
            x-kubernetes-preserve-unknown-fields: true
            properties:
              podSelector:
                description: The pods of this namespace that the policy isolates; {} selects all.
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-preserve-unknown-fields: true
                properties:
                  matchLabels:
                    type: object
                    additionalProperties: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                  matchExpressions:
                    type: array
                    items:
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                      required: [key, operator]
                      properties:
                        key:
                          type: string
                          pattern: '^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'
                          not: {pattern: '^[^/]{254}'}
                        operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                        values:
                          type: array
                          items: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                      x-kubernetes-validations:
                      - rule: (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) && self.values.size() > 0)
                        message: want the operator In or NotIn with values, or Exists or DoesNotExist without
                x-kubernetes-validations:
                - rule: '!has(self.matchLabels) || self.matchLabels.all(k, !format.qualifiedName().validate(k).hasValue())'
                  message: each key of matchLabels must be the key of a label, such as app or example.com/app
              policyTypes:
                description: Ingress, Egress or both; by default Ingress, and Egress if there are egress rules.
                type: array
                items: {type: string, enum: [Ingress, Egress]}
                x-kubernetes-validations:
                - {rule: self.size() <= 2, message: want at most two policy types}
              ingress:
                description: The connections that the pods may accept.
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  default: {}
                  properties:
                    ports:
                      description: The destination ports. Without any, the rule covers all ports and protocols.
                      type: array
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        default: {}
                        properties:
                          protocol: {type: string, enum: [TCP, UDP, SCTP], description: "TCP, UDP or SCTP; by default TCP."}
                          port:
                            description: A number without quotes, or the name of a container's port; by default all ports.
                            x-kubernetes-int-or-string: true
                            minimum: 1
                            maximum: 65535
                            maxLength: 15
                            pattern: '^([0-9]+-)*[0-9]*[a-z][a-z0-9]*(-[a-z0-9]+)*$'
                          endPort: {type: integer, format: int32, minimum: 1, maximum: 65535, description: The last port of a range.}
                        x-kubernetes-validations:
                        - rule: '!has(self.endPort) || (has(self.port) && self.port <= self.endPort)'
                          message: endPort needs a number in port, and must not be below it
                    from:
                      description: The other ends. Without any, the rule covers all.
                      type: array
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          ipBlock:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                            required: [cidr]
                            properties:
                              cidr:
                                type: string
                                format: cidr
                                pattern: '^([0-9a-fA-F]{0,4}:)*([0-9a-fA-F]{0,4}|((0|[1-9][0-9]*)\.){3}(0|[1-9][0-9]*))/(0|[1-9][0-9]*)$'
                                not: {pattern: '^(0+:){5}[fF]{4}:|^[0:]*:[fF]{4}:([^:.]+:[^:.]+|[^:]+\.[^:]+)$'}
                              except:
                                type: array
                                items:
                                  type: string
                                  format: cidr
                                  pattern: '^([0-9a-fA-F]{0,4}:)*([0-9a-fA-F]{0,4}|((0|[1-9][0-9]*)\.){3}(0|[1-9][0-9]*))/(0|[1-9][0-9]*)$'
                                  not: {pattern: '^(0+:){5}[fF]{4}:|^[0:]*:[fF]{4}:([^:.]+:[^:.]+|[^:]+\.[^:]+)$'}
                            anyOf: # All prefixes are IPv4, or all are IPv6.
                            - properties: {cidr: {pattern: '^[^:]*$'}, except: {items: {pattern: '^[^:]*$'}}}
                            - properties: {cidr: {pattern: ':'}, except: {items: {pattern: ':'}}}
                          namespaceSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            x-kubernetes-preserve-unknown-fields: true
                            properties:
                              matchLabels:
                                type: object
                                additionalProperties: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  x-kubernetes-preserve-unknown-fields: true
                                  required: [key, operator]
                                  properties:
                                    key:
                                      type: string
                                      pattern: '^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'
                                      not: {pattern: '^[^/]{254}'}
                                    operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                                    values:
                                      type: array
                                      items: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                                  x-kubernetes-validations:
                                  - rule: (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) && self.values.size() > 0)
                                    message: want the operator In or NotIn with values, or Exists or DoesNotExist without
                          podSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            x-kubernetes-preserve-unknown-fields: true
                            properties:
                              matchLabels:
                                type: object
                                additionalProperties: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  x-kubernetes-preserve-unknown-fields: true
                                  required: [key, operator]
                                  properties:
                                    key:
                                      type: string
                                      pattern: '^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'
                                      not: {pattern: '^[^/]{254}'}
                                    operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                                    values:
                                      type: array
                                      items: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                                  x-kubernetes-validations:
                                  - rule: (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) && self.values.size() > 0)
                                    message: want the operator In or NotIn with values, or Exists or DoesNotExist without
                        x-kubernetes-validations:
                        - rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                          message: a peer needs either ipBlock, or podSelector, namespaceSelector or both
              egress:
                description: The connections that the pods may open.
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  default: {}
                  properties:
                    ports:
                      description: The destination ports. Without any, the rule covers all ports and protocols.
                      type: array
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        default: {}
                        properties:
                          protocol: {type: string, enum: [TCP, UDP, SCTP], description: "TCP, UDP or SCTP; by default TCP."}
                          port:
                            description: A number without quotes, or the name of a container's port; by default all ports.
                            x-kubernetes-int-or-string: true
                            minimum: 1
                            maximum: 65535
                            maxLength: 15
                            pattern: '^([0-9]+-)*[0-9]*[a-z][a-z0-9]*(-[a-z0-9]+)*$'
                          endPort: {type: integer, format: int32, minimum: 1, maximum: 65535, description: The last port of a range.}
                        x-kubernetes-validations:
                        - rule: '!has(self.endPort) || (has(self.port) && self.port <= self.endPort)'
                          message: endPort needs a number in port, and must not be below it
                    to:
                      description: The other ends. Without any, the rule covers all.
                      type: array
                      items:
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          ipBlock:
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                            required: [cidr]
                            properties:
                              cidr:
                                type: string
                                format: cidr
                                pattern: '^([0-9a-fA-F]{0,4}:)*([0-9a-fA-F]{0,4}|((0|[1-9][0-9]*)\.){3}(0|[1-9][0-9]*))/(0|[1-9][0-9]*)$'
                                not: {pattern: '^(0+:){5}[fF]{4}:|^[0:]*:[fF]{4}:([^:.]+:[^:.]+|[^:]+\.[^:]+)$'}
                              except:
                                type: array
                                items:
                                  type: string
                                  format: cidr
                                  pattern: '^([0-9a-fA-F]{0,4}:)*([0-9a-fA-F]{0,4}|((0|[1-9][0-9]*)\.){3}(0|[1-9][0-9]*))/(0|[1-9][0-9]*)$'
                                  not: {pattern: '^(0+:){5}[fF]{4}:|^[0:]*:[fF]{4}:([^:.]+:[^:.]+|[^:]+\.[^:]+)$'}
                            anyOf: # All prefixes are IPv4, or all are IPv6.
                            - properties: {cidr: {pattern: '^[^:]*$'}, except: {items: {pattern: '^[^:]*$'}}}
                            - properties: {cidr: {pattern: ':'}, except: {items: {pattern: ':'}}}
                          namespaceSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            x-kubernetes-preserve-unknown-fields: true
                            properties:
                              matchLabels:
                                type: object
                                additionalProperties: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  x-kubernetes-preserve-unknown-fields: true
                                  required: [key, operator]
                                  properties:
                                    key:
                                      type: string
                                      pattern: '^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'
                                      not: {pattern: '^[^/]{254}'}
                                    operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                                    values:
                                      type: array
                                      items: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                                  x-kubernetes-validations:
                                  - rule: (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) && self.values.size() > 0)
                                    message: want the operator In or NotIn with values, or Exists or DoesNotExist without
                          podSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            x-kubernetes-preserve-unknown-fields: true
                            properties:
                              matchLabels:
                                type: object
                                additionalProperties: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  x-kubernetes-preserve-unknown-fields: true
                                  required: [key, operator]
                                  properties:
                                    key:
                                      type: string
                                      pattern: '^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'
                                      not: {pattern: '^[^/]{254}'}
                                    operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                                    values:
                                      type: array
                                      items: {type: string, default: "", maxLength: 63, pattern: '^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'}
                                  x-kubernetes-validations:
                                  - rule: (self.operator == 'In' || self.operator == 'NotIn') == (has(self.values) && self.values.size() > 0)
                                    message: want the operator In or NotIn with values, or Exists or DoesNotExist without
                        x-kubernetes-validations:
                        - rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                          message: a peer needs either ipBlock, or podSelector, namespaceSelector or both
---
# Source: picot/templates/options/multi-networkpolicy.yaml
# picot-multi-networkpolicies makes the checks that the CRD cannot make. A check that exceeds the API server's budget is
# skipped, so that no valid policy is refused. If such a policy is invalid, the nodes isolate its pods.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: picot-multi-networkpolicies
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
    - apiGroups: [k8s.cni.cncf.io]
      apiVersions: ["*"]
      resources: [multi-networkpolicies]
      operations: [CREATE, UPDATE]
  variables:
  - name: objectEntries
    expression: >-
      object.metadata.?annotations[?'k8s.v1.cni.cncf.io/policy-for'].orValue('').split(',', 257).map(e, e.trim()).filter(e, e != '')
      .map(e, e.contains('/') ? e : request.namespace + '/' + e)
  - name: objectRoot
    expression: "object == null ? {} : dyn(object)"
  - name: objectSpec
    expression: variables.objectRoot.?spec.orValue({})
  - name: objectIngress
    expression: variables.objectSpec.?ingress.orValue([])
  - name: objectEgress
    expression: variables.objectSpec.?egress.orValue([])
  - name: objectPorts
    expression: (variables.objectIngress + variables.objectEgress).map(r, has(r.ports), r.ports)
  - name: objectPeers
    expression: variables.objectIngress.map(r, has(r.from), r.from) + variables.objectEgress.map(r, has(r.to), r.to)
  - name: objectBlocks
    expression: variables.objectPeers.map(l, l.map(p, has(p.ipBlock), p.ipBlock))
  - name: objectSelectors
    expression: >-
      variables.objectPeers.map(l, l.map(p, has(p.podSelector), p.podSelector) + l.map(p, has(p.namespaceSelector), p.namespaceSelector)) +
      [[variables.objectSpec.?podSelector.orValue({})]]
  - name: objectTerms # for each selector, its number of labels and expressions, and its number of values
    expression: >-
      variables.objectSelectors.map(l, l.map(s, [size(s.?matchLabels.orValue({})) + size(s.?matchExpressions.orValue([])),
      size(s.?matchExpressions.orValue([])) > 64 ? 0 : s.?matchExpressions.orValue([]).map(e, size(e.?values.orValue([]))).sum()]))
  - name: objectFits
    expression: >-
      size(variables.objectIngress) + size(variables.objectEgress) <= 10000 && variables.objectPeers.map(l, size(l)).sum() <= 11000 &&
      size(variables.objectIngress) + size(variables.objectEgress) + variables.objectPorts.map(l, size(l)).sum() +
      variables.objectBlocks.map(l, l.map(b, 1 + size(b.?except.orValue([]))).sum()).sum() +
      variables.objectTerms.map(l, l.map(t, t[0] + t[1]).sum()).sum() <= 10000
  - name: oldObjectEntries
    expression: >-
      oldObject.metadata.?annotations[?'k8s.v1.cni.cncf.io/policy-for'].orValue('').split(',', 257).map(e, e.trim()).filter(e, e != '')
      .map(e, e.contains('/') ? e : request.namespace + '/' + e)
  - name: oldObjectRoot
    expression: "oldObject == null ? {} : dyn(oldObject)"
  - name: oldObjectSpec
    expression: variables.oldObjectRoot.?spec.orValue({})
  - name: oldObjectIngress
    expression: variables.oldObjectSpec.?ingress.orValue([])
  - name: oldObjectEgress
    expression: variables.oldObjectSpec.?egress.orValue([])
  - name: oldObjectPorts
    expression: (variables.oldObjectIngress + variables.oldObjectEgress).map(r, has(r.ports), r.ports)
  - name: oldObjectPeers
    expression: variables.oldObjectIngress.map(r, has(r.from), r.from) + variables.oldObjectEgress.map(r, has(r.to), r.to)
  - name: oldObjectBlocks
    expression: variables.oldObjectPeers.map(l, l.map(p, has(p.ipBlock), p.ipBlock))
  - name: oldObjectSelectors
    expression: >-
      variables.oldObjectPeers.map(l, l.map(p, has(p.podSelector), p.podSelector) + l.map(p, has(p.namespaceSelector), p.namespaceSelector)) +
      [[variables.oldObjectSpec.?podSelector.orValue({})]]
  - name: oldObjectTerms # for each selector, its number of labels and expressions, and its number of values
    expression: >-
      variables.oldObjectSelectors.map(l, l.map(s, [size(s.?matchLabels.orValue({})) + size(s.?matchExpressions.orValue([])),
      size(s.?matchExpressions.orValue([])) > 64 ? 0 : s.?matchExpressions.orValue([]).map(e, size(e.?values.orValue([]))).sum()]))
  - name: oldObjectFits
    expression: >-
      size(variables.oldObjectIngress) + size(variables.oldObjectEgress) <= 10000 && variables.oldObjectPeers.map(l, size(l)).sum() <= 11000 &&
      size(variables.oldObjectIngress) + size(variables.oldObjectEgress) + variables.oldObjectPorts.map(l, size(l)).sum() +
      variables.oldObjectBlocks.map(l, l.map(b, 1 + size(b.?except.orValue([]))).sum()).sum() +
      variables.oldObjectTerms.map(l, l.map(t, t[0] + t[1]).sum()).sum() <= 10000
  validations:
  - expression: >-
      (size(variables.objectEntries) > 0) ||
      oldObject != null && !(size(variables.oldObjectEntries) > 0)
    message: "the annotation k8s.v1.cni.cncf.io/policy-for is missing or empty: list the Networks or NetworkAttachmentDefinitions of the policy"
  - expression: >-
      (!variables.objectFits || [[variables.objectEntries]].all(x, x.all(x, x.all(e, e.matches('^[^/]{1,63}/[^/]{1,253}$') && e.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'))))) ||
      oldObject != null && !(!variables.oldObjectFits || [[variables.oldObjectEntries]].all(x, x.all(x, x.all(e, e.matches('^[^/]{1,63}/[^/]{1,253}$') && e.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')))))
    message: "an entry is invalid in the annotation k8s.v1.cni.cncf.io/policy-for: write NAME or NAMESPACE/NAME in lower case, and separate several with commas"
    messageExpression: >-
      'an entry is invalid in the annotation k8s.v1.cni.cncf.io/policy-for: write NAME or NAMESPACE/NAME in lower case, and separate several with commas'.replace('an entry',
      strings.quote(([[variables.objectEntries]].map(x, x.map(x, size(x) > 1000 ? [] : x.filter(e, !(e.matches('^[^/]{1,63}/[^/]{1,253}$') && e.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      (size(variables.objectEntries) <= 64 || variables.objectEntries.map(e, 1.0 / double(size(variables.objectEntries.filter(f, f == e)))).sum() < 64.5) ||
      oldObject != null && !(size(variables.oldObjectEntries) <= 64 || variables.oldObjectEntries.map(e, 1.0 / double(size(variables.oldObjectEntries.filter(f, f == e)))).sum() < 64.5)
    message: "the annotation k8s.v1.cni.cncf.io/policy-for has more than 64 entries: split the policy"
  - expression: >-
      (variables.objectFits) ||
      oldObject != null && !(variables.oldObjectFits)
    message: "spec has more than 10000 rules, ports, prefixes and terms of selectors: use fewer and wider ones"
  - expression: >-
      (!variables.objectFits || variables.objectPeers.map(l, size(l)).sum() - variables.objectBlocks.map(l, size(l)).sum() <= 1000) ||
      oldObject != null && !(!variables.oldObjectFits || variables.oldObjectPeers.map(l, size(l)).sum() - variables.oldObjectBlocks.map(l, size(l)).sum() <= 1000)
    message: "spec has more than 1000 peers with selectors: use fewer and wider ones"
  - expression: >-
      (!variables.objectFits || variables.objectTerms.all(l, l.all(t, t[0] <= 64 && t[1] <= 1000))) ||
      oldObject != null && !(!variables.oldObjectFits || variables.oldObjectTerms.all(l, l.all(t, t[0] <= 64 && t[1] <= 1000)))
    message: "a selector has more than 64 labels and expressions, or more than 1000 values: give the pods or namespaces a common label"
  - expression: >-
      !(variables.objectFits) || variables.objectRoot.all(e, e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || variables.oldObjectFits && e in variables.oldObjectRoot)
    message: "an entry is not a field of a MultiNetworkPolicy: write one of apiVersion, kind, metadata, spec, status"
    messageExpression: >-
      'an entry is not a field of a MultiNetworkPolicy: write one of apiVersion, kind, metadata, spec, status'.replace('an entry',
      strings.quote((size(variables.objectRoot) > 1000 ? [] : variables.objectRoot.filter(e, !(e in ['apiVersion', 'kind', 'metadata', 'spec', 'status'] || variables.oldObjectFits && e in variables.oldObjectRoot)))[0]))
  - expression: >-
      (!has(variables.objectRoot.status) || variables.objectRoot.status == null || variables.objectRoot.status == {}) ||
      oldObject != null && !(!has(variables.oldObjectRoot.status) || variables.oldObjectRoot.status == null || variables.oldObjectRoot.status == {})
    message: "status must be empty: move the fields of the policy to spec, and remove the others"
  - expression: >-
      !(variables.objectFits) || variables.objectSpec.all(e, e in ['podSelector', 'policyTypes', 'ingress', 'egress'] || variables.oldObjectFits && e in variables.oldObjectSpec)
    message: "an entry is not a field of spec: write one of podSelector, policyTypes, ingress, egress"
    messageExpression: >-
      'an entry is not a field of spec: write one of podSelector, policyTypes, ingress, egress'.replace('an entry',
      strings.quote((size(variables.objectSpec) > 1000 ? [] : variables.objectSpec.filter(e, !(e in ['podSelector', 'policyTypes', 'ingress', 'egress'] || variables.oldObjectFits && e in variables.oldObjectSpec)))[0]))
  - expression: >-
      !(variables.objectFits) || variables.objectIngress.all(x, x.all(e, e in ['from', 'ports'] || variables.oldObjectFits && variables.oldObjectIngress.exists(x, e in x)))
    message: "an entry is not a field of an ingress rule: write one of from, ports"
    messageExpression: >-
      'an entry is not a field of an ingress rule: write one of from, ports'.replace('an entry',
      strings.quote((variables.objectIngress.map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['from', 'ports'] || variables.oldObjectFits && variables.oldObjectIngress.exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(variables.objectFits) || variables.objectEgress.all(x, x.all(e, e in ['to', 'ports'] || variables.oldObjectFits && variables.oldObjectEgress.exists(x, e in x)))
    message: "an entry is not a field of an egress rule: write one of to, ports"
    messageExpression: >-
      'an entry is not a field of an egress rule: write one of to, ports'.replace('an entry',
      strings.quote((variables.objectEgress.map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['to', 'ports'] || variables.oldObjectFits && variables.oldObjectEgress.exists(x, e in x)))).filter(f, size(f) > 0))[0][0]))
  - expression: >-
      !(variables.objectFits) || variables.objectPorts.all(x, x.all(x, x.all(e, e in ['port', 'protocol', 'endPort'] || variables.oldObjectFits && variables.oldObjectPorts.exists(x, x.exists(x, e in x)))))
    message: "an entry is not a field of a port: write one of port, protocol, endPort"
    messageExpression: >-
      'an entry is not a field of a port: write one of port, protocol, endPort'.replace('an entry',
      strings.quote((variables.objectPorts.map(x, x.map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['port', 'protocol', 'endPort'] || variables.oldObjectFits && variables.oldObjectPorts.exists(x, x.exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(variables.objectFits) || variables.objectPeers.all(x, x.all(x, x.all(e, e in ['ipBlock', 'podSelector', 'namespaceSelector'] || variables.oldObjectFits && variables.oldObjectPeers.exists(x, x.exists(x, e in x)))))
    message: "an entry is not a field of a peer: write one of ipBlock, podSelector, namespaceSelector"
    messageExpression: >-
      'an entry is not a field of a peer: write one of ipBlock, podSelector, namespaceSelector'.replace('an entry',
      strings.quote((variables.objectPeers.map(x, x.map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['ipBlock', 'podSelector', 'namespaceSelector'] || variables.oldObjectFits && variables.oldObjectPeers.exists(x, x.exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(variables.objectFits) || variables.objectBlocks.all(x, x.all(x, x.all(e, e in ['cidr', 'except'] || variables.oldObjectFits && variables.oldObjectBlocks.exists(x, x.exists(x, e in x)))))
    message: "an entry is not a field of ipBlock: write one of cidr, except"
    messageExpression: >-
      'an entry is not a field of ipBlock: write one of cidr, except'.replace('an entry',
      strings.quote((variables.objectBlocks.map(x, x.map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['cidr', 'except'] || variables.oldObjectFits && variables.oldObjectBlocks.exists(x, x.exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(variables.objectFits) || variables.objectSelectors.all(x, x.all(x, x.all(e, e in ['matchLabels', 'matchExpressions'] || variables.oldObjectFits && variables.oldObjectSelectors.exists(x, x.exists(x, e in x)))))
    message: "an entry is not a field of a selector: write one of matchLabels, matchExpressions"
    messageExpression: >-
      'an entry is not a field of a selector: write one of matchLabels, matchExpressions'.replace('an entry',
      strings.quote((variables.objectSelectors.map(x, x.map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['matchLabels', 'matchExpressions'] || variables.oldObjectFits && variables.oldObjectSelectors.exists(x, x.exists(x, e in x))))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      !(variables.objectFits) || variables.objectSelectors.all(x, x.all(x, x.?matchExpressions.orValue([]).all(x, x.all(e, e in ['key', 'operator', 'values'] || variables.oldObjectFits && variables.oldObjectSelectors.exists(x, x.exists(x, x.?matchExpressions.orValue([]).exists(x, e in x)))))))
    message: "an entry is not a field of matchExpressions: write one of key, operator, values"
    messageExpression: >-
      'an entry is not a field of matchExpressions: write one of key, operator, values'.replace('an entry',
      strings.quote((variables.objectSelectors.map(x, x.map(x, x.?matchExpressions.orValue([]).map(x, size(x) > 1000 ? [] : x.filter(e, !(e in ['key', 'operator', 'values'] || variables.oldObjectFits && variables.oldObjectSelectors.exists(x, x.exists(x, x.?matchExpressions.orValue([]).exists(x, e in x)))))).filter(f, size(f) > 0)).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0][0]))
  - expression: >-
      (!variables.objectFits || variables.objectBlocks.all(x, x.all(x, x.?except.orValue([]).all(e, cidr(x.cidr).containsIP(cidr(e).ip()) && cidr(e).prefixLength() > cidr(x.cidr).prefixLength())))) ||
      oldObject != null && !(!variables.oldObjectFits || variables.oldObjectBlocks.all(x, x.all(x, x.?except.orValue([]).all(e, cidr(x.cidr).containsIP(cidr(e).ip()) && cidr(e).prefixLength() > cidr(x.cidr).prefixLength()))))
    message: "an entry in ipBlock.except is not a part of cidr: write a smaller prefix inside cidr"
    messageExpression: >-
      'an entry in ipBlock.except is not a part of cidr: write a smaller prefix inside cidr'.replace('an entry',
      strings.quote((variables.objectBlocks.map(x, x.map(x, size(x.?except.orValue([])) > 1000 ? [] : x.?except.orValue([]).filter(e, !(cidr(x.cidr).containsIP(cidr(e).ip()) && cidr(e).prefixLength() > cidr(x.cidr).prefixLength()))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      (!variables.objectFits || variables.objectSelectors.all(x, x.all(x, x.?matchLabels.orValue({}).all(e, !format.qualifiedName().validate(e).hasValue())))) ||
      oldObject != null && !(!variables.oldObjectFits || variables.oldObjectSelectors.all(x, x.all(x, x.?matchLabels.orValue({}).all(e, !format.qualifiedName().validate(e).hasValue()))))
    message: "an entry in matchLabels is not the key of a label: write one such as app or example.com/app"
    messageExpression: >-
      'an entry in matchLabels is not the key of a label: write one such as app or example.com/app'.replace('an entry',
      strings.quote((variables.objectSelectors.map(x, x.map(x, size(x.?matchLabels.orValue({})) > 1000 ? [] : x.?matchLabels.orValue({}).filter(e, !(!format.qualifiedName().validate(e).hasValue()))).filter(f, size(f) > 0)).filter(f, size(f) > 0))[0][0][0]))
  - expression: >-
      (oldObject != null && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('') == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')) ||
      !object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').matches('"(matchLabels|podLabels)":[{][^{}]*":null[,}]')
    message: >-
      a label in matchLabels or podLabels has no value, and kubectl apply would drop it: write KEY: VALUE with a space
      after the colon, or "" for an empty value
  - expression: >-
      (oldObject != null && object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('') == oldObject.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')) ||
      object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').find('"spec":[{].*').findAll('"[^"\\\\]*":null').map(f, f.split('"')[1]).all(e, e in ['cidr', 'egress', 'endPort', 'except', 'from', 'ingress', 'ipBlock', 'key', 'matchExpressions', 'matchLabels', 'namespaceSelector', 'operator', 'podSelector', 'policyTypes', 'port', 'ports', 'protocol', 'spec', 'status', 'to', 'values'])
    message: "an entry has no value, and kubectl apply would drop it: write KEY: VALUE with a space after the colon, or remove it"
    messageExpression: >-
      'an entry has no value, and kubectl apply would drop it: write KEY: VALUE with a space after the colon, or remove it'.replace('an entry',
      strings.quote((size(object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').find('"spec":[{].*').findAll('"[^"\\\\]*":null').map(f, f.split('"')[1])) > 1000 ? [] : object.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('').find('"spec":[{].*').findAll('"[^"\\\\]*":null').map(f, f.split('"')[1]).filter(e, !(e in ['cidr', 'egress', 'endPort', 'except', 'from', 'ingress', 'ipBlock', 'key', 'matchExpressions', 'matchLabels', 'namespaceSelector', 'operator', 'podSelector', 'policyTypes', 'port', 'ports', 'protocol', 'spec', 'status', 'to', 'values'])))[0]))
---
# Source: picot/templates/options/multi-networkpolicy.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: picot-multi-networkpolicies
spec:
  policyName: picot-multi-networkpolicies
  validationActions: [Deny]
