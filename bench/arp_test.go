// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"errors"
	"testing"

	"picot.dev/picot/internal/testkit"
)

func TestOnlyThePlainBridgeFloodsARPRequests(t *testing.T) {
	for driver, want := range map[string]float64{afXDP: 1, answeringBridge: 1, bridge: 4} {
		t.Run(driver, func(t *testing.T) {
			p := connectPods(t, connection{driver: driver, size: 4})
			r, err := p.measure(t.Context(), arpRequests, shortRun)
			testkit.Must(t, err)
			if r.frames != want {
				t.Errorf("%v frames for each request, want %v", r.frames, want)
			}
		})
	}
}

func TestFloodedARPRequestsFailTheRun(t *testing.T) {
	p := connectPods(t, connection{driver: bridge, size: 4})
	p.driver = answeringBridge
	if _, err := p.ask(t.Context(), shortRun); !errors.Is(err, errWrongPath) {
		t.Errorf("got the error %v, want %v", err, errWrongPath)
	}
}

func TestUnansweredARPRequestsFailTheRun(t *testing.T) {
	p := connectPods(t, connection{driver: bridge, size: 4})
	for _, pod := range p.pods {
		testkit.Must(t, pod.Sysctl("net.ipv4.conf.all.arp_ignore=8"))
	}
	p.lostAfter = shortRun
	if _, err := p.measure(t.Context(), arpRequests, shortRun); !errors.Is(err, errFramesLost) {
		t.Errorf("got the error %v, want %v", err, errFramesLost)
	}
}
