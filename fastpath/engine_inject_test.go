// SPDX-License-Identifier: Apache-2.0

package fastpath

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"picot.dev/picot/fastpath/outbox"
	"picot.dev/picot/fastpath/srv6"
	"picot.dev/picot/fastpath/table"
	"picot.dev/picot/fastpath/walk"
	. "picot.dev/picot/fastpath/walk/walktest"
	"picot.dev/picot/internal/packet"
	"picot.dev/picot/internal/testkit"
)

func TestAgentsFrameLeavesOnlyByItsPort(t *testing.T) {
	r := newRig(t, Config{Workers: 2})
	for to := range r.kernels {
		r.Must(r.Send(to.Index(), UDPFrame(MACA, MACD, false, 5, 30)))
		for id, k := range r.kernels {
			if n := len(k.Sent()); (n == 1) != (id == to) {
				t.Errorf("port %d got %d frames for port %d", id.Index(), n, to.Index())
			}
		}
	}
}

func TestQueuedReplyDoesNotReachTheNextPortAtItsIndex(t *testing.T) {
	r := newRig(t, Config{Workers: 1})
	r.paused(func() {
		r.Must(r.Reply(r.PortA, UDPFrame(MACA, MACD, false, 5, 30)))
		r.DeletePort(r.PortA)
		r.Release(r.Snapshot().Version)
		next := table.NewPortID(r.PortA.Index(), r.PortA.Generation()+1)
		r.Must(r.SetPort(table.Port{ID: next, Network: Blue}))
		r.Publish(r.Snapshot())
	})
	testkit.Until(t, "the worker has taken the reply", func() bool { return r.workers[0].replies.Load() == 0 })
	r.paused(func() {
		if got := r.kernels[r.PortA].Sent(); len(got) != 0 {
			t.Errorf("the new port got %x", got)
		}
	})
}

// An echo request leaves through an uplink, even if the request spans several buffers. The engine reports the reply
// with the request's token.
func TestEchoRequestAndItsAnswer(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1}).withQueues(2)
	e, err := srv6.NewEncap(srv6.EncapConfig{SrcMAC: UplinkMAC, DstMAC: RouterMAC, Source: SelfLocator, Dest: OtherLocator, Function: srv6.DefaultFunction})
	r.Must(err)
	for i, size := range []int{e.EchoLen(), 1514, 9014} {
		for queue, u := range r.uplinks {
			b := make([]byte, size)
			hash, token := uint64(queue), uint32(100*i+queue)
			e.EchoRequest(b, hash, token)
			at, err := r.SendUplink(0, hash, b)
			r.Must(err)
			var sent [][]byte
			testkit.Until(t, "the request is sent", func() bool {
				sent = append(sent, u.Sent()...)
				return len(sent) > 0
			})
			if len(sent) != 1 || len(sent[0]) != size {
				t.Fatalf("sent %d frames, the first of %d bytes, want 1 of %d", len(sent), len(sent[0]), size)
			}
			n, ok := srv6.EchoReply(sent[0])
			if !ok {
				t.Fatal("the peer does not answer")
			}
			r.deliver(u, sent[0][:n])
			select {
			case <-r.Echoes().Wait():
				var a walk.EchoAnswer
				r.Echoes().Drain(outbox.All, func(got walk.EchoAnswer) { a = got })
				if a.Token != token || a.At < at.Load() || at.Load() == 0 {
					t.Errorf("%d bytes: %+v, want token %d after %d", size, a, token, at.Load())
				}
			case <-time.After(time.Minute):
				t.Fatalf("%d bytes: no answer is reported", size)
			}
		}
	}
}

// SendUplink does not block if the worker hangs. SendUplink queues a limited number of frames, and then returns an
// error.
func TestSendUplinkDoesNotWaitForTheWorker(t *testing.T) {
	r := newRig(t, Config{Workers: 1, Uplinks: 1})
	hangs, again := make(chan struct{}), make(chan struct{})
	r.workers[0].post(func() {
		close(hangs)
		<-again
	})
	<-hangs
	var times []*atomic.Int64
	for range maxUnsent {
		at, err := r.SendUplink(0, 0, make([]byte, 64))
		r.Must(err)
		times = append(times, at)
	}
	if _, err := r.SendUplink(0, 0, make([]byte, 64)); !errors.Is(err, ErrNotSent) {
		t.Errorf("send beyond the queue's limit: got %v, want ErrNotSent", err)
	}
	if at := times[0].Load(); at != 0 {
		t.Errorf("a frame has the send time %d although its worker hangs", at)
	}
	close(again)
	sent := 0
	testkit.Until(t, "all are sent", func() bool {
		sent += len(r.uplinks[0].Sent())
		return sent == maxUnsent
	})
	for i, at := range times {
		if at.Load() == 0 {
			t.Errorf("frame %d has no send time", i)
		}
	}
	_, err := r.SendUplink(0, 0, make([]byte, 64))
	r.Must(err)
	testkit.Until(t, "there is room again", func() bool { return len(r.uplinks[0].Sent()) == 1 })
}

func TestTheAgentAnswersARequestOnItsPort(t *testing.T) {
	r := newRig(t, Config{Workers: 2, Uplinks: 1})
	request := DHCPFrame(t, packet.Broadcast, MACB, MACB, IPB, AllHosts, 67)
	answer := DHCPFrame(t, MACB, GatewayMAC, MACB, GatewayIP, IPB, 68)
	r.deliver(r.kernels[r.PortB], request)
	if c := r.accounted(r.PortB, 1); c.Verdicts[walk.Answered] != 1 || c.TX != 0 {
		t.Fatalf("counted %v, and sent %d frames", c.Verdicts, c.TX)
	}
	<-r.Punts(walk.DHCPv4).Wait()
	r.Punts(walk.DHCPv4).Drain(outbox.All, func(q walk.Punted) {
		if !bytes.Equal(q.Frame(), request) {
			t.Errorf("the agent got %x", q.Frame())
		}
		r.Must(r.Reply(q.Port, answer))
	})
	var sent [][]byte
	testkit.Until(t, "the answer leaves", func() bool {
		sent = r.kernels[r.PortB].Sent()
		return len(sent) > 0
	})
	if !bytes.Equal(sent[0], answer) {
		t.Errorf("the port got %x", sent)
	}
	earlier := table.NewPortID(r.PortB.Index(), r.PortB.Generation()-1)
	if err := r.Reply(earlier, answer); !errors.Is(err, ErrUnknown) {
		t.Errorf("answer for an earlier port with the same index: %v", err)
	}
}
