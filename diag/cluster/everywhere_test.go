// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"picot.dev/picot/test/lab/testnet"
)

func TestTheAnswersOfAllNodesAreOneDocument(t *testing.T) {
	var out, got bytes.Buffer
	err := printDocument(&out, "json", []answer{
		{agent{node: "a"}, []byte(`{"drops": []}`), nil},
		{agent{node: "b"}, []byte(`{"dro`), errors.New("no answer")},
		{agent{node: "c"}, []byte(`[1]`), errors.New("a check failed")},
	})
	testnet.Must(t, json.Compact(&got, out.Bytes()))
	const want = `{"nodes":[{"node":"a","result":{"drops":[]}},{"node":"b","error":"no answer"},{"node":"c","result":[1],"error":"a check failed"}]}`
	if got.String() != want || !errors.Is(err, ErrReported) {
		t.Errorf("got %s and error %v, want %s", &got, err, want)
	}
}

func TestShowRejectsATypoBeforeItAsksTheCluster(t *testing.T) {
	for args, want := range map[string]string{
		"show ports -o jsno":              `--output "jsno"`,
		"show ports -- --sort rx -o jsno": `--output "jsno"`,
		"show prots -o json":              `unknown view "prots"`,
		"show -o json":                    "name a view",
	} {
		c := Command()
		c.SetArgs(strings.Fields(args))
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", args, err, want)
		}
	}
}
