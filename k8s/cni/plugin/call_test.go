// SPDX-License-Identifier: Apache-2.0

package plugin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"

	"picot.dev/picot/internal/control"
)

func TestBusyAgentGetsMoreTimeThanAMissingOne(t *testing.T) {
	for name, c := range map[string]struct {
		listensAfter, requestTakes time.Duration
		want                       string
		within                     time.Duration
	}{
		"upgrade":                 {500 * time.Millisecond, 0, "<nil>", time.Second},
		"busy agent":              {0, 2 * time.Second, "<nil>", 2 * time.Second},
		"hung agent":              {0, time.Hour, "ask the agent", 3 * time.Second},
		"no agent":                {time.Hour, 0, "no agent answers", time.Second},
		"no agent on a busy node": {time.Hour, 300 * time.Millisecond, "no agent answers", time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := askUntilConnected(func(ctx context.Context) error {
				select {
				case <-ctx.Done():
					return ctx.Err()
				case <-time.After(c.requestTakes):
				}
				if time.Since(began) < c.listensAfter {
					return control.ErrNoAgent
				}
				return nil
			})
			if took := time.Since(began); !strings.Contains(fmt.Sprint(err), c.want) || took > c.within {
				t.Errorf("%s: got %v after %v, want %q within %v", name, err, took, c.want, c.within)
			}
		})
	}
}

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
