// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"testing"
	"time"

	"github.com/spf13/pflag"

	"picot.dev/picot/test/lab/testnet"
)

func TestValuesWithoutAFlagFollowTheFlags(t *testing.T) {
	s, want := Default(), Default()
	s.flags = pflag.NewFlagSet("", pflag.ContinueOnError)
	testnet.Must(t, s.read(""))
	if s.Limits != want.Limits || s.Learning != want.Learning {
		t.Errorf("the defaults became %+v and %+v", s.Limits, s.Learning)
	}

	l := &s.Learning
	l.ReReport, l.Refresh, l.Probe, l.Expiry, l.BackoffMax, l.ClockSkew = time.Second, time.Second, 2*time.Second, 6*time.Second, time.Millisecond, time.Second
	s.Limits.AnswerRate, s.Limits.ErrorRate = 7, 1
	testnet.Must(t, s.read("")) // the default ProbeQuiet and BackoffMin would be invalid
	if l.ProbeEvery != time.Second || s.Limits.AnswerBurst != 7 || s.Limits.ErrorBurst != 1 {
		t.Errorf("got %+v and %+v", s.Limits, s.Learning)
	}
}
