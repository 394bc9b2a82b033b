// SPDX-License-Identifier: Apache-2.0

// Package apitest starts a real kube-apiserver for a test, with picot's CRDs, RBAC rules and admission
// policies. Only tests import this package.
//
// Like envtest, it runs the programs kube-apiserver and etcd of the directory KUBEBUILDER_ASSETS.
// TEST_ASSET_KUBE_APISERVER and TEST_ASSET_ETCD each override the path of one program. Without these
// variables it runs those that "make apiserver" has built.
package apitest
