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
        properties:
          spec:
            type: object
            properties:
              podSelector:
                description: The pods of this namespace that the policy isolates; {} selects all.
                type: object
                x-kubernetes-map-type: atomic
                properties:
                  matchLabels: {type: object, additionalProperties: {type: string}}
                  matchExpressions:
                    type: array
                    items:
                      type: object
                      required: [key, operator]
                      properties:
                        key: {type: string}
                        operator: {type: string}
                        values: {type: array, items: {type: string}}
              policyTypes:
                description: Ingress, Egress or both; by default Ingress, and Egress if there are egress rules.
                type: array
                items: {type: string}
              ingress:
                description: The connections that the pods may accept.
                type: array
                items:
                  type: object
                  properties:
                    ports:
                      description: The destination ports. Without any, the rule covers all ports and protocols.
                      type: array
                      items:
                        type: object
                        properties:
                          protocol: {type: string, description: "TCP, UDP or SCTP; by default TCP."}
                          port:
                            description: A number, or the name of a container's port; by default all ports.
                            x-kubernetes-int-or-string: true
                          endPort: {type: integer, format: int32, description: The last port of a range.}
                    from:
                      description: The other ends. Without any, the rule covers all.
                      type: array
                      items:
                        type: object
                        properties:
                          ipBlock:
                            type: object
                            required: [cidr]
                            properties:
                              cidr: {type: string}
                              except: {type: array, items: {type: string}}
                          namespaceSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            properties:
                              matchLabels: {type: object, additionalProperties: {type: string}}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  required: [key, operator]
                                  properties:
                                    key: {type: string}
                                    operator: {type: string}
                                    values: {type: array, items: {type: string}}
                          podSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            properties:
                              matchLabels: {type: object, additionalProperties: {type: string}}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  required: [key, operator]
                                  properties:
                                    key: {type: string}
                                    operator: {type: string}
                                    values: {type: array, items: {type: string}}
              egress:
                description: The connections that the pods may open.
                type: array
                items:
                  type: object
                  properties:
                    ports:
                      description: The destination ports. Without any, the rule covers all ports and protocols.
                      type: array
                      items:
                        type: object
                        properties:
                          protocol: {type: string, description: "TCP, UDP or SCTP; by default TCP."}
                          port:
                            description: A number, or the name of a container's port; by default all ports.
                            x-kubernetes-int-or-string: true
                          endPort: {type: integer, format: int32, description: The last port of a range.}
                    to:
                      description: The other ends. Without any, the rule covers all.
                      type: array
                      items:
                        type: object
                        properties:
                          ipBlock:
                            type: object
                            required: [cidr]
                            properties:
                              cidr: {type: string}
                              except: {type: array, items: {type: string}}
                          namespaceSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            properties:
                              matchLabels: {type: object, additionalProperties: {type: string}}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  required: [key, operator]
                                  properties:
                                    key: {type: string}
                                    operator: {type: string}
                                    values: {type: array, items: {type: string}}
                          podSelector:
                            type: object
                            x-kubernetes-map-type: atomic
                            properties:
                              matchLabels: {type: object, additionalProperties: {type: string}}
                              matchExpressions:
                                type: array
                                items:
                                  type: object
                                  required: [key, operator]
                                  properties:
                                    key: {type: string}
                                    operator: {type: string}
                                    values: {type: array, items: {type: string}}
