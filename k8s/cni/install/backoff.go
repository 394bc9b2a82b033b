// SPDX-License-Identifier: Apache-2.0

package install

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"time"

	"picot.dev/picot/internal/finding"
	"picot.dev/picot/internal/retry"
)

// Another program may rename, remove or rewrite picot's configuration each time it appears, as Cilium does by
// default. Every write makes the container runtime reload its configuration, so the installer then backs off.
const (
	// freeRepairs is how often the installer restores the configuration at once, and without a finding.
	freeRepairs = 3
	// minPause and maxPause limit the time until each further attempt.
	minPause, maxPause = 5 * time.Second, 30 * time.Second
	// forgetLosses is how long the configuration must stay for the count of repairs to start again.
	forgetLosses = 10 * time.Minute

	stopOtherProgram = "with Cilium, set its Helm value cni.exclusive=false and restart its pods; " +
		"otherwise make the other CNI plugin leave foreign configurations alone"
)

// contest tracks how often another program has undone picot's configuration. The zero value is ready to use.
type contest struct {
	written   []byte // the content that the installer last wrote or found intact
	writtenAt time.Time
	lostAt    time.Time     // when the installer found the file missing or changed; zero while it is intact
	lasted    time.Duration // how long the file stayed before its latest loss
	losses    int
}

// intact records that the file has the wanted content.
func (c *contest) intact(now time.Time, want []byte) {
	if c.written == nil || !c.lostAt.IsZero() {
		c.writtenAt = now
	}
	c.written = want
	c.lostAt = time.Time{}
}

// mayWrite records that the file lacks the wanted content, and reports whether to write it now. A change of the
// cluster's own configuration never waits.
func (c *contest) mayWrite(now time.Time, want []byte) bool {
	if !bytes.Equal(c.written, want) {
		return true
	}
	if c.lostAt.IsZero() {
		c.lostAt = now
		c.lasted = now.Sub(c.writtenAt)
		if c.lasted > forgetLosses {
			c.losses = 0
		}
		c.losses++
	}
	return c.losses <= freeRepairs || now.Sub(c.lostAt) >= retry.Backoff{Min: minPause, Max: maxPause}.Delay(c.losses-freeRepairs)
}

// lasts reports whether the other program may still be active. It has stopped once the file stays much longer
// than it did the last time.
func (c *contest) lasts(now time.Time) bool {
	return c.losses > freeRepairs && (!c.lostAt.IsZero() || now.Sub(c.writtenAt) < 2*(c.lasted+minPause))
}

// syncWithBackoff writes or removes picot's configuration, but does not race against another program. It returns
// a description of the change, if any.
func (i *installer) syncWithBackoff() (change string, err error) {
	want, err := i.desiredConfig()
	if want != nil && i.runtime.runsSeveral() {
		// The cluster's plugins would run twice for each pod: once through picot, and once from their own file.
		want = nil
		err = i.fault(finding.CNIPrimaryUnsupported, "containerd runs several CNI configurations for each pod, so picot cannot add its own",
			"set containerd's max_conf_num to 1, or list picot in the cluster's CNI configuration "+
				"(docs/reference/cni.md#the-files-on-a-node)")
	}
	if want == nil || err != nil {
		i.contest.written = nil
		return i.apply(want, err)
	}
	if err := i.checkYielded(); err != nil {
		return "", err
	}
	now := time.Now()
	if i.hasConfig(want) {
		i.contest.intact(now, want)
	} else if i.contest.mayWrite(now, want) {
		change, err = i.apply(want, nil)
		if err != nil {
			return change, err
		}
		i.contest.intact(now, want)
	} else {
		err = i.removeBrokenConfig()
	}
	if err == nil && i.contest.lasts(now) {
		err = i.fault(finding.CNIConfigurationContested,
			"another program keeps renaming, removing or rewriting "+i.config()+", so new pods get no picot interface", stopOtherProgram)
	}
	return change, err
}

// checkMultus returns an error if Cilium has disabled the configuration of Multus, which should run picot.
func (n Node) checkMultus() error {
	entries, _ := os.ReadDir(n.ConfDir) // with Multus, picot itself does not need this directory
	renamed := ""
	for _, e := range entries {
		switch {
		case !strings.Contains(e.Name(), "multus"):
		case isConfiguration(e):
			return nil
		case filepath.Ext(e.Name()) == ".cilium_bak":
			renamed = filepath.Join(n.ConfDir, e.Name())
		}
	}
	if renamed == "" {
		return nil
	}
	return n.fault(finding.CNIConfigurationContested,
		"Cilium has renamed the configuration of Multus to "+renamed+", so new pods get no picot interface",
		"set Cilium's Helm value cni.exclusive=false, restart its pods, and then those of Multus")
}
