// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"errors"
	"testing"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
)

// For any input, the parser returns either a valid call or an error with a code of the CNI specification.
func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"cniVersion": "1.1.0", "name": "n", "network": "red", "runtimeConfig": {"ips": ["10.0.0.1"]}}`), "IgnoreUnknown=1;K8S_POD_NAME=a")
	f.Fuzz(func(t *testing.T, config []byte, args string) {
		c, err := parse(&skel.CmdArgs{StdinData: config, Args: args})
		if _, coded := errors.AsType[*types.Error](err); !coded && (err != nil || c.id == "" || c.runDir == "") {
			t.Fatalf("got the call %+v and the error %v, want a complete call or a CNI error", c, err)
		}
	})
}
