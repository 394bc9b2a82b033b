// SPDX-License-Identifier: Apache-2.0

// Command picot-cni is the CNI plugin "picot". The container runtime executes it; install it as
// /opt/cni/bin/picot. docs/reference/cni.md describes its configuration and errors.
package main

import "picot.dev/picot/k8s/cni/plugin"

func main() { plugin.Main() }
