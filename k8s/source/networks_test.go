// SPDX-License-Identifier: Apache-2.0

package source

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"picot.dev/picot/k8s/apisim"
	"picot.dev/picot/k8s/client"
)

func TestNetworksReportsWhoSharesAnID(t *testing.T) {
	apisim.Test(t, func(t *testing.T) {
		server, changed := apisim.New(), make(chan []string, 10)
		server.Put(network("old", 7, 5), network("young", 7, 1), network("other", 8, 2))
		api, _ := client.New(server.Link().Config())
		n := NewNetworks(NetworksOptions{Client: api, Changed: func(names []string) { changed <- names }})
		go n.Run(t.Context())
		for i, want := range []string{"[old other young]", "[old young]"} {
			time.Sleep(time.Second)
			var names []string
			for len(changed) > 0 {
				names = append(names, <-changed...)
			}
			slices.Sort(names)
			young, known := n.Get("young")
			if _, old := n.Get("old"); fmt.Sprint(names) != want || !known || old != (i == 0) || old != (len(young.Problems) > 0) {
				t.Errorf("changed %v, want %s; old exists: %t; %+v", names, want, old, young)
			}
			server.Delete(network("old", 7, 0))
		}
	})
}
