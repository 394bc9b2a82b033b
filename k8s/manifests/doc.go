// SPDX-License-Identifier: Apache-2.0

// Package manifests reads the desired state from a directory of YAML files. Labs and single
// machines use such a directory instead of a Kubernetes API server.
//
// Package yamlfile reads the directory as kubectl apply -f DIR does. The default namespace is "default". The kinds
// Node and UplinkState, which "picot-gateway" reads, are skipped.
//
// Decoding is strict. Each error has a file, line, object, field, reason and remedy:
//
//   - An invalid object keeps its last valid state, as if an API server had refused the update.
//   - A policy has no last valid state. If it is invalid, it isolates its pods and allows nothing.
//   - A file is refused if it cannot be read or parsed, or if the kind or name of one of its objects is unclear. It
//     keeps its last accepted content, or is left out if it is new.
//   - While a file is refused, no policy is lifted and no endpoint is added, because the file may hold a policy.
//   - If two objects have the same name, the first stays in effect. k8s/resolve decides conflicts
//     over IDs, locators, MACs, addresses and devices.
//   - If the directory is missing, the objects stay. Deleting a file deletes its objects.
//
// These rules depend on earlier reads only through [Accepted], which a [Store] keeps for the next process.
//
// [Load] reads the directory once. [Watch] follows it with inotify, and also polls for changes
// that inotify misses, such as those on network file systems or behind symbolic links. Callers
// must not change the maps of a returned State.
package manifests
