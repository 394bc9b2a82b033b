// SPDX-License-Identifier: Apache-2.0

// Package client is picot's connection to the Kubernetes API server. A [Client] offers:
//
//   - Typed clients, such as [Client.Networks] and [Client.Core]. Use them by default, with [Each]
//     for long lists and with [NewInformer] for a cache.
//   - Requests that take the kind as a [Resource], such as [Client.Patch], for code that handles
//     all kinds alike, such as k8s/writer.
//   - [Client.Reflect] and [Client.Stream] for k8s/source and for bindings, which are too many to keep as
//     API objects.
//
// A Client also knows which of its writes the API server keeps refusing ([Client.Refusals]), and
// whether one of its watches fails ([Client.WatchError]). It notifies its users of a restore of etcd
// ([Client.Restored]). An API server that is starting answers Forbidden to all requests. A Client
// returns an error like that of a server that is down.
//
// Requests other than lists and watches time out after 30 seconds. A connection that falls silent is
// replaced within 6 seconds, and its watches resume without a list. A Client dials once at a time,
// with backoff. Each Client has its own connection, so a program should have one. A Client has no
// rate limit, and is safe for concurrent use.
package client
