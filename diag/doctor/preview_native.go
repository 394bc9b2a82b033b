// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/vishvananda/netlink"

	"picot.dev/picot/agent/kernel/device"
	"picot.dev/picot/agent/node/underlay/uplink"
	"picot.dev/picot/internal/control"
	"picot.dev/picot/internal/finding"
)

// This file checks the prerequisites in docs/guides/native-srv6.md#what-you-need on a node whose agent still uses UDP.
// Doctor checks the devices. The agent checks the rest, because only it has the cluster's objects.

// previewNative replaces the running agent's uplinks by those that native SRv6 would use, and adds the findings that the
// change of the transport would cause. It returns an error if a check could not run.
func (f *Facts) previewNative(ctx context.Context, c *Config) error {
	p := previewer{Facts: f, config: c}
	if err := p.readLinks(); err != nil {
		return err
	}
	names, err := p.nativeUplinks()
	f.Devices = slices.DeleteFunc(f.Devices, func(d Device) bool { return d.Uplink })
	for _, name := range names {
		p.checkUplink(name)
	}
	return errors.Join(err, p.askAgentAboutNative(ctx, names))
}

// nativeUplinks returns the devices that --uplink selects, or without that flag the uplinks of the running agent. An
// entry that matches several devices means the running agent's uplink among them, and is an error if there is none.
func (p *previewer) nativeUplinks() (names []string, unclear error) {
	running := &p.Agent.Status
	if len(p.config.Uplinks) == 0 {
		for _, u := range running.Uplinks {
			names = append(names, u.Device)
		}
		if len(names) == 0 {
			return nil, errors.New("the agent has no uplink: name one with --uplink")
		}
		return names, nil
	}
	selectors, _ := device.ParseSelectors(p.config.Uplinks) // NewConfig has validated them
	for _, s := range selectors {
		matches, err := device.Matching(s)
		if err != nil {
			p.report(uplink.NoMatch(s.String(), "--uplink", err))
			continue
		}
		if len(matches) > 1 {
			matches = slices.DeleteFunc(matches, func(l netlink.Link) bool { return running.Uplink(l.Attrs().Name) == nil })
		}
		if len(matches) == 0 {
			unclear = fmt.Errorf("--uplink %s matches several devices: name one of them", s)
		}
		for _, l := range matches {
			names = append(names, l.Attrs().Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), unclear
}

// askAgentAboutNative adds the findings about Felix, routes, MTUs and external ports.
func (p *previewer) askAgentAboutNative(ctx context.Context, uplinks []string) error {
	body, err := control.Get(ctx, p.config.RunDir, "/native?"+url.Values{"uplink": uplinks}.Encode())
	if err != nil {
		return fmt.Errorf("ask the agent about native SRv6: %w", err)
	}
	var list finding.List
	if err := json.Unmarshal(body, &list); err != nil {
		return fmt.Errorf("read the agent's answer about native SRv6: %w", err)
	}
	for _, f := range list {
		f.Cause = "after a change to native SRv6, " + f.Cause
		p.report(f)
	}
	return nil
}
