// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"picot.dev/picot/test/lab/testnet"
)

// One agent lives in a network namespace, and introduces itself to every process there;
// an agent of another namespace is not in its way.
func TestOneAgentLivesInANetworkNamespace(t *testing.T) {
	one, two := testnet.New(t, "one"), testnet.New(t, "two")
	me := RunningAgent{Node: "ip-10-0-0-1.ec2.internal", BPFFS: "/sys/fs/bpf/picot", RunDir: "/run/picot", PID: os.Getpid()}
	one.Run(t, func() {
		if who, err := FindRunningAgent(); who != nil || err != nil {
			t.Fatalf("before: %v, %v", who, err)
		}
		lock, err := LockNetns(0)
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() {
			me.Answer(lock)
			close(ended)
		}()
		if who, err := findRunningAgent(testnet.Patience); err != nil || *who != me {
			t.Errorf("found %v, %v", who, err)
		}
		if _, err := lockNetns(0, testnet.Patience); !errors.Is(err, ErrAgentRunning) || !strings.Contains(err.Error(), me.Node) || !strings.Contains(err.Error(), me.RunDir) {
			t.Errorf("a second LockNetns: %v", err)
		}
		time.AfterFunc(50*time.Millisecond, func() { _ = lock.Close() })
		next, err := LockNetns(time.Minute)
		if err != nil {
			t.Fatalf("after its end: %v", err)
		}
		<-ended
		if err := next.Close(); err != nil {
			t.Error(err)
		}
	})
	one.Run(t, func() {
		lock, err := LockNetns(0)
		if err != nil {
			t.Fatal(err)
		}
		defer lock.Close()
		two.Run(t, func() {
			other, err := LockNetns(0)
			if err != nil {
				t.Fatalf("in another namespace: %v", err)
			}
			if err := other.Close(); err != nil {
				t.Error(err)
			}
		})
	})
}
