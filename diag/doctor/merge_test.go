// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"
	"testing"

	"picot.dev/picot/internal/finding"
)

func TestMergedFindingHasEachRemedyOnce(t *testing.T) {
	missing := func(node, cause, remedy string) finding.Finding {
		return finding.Finding{Code: finding.KernelFeatureMissing, Object: finding.Node(node), Cause: cause, Remedy: remedy}
	}
	got := merged(finding.List{
		missing("a", "one", "modprobe nf_tables_set"),
		missing("b", "other", "reboot"),
		missing("a", "two", "modprobe nf_tables"),
		missing("a", "three", ""),
		missing("a", "four", "modprobe nf_tables_set"),
	})
	want := finding.List{missing("a", "one; two; three; four", "modprobe nf_tables_set; modprobe nf_tables"), missing("b", "other", "reboot")}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
