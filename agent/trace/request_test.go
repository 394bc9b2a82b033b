// SPDX-License-Identifier: Apache-2.0

package trace

import (
	"encoding/hex"
	"errors"
	"net/url"
	"strings"
	"testing"

	"picot.dev/picot/fastpath/walk"
	"picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/testkit"
)

// For any input, ParseHex returns either an error or a frame whose length can be traced.
func FuzzParseHex(f *testing.F) {
	for _, s := range []string{"", "02", "02:00 0a\n", "xx", "0", "Ff"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		b, err := ParseHex(s)
		if err == nil && (len(b) == 0 || len(b) > walk.MaxLen) {
			t.Errorf("ParseHex returned an invalid length of %d bytes", len(b))
		}
	})
}

// A trace either succeeds or returns ErrRequest, for any bytes or request fields, from a port or from an uplink.
func FuzzTrace(f *testing.F) {
	n := testNode(f)
	for _, c := range cases() {
		got, err := Run(n, c.request)
		testkit.Must(f, err)
		b, err := ParseHex(got.Frame.Hex)
		testkit.Must(f, err)
		f.Add(b, c.request.Query())
		if got.Out != nil {
			b, err = ParseHex(got.Out.Frame.Hex)
			testkit.Must(f, err)
			f.Add(b, "")
		}
	}
	f.Fuzz(func(t *testing.T, frame []byte, query string) {
		Describe(frame)
		v, err := url.ParseQuery(query)
		if err != nil {
			return
		}
		if r, err := ParseQuery(v); err == nil {
			if _, err := Run(n, r); err != nil && !errors.Is(err, ErrRequest) {
				t.Errorf("%+v: got %v, want success or ErrRequest", r, err)
			}
			r.Frame = hex.EncodeToString(frame)
			for _, in := range []string{"va", "vc", "up0"} {
				r := Request{In: in, Frame: r.Frame}
				if _, err := Run(n, r); err != nil && !errors.Is(err, ErrRequest) {
					t.Errorf("%+v: got %v, want success or ErrRequest", r, err)
				}
			}
		}
	})
}

func TestQueryCarriesTheRequest(t *testing.T) {
	for _, c := range cases() {
		v, err := url.ParseQuery(c.request.Query())
		testkit.Must(t, err)
		if got, err := ParseQuery(v); err != nil || got != c.request {
			t.Errorf("%s: %+v, %v; want %+v", c.name, got, err, c.request)
		}
	}
	for _, bad := range []string{"in=va&nonsense=1", "in=va&in=vb"} {
		v, err := url.ParseQuery(bad)
		testkit.Must(t, err)
		if _, err := ParseQuery(v); !errors.Is(err, ErrRequest) {
			t.Errorf("%s: got %v, want ErrRequest", bad, err)
		}
	}
}

func TestTheTraceOfALaterFragmentNamesWhatItCannotKnow(t *testing.T) {
	n := testNode(t)
	built, err := Run(n, Request{In: "va", Dst: "10.0.0.13", Size: "200"})
	testkit.Must(t, err)
	b, err := ParseHex(built.Frame.Hex)
	testkit.Must(t, err)
	for i, fragment := range walktest.Fragments(b, 1, 64) {
		got, err := Run(n, Request{In: "va", Frame: hex.EncodeToString(fragment)})
		testkit.Must(t, err)
		if named := strings.Contains(strings.Join(got.Caveats, "\n"), "the first fragment"); named != (i > 0) {
			t.Errorf("fragment %d is %s, with the caveats %q", i, got.Verdict, got.Caveats)
		}
	}
}
