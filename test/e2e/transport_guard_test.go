// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/lab"
	"picot.dev/picot/internal/lab/testnet"
	"picot.dev/picot/internal/model"
)

// A process that binds the UDP port while the agent is down reads none of the other node's packets. The agent
// restores the guard after a firewall has flushed all rules, and picot cleanup removes it.
func TestSecretIsUnreadableWhileTheAgentIsDown(t *testing.T) {
	t.Parallel()
	p := newPair(t, lab.Options{Transport: model.UDP, Families: lab.IPv4})
	p.start(1)
	p.bothUse(model.UDP, "")
	s := p.startStream()
	rules := func() string {
		out, err := p.n2.Run(p.ctx, "nft", "list", "ruleset")
		p.must(err)
		return out
	}
	p.on(p.n2, "nft flush ruleset")
	testnet.Until(t, "the guard is restored", func() bool { return strings.Contains(rules(), "table inet picot-udp-4754") })

	p.must(p.n2.Kill())
	var fd int
	testnet.Eventually(t, patience, "another process binds the port", func() error {
		return p.n2.Do(func() (err error) {
			if fd, err = unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
				return err
			}
			if err = unix.Bind(fd, &unix.SockaddrInet4{Port: model.DefaultUDPPort}); err != nil {
				return errors.Join(err, unix.Close(fd))
			}
			return nil
		})
	})
	before := rules()
	testnet.Until(t, "the guard's counter rises", func() bool { return rules() != before })
	n, err := unix.Read(fd, make([]byte, 2000))
	p.must(unix.Close(fd))
	if !errors.Is(err, unix.EAGAIN) {
		t.Errorf("the process read %d bytes, error %v", n, err)
	}

	p.must(p.n2.Start(p.ctx))
	s.flows()
	p.must(p.n2.Stop(p.ctx))
	_, err = p.n2.Run(p.ctx, picot, "cleanup", "--node-name", p.n2.Name, "--bpffs", p.BPFFS(), "--run-dir", p.n2.RunDir())
	p.must(err)
	if left := rules(); left != "" {
		t.Errorf("picot cleanup left:\n%s", left)
	}
}
