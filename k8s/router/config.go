// SPDX-License-Identifier: Apache-2.0

package router

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"

	"picot.dev/picot/k8s/destinations"
)

// config is the source of a router's filter.
type config struct {
	dir         string
	nameServers []netip.Prefix
	handled     destinations.Version // the last version that was installed, or found invalid
	logged      string               // the error that was logged last; empty after a success
}

// UseConfig makes the router filter its members' destinations by the files of a directory, which package
// destinations describes. The name servers in the file resolvConf are always reachable. Call it before [Router.Run].
//
// The router is closed until it has read valid files. But if an earlier container of the pod has left a filter in
// the kernel, the router keeps that one until then.
func (r *Router) UseConfig(dir, resolvConf string) error {
	switch {
	case len(r.forwards) > 0:
		return errors.New("a router with --config lets only replies in: remove --forward or --config")
	case !r.masquerades():
		return fmt.Errorf("a router with --config serves one network, but the pod has %d: remove --config, or give each network a router of its own", len(r.networks))
	}
	text, err := os.ReadFile(resolvConf)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("read the name servers: %w", err)
	}
	r.config = &config{dir: dir, nameServers: parseNameServers(string(text))}
	r.filter, _, err = installedFilter()
	return err
}

// parseNameServers returns the name servers of a resolv.conf(5). Like a resolver, it ignores invalid lines.
func parseNameServers(text string) (servers []netip.Prefix) {
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) < 2 || words[0] != "nameserver" {
			continue
		}
		if a, err := netip.ParseAddr(words[1]); err == nil {
			servers = append(servers, netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen()))
		}
	}
	return servers
}

// closed reports whether the router still waits for a valid configuration.
func (r *Router) closed() bool { return r.config != nil && len(r.filter) == 0 }

// reload opens the router with the directory's files if they have changed. After an error the router stays as it is.
func (r *Router) reload(log *slog.Logger) {
	if r.config == nil {
		return
	}
	version := destinations.VersionOf(r.config.dir)
	if version.Equal(r.config.handled) {
		return
	}
	lists, err := destinations.Read(r.config.dir)
	if err == nil {
		err = r.openWith(newFilter(lists, r.config.nameServers))
	}
	// Any other error may pass by itself, so the next call tries again.
	r.config.handled = destinations.Version{}
	if err == nil || errors.Is(err, destinations.ErrInvalid) {
		r.config.handled = version
	}
	switch {
	case err == nil:
		r.config.logged = ""
		log.Info("the router has loaded its destinations", "allow", len(lists.Allow), "deny", len(lists.Deny),
			"cluster", len(lists.Cluster), "ipv6", lists.IPv6, "nameServers", r.config.nameServers)
		return
	case err.Error() == r.config.logged:
	case r.closed():
		log.Error("cannot load the destinations, so the router stays closed", "error", err)
	default:
		log.Error("cannot load the destinations, so the router keeps its last rules", "error", err)
	}
	r.config.logged = err.Error()
}

func (r *Router) openWith(f destinationFilter) error {
	last := r.filter
	r.filter = f
	err := r.Open()
	if err != nil {
		r.filter = last
		// Remove the sets that were already written, which keepOpen would report as another process's change. It
		// also reports an error of this call.
		_, _ = r.keepTables(false)
	}
	return err
}
