// SPDX-License-Identifier: Apache-2.0

package request

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"picot.dev/picot/k8s/api/wellknown"
)

func allocatingFrom(text string) *metav1.ObjectMeta {
	return &metav1.ObjectMeta{Namespace: "shop", Name: "web", Annotations: map[string]string{wellknown.AllocateFromAnnotation: text}}
}

// entriesOf writes allocations as an annotation for the Network red.
func entriesOf(all []*allocation) string {
	var entries []string
	for _, x := range all {
		for _, p := range x.prefixes {
			entries = append(entries, fmt.Sprint("red=", p))
		}
		for _, ip := range x.listed {
			entries = append(entries, fmt.Sprint("red=", ip))
		}
	}
	return strings.Join(entries, ",")
}

// The annotation is invalid, or has these entries for the Network red.
var allocateFromCases = []struct{ text, entries, refusal string }{
	{text: " \n"},
	{text: "blue=10.0.0.0/24"},
	{text: "red=10.0.1.0/24,\n blue=10.0.0.9, red=FD00::/64,red=10.0.0.0/30", entries: "red=10.0.1.0/24,red=10.0.0.0/30,red=fd00::/64"},
	{text: "red=10.0.0.9, red=fd00::/64, red=10.0.0.8", entries: "red=10.0.0.9,red=10.0.0.8,red=fd00::/64"},
	{text: "10.0.0.0/24", refusal: "write NETWORK=PREFIX"},
	{text: "red", refusal: "write NETWORK=PREFIX"},
	{text: "red=10.0.0.0/24,", refusal: `invalid entry ""`},
	{text: "red=10.0.0.5-10.0.0.9", refusal: "invalid entry"},
	{text: "red=fe80::1%eth0", refusal: "invalid entry"},
	{text: "red=\x1b[2J", refusal: `"red=\x1b[2J"`},
	{text: "blue=10.0.0.9/24", refusal: "write 10.0.0.0/24"},
	{text: "red=10.0.0.0/24, red=10.0.0.9", refusal: "both prefixes and addresses"},
	{text: "red=fd00::9, red=fd00::/64", refusal: "both prefixes and addresses"},
	{text: "red=10.0.0.9, red=10.0.0.9", refusal: "listed twice"},
	{text: fmt.Sprintf("%4000s", "red=10.0.0.9"), entries: "red=10.0.0.9"},
	{text: fmt.Sprintf("%4001s", "red=10.0.0.9"), refusal: "longer than 4000 bytes"},
	{text: fmt.Sprintf("%-5000s,red=10.0.0.8", "red=10.0.0.9"), refusal: "longer than 4000 bytes"},
}

func TestAnnotationAllocateFrom(t *testing.T) {
	for _, c := range allocateFromCases {
		pod := allocatingFrom(c.text)
		pod.Annotations = TrimAnnotations(pod.Annotations)
		_, all, err := parseAllocateFrom(pod, "red")
		if entriesOf(all) != c.entries || (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%.80q: got %q and %v, want %q and the error %q", c.text, entriesOf(all), err, c.entries, c.refusal)
		}
	}
}

func FuzzAllocateFrom(f *testing.F) {
	for _, c := range allocateFromCases {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		pod := allocatingFrom(text)
		_, all, err := parseAllocateFrom(pod, "red")
		pod.Annotations = TrimAnnotations(pod.Annotations)
		if _, cached, invalid := parseAllocateFrom(pod, "red"); !reflect.DeepEqual(cached, all) || !reflect.DeepEqual(invalid, err) {
			t.Fatalf("got %q and %v, but from the agent's copy %q and %v", entriesOf(all), err, entriesOf(cached), invalid)
		}
		if err != nil {
			r, ok := errors.AsType[*Refusal](err)
			if !ok || r.Remedy == "" || strings.ContainsFunc(r.Error(), func(c rune) bool { return c < ' ' }) {
				t.Fatalf("the error %q is not one line with a remedy", err)
			}
			return
		}
		for _, x := range all {
			hasHostBits := slices.ContainsFunc(x.prefixes, func(p netip.Prefix) bool { return p != p.Masked() })
			if hasHostBits || (len(x.prefixes) > 0) == (len(x.listed) > 0) {
				t.Fatalf("got the allocation %v", *x)
			}
		}
		if written := entriesOf(all); len(written) <= maxAllocateFrom {
			if _, again, err := parseAllocateFrom(allocatingFrom(written), "red"); !reflect.DeepEqual(again, all) {
				t.Fatalf("%q is read as %q: %v", written, entriesOf(again), err)
			}
		}
	})
}
