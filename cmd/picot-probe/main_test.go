// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// A kubelet probe fails only if the fault lasts, because the kubelet records a warning Event for each failed probe.
func TestProbeFailsOnlyIfTheFaultLasts(t *testing.T) {
	fault := errors.New("not ready")
	for _, c := range []struct {
		name         string
		lasts, takes time.Duration
		want         error
	}{
		{"no fault", 0, 0, nil},
		{"a takeover", 3 * time.Second, 3 * time.Second, nil},
		{"a lasting fault", time.Hour, patience, fault},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				err := await(t.Context(), func(context.Context) error {
					if time.Since(began) < c.lasts {
						return fault
					}
					return nil
				})
				if took := time.Since(began); !errors.Is(err, c.want) || took != c.takes {
					t.Errorf("got %v after %v, want %v after %v", err, took, c.want, c.takes)
				}
			})
		})
	}
}

// A rollout deletes the old pod as soon as the new pod is ready. So an agent that crashes shortly after its start must
// not count as ready.
func TestNewPodIsReadyOnlyAfterItsTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		marker := filepath.Join(t.TempDir(), "marker")
		crashed := errors.New("crashed")
		for _, probe := range []struct {
			name string
			// crashAt is the time of the only check at which the agent appears crashed. takes is how long the probe
			// must run.
			crashAt, takes time.Duration
			want           error
		}{
			{"the agent crashes during the trial period", 3 * time.Second, 3 * time.Second, crashed},
			{"the agent passes the next trial period", time.Hour, trial, nil},
			{"later probes have no trial period", retryEvery, 0, nil},
		} {
			began := time.Now()
			err := confirmOnce(t.Context(), func(context.Context) error {
				if time.Since(began) == probe.crashAt {
					return crashed
				}
				return nil
			}, marker)
			if took := time.Since(began); !errors.Is(err, probe.want) || took != probe.takes {
				t.Errorf("%s: got %v after %v, want %v after %v", probe.name, err, took, probe.want, probe.takes)
			}
		}
	})
}
