// SPDX-License-Identifier: Apache-2.0

package learner

import (
	"net/netip"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"picot.dev/picot/fastpath/snoop"
	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/testkit"
)

// startFrom makes the Learner load the claims (bindings not yet written) that an earlier agent saved in a file.
func (b *learnBench) startFrom(file string) *learnBench {
	b.opts.ClaimsFile = file
	b.tick()
	b.load()
	return b
}

// open meets all the conditions under which the Learner may write. The port gets a different ID than it had in the
// earlier agent.
func (b *learnBench) open() {
	b.red(true)
	b.endpoint()
	b.port(benchPort+1, true)
	b.MayWrite(true)
}

func TestClaimsOutliveTheAgent(t *testing.T) {
	for name, first := range map[string]func(*learnBench){
		"the writes have no result": (*learnBench).oneHost,
		"the API server is down from the start": func(b *learnBench) {
			b.port(benchPort, true)
			b.all()
			for range 2 * maxEarly {
				b.frame(7)
			}
			b.post(func() {
				b.now.Mono += 100 * earlyFor
				b.replay()
			})
			b.all()
			if len(b.early) != 1 {
				b.t.Errorf("%d observations wait, want 1", len(b.early))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
				file := ClaimsPath(t.TempDir())
				b := bench().startFrom(file)
				first(b)
				b.saveLast()
				bench().startFrom(file).saveLast() // this agent never reaches the API server

				b = bench().startFrom(file)
				b.open()
				b.all()
				for _, w := range b.sink.writes {
					b.store(w)
				}
				b.want("the third agent", b.both("create", 7)...)
				b.save()
				if _, err := os.Stat(file); err == nil {
					t.Error("the file remains although all claims are stored")
				}
			})
		})
	}
}

func TestTheAnnouncementOfAVirtualAddressOutlivesTheAgent(t *testing.T) {
	key := model.AddrKey("red", netip.MustParseAddr("fd00:10::99"))
	for name, c := range map[string]struct {
		loaded bool          // whether the first agent has reached the API server before the announcement
		moved  time.Duration // when the address moved to its holder, counted from the announcement
		want   int
	}{
		"the write has no result":               {loaded: true, moved: -time.Hour, want: 1},
		"the API server is down from the start": {moved: -time.Hour, want: 1},
		"the address has moved since":           {loaded: true, moved: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			file := ClaimsPath(t.TempDir())
			announcedAt := time.Now()
			takes := 0
			open := func(b *learnBench, moved time.Duration) {
				b.opts.Announced = func(e model.EndpointRef, k model.Key, router bool) {
					if e.EndpointKey == benchEndpoint && k == key && router {
						takes++
					}
				}
				holder := model.Binding{Static: true, Virtual: true, Node: "node2", LastObserved: announcedAt.Add(moved).UnixMicro()}
				b.Set(key, holder)
				b.open()
				b.all()
			}
			first := newLearnBench(t).startFrom(file)
			first.port(benchPort+1, true)
			first.all()
			if c.loaded {
				open(first, -time.Hour)
			}
			first.observe(snoop.Observation{IP: key.IP, Time: first.source.Now(), Port: benchPort + 1, Flags: snoop.Virtual | snoop.AdvertRouter})
			first.all()
			first.saveLast()

			takes = 0
			second := newLearnBench(t)
			second.opts.Wall = func() time.Time { return time.Now().Add(2 * time.Hour) }
			open(second.startFrom(file), c.moved)
			if takes != c.want {
				t.Errorf("the second agent takes the address %d times, want %d", takes, c.want)
			}
		})
	}
}

func TestClaimsEndWithTheirEndpoint(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		file := ClaimsPath(t.TempDir())
		withUID := func(uid string) *learnBench {
			b := bench().startFrom(file)
			b.red(true)
			e := model.Endpoint{EndpointKey: benchEndpoint, UID: uid, Network: "red", Node: "node1"}
			b.OnDesired(model.Delta{Endpoints: map[model.EndpointKey]*model.Endpoint{benchEndpoint: &e}}, map[string]bool{"red": true}, true)
			b.port(benchPort, true)
			b.MayWrite(true)
			return b
		}
		b := withUID("old")
		b.frame(7)
		b.want("the first endpoint", b.both("create", 7)...)
		b.saveLast()
		withUID("new").want("another endpoint of that name")
	})
}

func FuzzClaimsFile(f *testing.F) {
	f.Add(`[{"Endpoint":{"Namespace":"default","Name":"vm"},"MAC":[2,0,0,0,0,7],"Class":3,"Time":-1}]`)
	f.Add(`[{"Endpoint":{"Namespace":"default","Name":"vm"},"IP":{"Hi":1},"Flags":2,"Unconfirmed":true}]`)
	f.Add(`[{"Endp`)
	f.Fuzz(func(t *testing.T, text string) {
		file := ClaimsPath(t.TempDir())
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
		b := newLearnBench(t).startFrom(file)
		b.open()
		b.all()
		b.saveLast()
	})
}

func TestFailedSaveIsRepeatedWithoutAFurtherChange(t *testing.T) {
	learnInBoth(t, func(t *testing.T, bench func() *learnBench) {
		file := ClaimsPath(t.TempDir())
		b := bench().startFrom(file)
		b.oneHost()
		synctest.Test(t, func(t *testing.T) {
			testkit.Must(t, os.Mkdir(file, 0o700))
			b.save()
			testkit.Must(t, os.Remove(file))
			time.Sleep(time.Minute)
			synctest.Wait()
		})
		_, err := os.ReadFile(file)
		testkit.Must(t, err)
	})
}
