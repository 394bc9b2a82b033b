// SPDX-License-Identifier: Apache-2.0

// Package metricshttp serves Prometheus metrics over TCP to clients that are not trusted. The agent
// and the OVN gateway both use it. All functions are safe for concurrent use.
package metricshttp

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"golang.org/x/sys/unix"
)

// Listen opens the TCP address of --metrics-addr with SO_REUSEPORT, so that during an upgrade the
// new process can listen while the old process still does.
func Listen(ctx context.Context, addr string) (net.Listener, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var set error
		err := c.Control(func(fd uintptr) {
			set = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
		})
		return errors.Join(err, set)
	}}
	l, err := lc.Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--metrics-addr %s: %w", addr, err)
	}
	return l, nil
}

// Handler serves the metrics of c together with the metrics of the Go runtime and the process.
func Handler(c prometheus.Collector) (http.Handler, error) {
	r := prometheus.NewRegistry()
	//nolint:staticcheck // package collectors has the same functions, but also imports database/sql
	all := []prometheus.Collector{c, prometheus.NewGoCollector(), prometheus.NewBuildInfoCollector(), prometheus.NewProcessCollector(prometheus.ProcessCollectorOpts{})}
	for _, c := range all {
		if err := r.Register(c); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) { scrape(w, request, r) }), nil
}

// scrape answers in the format that the request asks for, and compresses the answer if the client accepts gzip.
func scrape(w http.ResponseWriter, r *http.Request, from prometheus.Gatherer) {
	families, err := from.Gather()
	if err != nil {
		http.Error(w, "gather metrics: "+err.Error(), http.StatusInternalServerError)
		return
	}
	format := expfmt.NegotiateAccept(r.Header, expfmt.DefaultAcceptedFormats()...)
	w.Header().Set("Content-Type", string(format))
	var body io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		compressed := gzip.NewWriter(w)
		defer compressed.Close()
		body = compressed
	}
	encoder := expfmt.NewEncoder(body, format)
	for _, family := range families {
		if encoder.Encode(family) != nil {
			return // the client has disconnected
		}
	}
}
