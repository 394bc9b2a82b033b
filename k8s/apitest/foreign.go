// SPDX-License-Identifier: Apache-2.0

package apitest

import "testing"

// foreignPolicyCRD checks only the types of the fields, like the CRD of the Network Plumbing Working Group.
const foreignPolicyCRD = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: multi-networkpolicies.k8s.cni.cncf.io}
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names: {plural: multi-networkpolicies, singular: multi-networkpolicy, kind: MultiNetworkPolicy}
  versions:
  - name: v1beta1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              policyTypes: &strings {type: array, items: {type: string}}
              podSelector: &selector
                type: object
                properties:
                  matchLabels: {type: object, additionalProperties: {type: string}}
                  matchExpressions:
                    type: array
                    items:
                      type: object
                      required: [key, operator]
                      properties: {key: {type: string}, operator: {type: string}, values: *strings}
              ingress:
                type: array
                items:
                  type: object
                  properties:
                    ports: &ports
                      type: array
                      items:
                        type: object
                        properties:
                          protocol: {type: string}
                          port: {x-kubernetes-int-or-string: true}
                          endPort: {type: integer, format: int32}
                    from: &peers
                      type: array
                      items:
                        type: object
                        properties:
                          ipBlock: {type: object, required: [cidr], properties: {cidr: {type: string}, except: *strings}}
                          namespaceSelector: *selector
                          podSelector: *selector
              egress:
                type: array
                items: {type: object, properties: {ports: *ports, to: *peers}}
`

// InstallForeignPolicies is like InstallPolicies, but its CRD accepts invalid policies, as another project's does.
func (s *Server) InstallForeignPolicies(t testing.TB) {
	t.Helper()
	s.Apply(t, foreignPolicyCRD)
	s.waitServed(t, Policies)
	s.WaitForPolicies(t) // a server of a Pool may still enforce the deleted policy of an earlier InstallPolicies
}
