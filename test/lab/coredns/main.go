// SPDX-License-Identifier: Apache-2.0

// Command coredns is CoreDNS with only the plugins that test/lab/cluster uses.
//
// Its go.mod names the same versions as that of test/lab/kubernetes wherever both need a module. So the build
// reuses the API server's compiled packages, which saves minutes. Update both files together.
package main

import (
	"github.com/coredns/coredns/coremain"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/kubernetes"
	_ "github.com/coredns/coredns/plugin/ready"
)

func main() { coremain.Run() }
