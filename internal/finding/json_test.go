// SPDX-License-Identifier: Apache-2.0

package finding

import (
	"encoding/json"
	"testing"
)

func TestJSONKeepsItsFieldsAndTheirOrder(t *testing.T) {
	f := Finding{Code: PathLossy, Object: Node("a"), Severity: Problem, Cause: "c", Private: "p", Remedy: "r", LossyPaths: 2}
	const object = `"object":{"kind":"Node","name":"a"}`
	for want, value := range map[string]any{
		`{"code":"PathLossy",` + object + `,"severity":"problem","cause":"c","private":"p","remedy":"r","lossyPaths":2}`: f,
		`{` + object + `,"cause":"c (p)","remedy":"r"}`:                                                                  f.Detail(),
	} {
		if got, err := json.Marshal(value); err != nil || string(got) != want {
			t.Errorf("got %s and the error %v, want %s", got, err, want)
		}
	}
}
