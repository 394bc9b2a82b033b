// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"
	"time"

	"picot.dev/picot/test/lab"
)

// When either end of a link goes down and up, the agent keeps running, traffic resumes, and every frame is counted.
func TestLinkFlapUnderTraffic(t *testing.T) {
	testLinkFlapUnderTraffic(t, defaults)
}

func testLinkFlapUnderTraffic(t *testing.T, options lab.Options) {
	t.Parallel()
	s := newSite(t, options)
	pid1, pid2 := s.n1.PID(), s.n2.PID()
	s.reachAll()
	before1, before2 := s.held(s.n1), s.held(s.n2)
	flaps := []struct{ name, netns, device string }{
		{"host end", s.n1.Netns(), s.a1.Device},
		{"pod end", s.a1.Netns(), lab.PodDevice},
		{"uplink", s.n1.Netns(), lab.UplinkDevice},
		{"uplink's far end", s.UnderlayNetns(), s.n1.RouterIf},
	}
	for _, f := range flaps {
		t.Run(f.name, func(t *testing.T) {
			s := *s
			s.t = t
			stop := s.everywhere()
			for range 4 {
				s.ip(f.netns, "link set "+f.device+" down")
				time.Sleep(30 * time.Millisecond) // let the floods run while the link is down
				s.ip(f.netns, "link set "+f.device+" up")
				time.Sleep(70 * time.Millisecond)
			}
			s.ready()
			s.reachAll()
			stop()
			s.books()
		})
	}
	if s.n1.PID() != pid1 || s.n2.PID() != pid2 || pid1 == 0 || pid2 == 0 {
		t.Error("an agent exited during the link flaps")
	}
	s.holdsNoMore(s.n1, before1)
	s.holdsNoMore(s.n2, before2)
}
