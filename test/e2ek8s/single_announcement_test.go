// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/internal/control/status"
	"picot.dev/picot/internal/testkit"
)

// A guest announces itself once, while the agent of its node cannot reach the API server. The guest's FDBEntry and
// Neighbors must be stored later, even if that agent crashes or is upgraded first.
func TestOneAnnouncementIsEnough(t *testing.T) {
	t.Parallel()
	guest := hostN(1)
	for name, test := range map[string]func(t *testing.T, l *learnLab, announce func()){
		"upgrade with a silent connection": func(t *testing.T, l *learnLab, announce func()) {
			l.Proxies[1].Silence()
			announce()
			testkit.Must(t, l.N1.TakeOver(testkit.Context(t)))
		},
		"crash in an outage": func(t *testing.T, l *learnLab, announce func()) {
			l.Proxies[1].Cut()
			announce()
			// The file may already exist, with a claim for the MAC of the pod's own kernel.
			testkit.Until(t, "the guest's claims to be saved", func() bool {
				type claim struct{ MAC [6]byte }
				var saved []claim
				text, err := os.ReadFile(filepath.Join(l.N1.RunDir(), "learning.json"))
				return err == nil && json.Unmarshal(text, &saved) == nil && slices.Contains(saved, claim{[6]byte(guest.MAC)})
			})
			testkit.Must(t, l.N1.Kill())
			testkit.Must(t, l.N1.Start(testkit.Context(t)))
			l.Proxies[1].Restore()
		},
		"outage for longer than --learn-report": func(_ *testing.T, l *learnLab, announce func()) {
			l.Proxies[1].Cut()
			announce()
			time.Sleep(2 * time.Second) // the outage must last longer than --learn-report
			l.Proxies[1].Restore()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLearnLab(t, "--learn-probe=100s", "--learn-expiry=300s")
			test(t, l, func() {
				before, err := l.N1.WaitStatus(testkit.Context(t), hasLearning)
				testkit.Must(t, err)
				l.w1.send(guest.GARP(t))
				_, err = l.N1.WaitStatus(testkit.Context(t), func(s status.Status) error {
					if s.Learning == nil || s.Learning.Entries < before.Learning.Entries+2 {
						return fmt.Errorf("learning %+v", s.Learning)
					}
					return nil
				})
				testkit.Must(t, err)
			})
			wantHolder(l.Cluster, guest, "node1", guest.V4)
		})
	}
}

// The new agent's workers forward while the old agent is still ending. They must report what they see in that time.
func TestNoAnnouncementIsMissedDuringATakeover(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, "--learn-probe=100s", "--learn-expiry=300s")
	guest := hostN(1)
	l.Proxies[1].Silence() // the old agent then needs longer to end
	done := make(chan error, 1)
	go func() { done <- l.N1.TakeOver(testkit.Context(t)) }()
	testkit.Until(t, "the new workers to run", func() bool { return strings.Contains(l.N1.Log(), "took over") })
	l.w1.send(guest.GARP(t))
	testkit.Must(t, <-done)
	wantHolder(l.Cluster, guest, "node1", guest.V4)
}

// An address moves while node1's agent hears nothing from the API server, and a new agent then takes over. It finds
// the new MAC in its first list, and must still tell the workloads.
func TestMoveThatTheOldAgentMissedIsAnnounced(t *testing.T) {
	t.Parallel()
	l := newLearnLab(t, patient...)
	first := hostN(1)
	second := hostN(2)
	second.V4 = first.V4
	l.w1.send(first.GARP(t))
	wantHolder(l.Cluster, first, "node1", first.V4)
	var announced atomic.Bool
	l.w1.onFrame(func(frame []byte) {
		const senderMAC = 22 // the offset in an ARP frame
		if len(frame) >= senderMAC+6 && frame[13] == 0x06 && bytes.Equal(frame[senderMAC:][:6], second.MAC) {
			announced.Store(true)
		}
	})

	l.Proxies[1].Silence()
	l.w2.send(second.GARP(t))
	l.Eventually("node2 to store the move", func() error {
		got, err := l.Tables(l.N2)
		for _, e := range got.Neighbors {
			if e.IP == second.V4.String() && e.MAC == second.MAC.String() {
				return nil
			}
		}
		return errors.Join(err, errors.New("it has not"))
	})
	testkit.Must(t, l.N1.TakeOver(testkit.Context(t)))
	l.Eventually("node1 to announce the new MAC", func() error {
		if !announced.Load() {
			return errors.New("it has not")
		}
		return nil
	})
}
