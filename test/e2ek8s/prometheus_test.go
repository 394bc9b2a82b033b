// SPDX-License-Identifier: Apache-2.0

package e2ek8s

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"math"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/k8s/apitest"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

const (
	// These addresses are in node1's namespace.
	prometheusAddr = "127.0.0.1:9090"
	node2Metrics   = "127.0.0.1:9091"
	// panelWindow is the panels' rate interval in seconds. It covers the whole test, so a rate depends only on a count.
	panelWindow = 3600.0
	// subqueryStep suits the usual scrape intervals. The test replaces it with its own.
	subqueryStep = ":15s]"
)

// scrapeConfig has the labels of the chart's PodMonitor. node2 has two pods, as in an upgrade. No gateway runs.
const scrapeConfig = `
global: {scrape_interval: 1s}
scrape_configs:
- job_name: picot-system/picot-agent
  static_configs:
  - {targets: ["` + kubelab.MetricsAddr + `"], labels: {instance: node1, container: agent, pod: only}}
  - {targets: ["` + node2Metrics + `"], labels: {instance: node2, container: agent, pod: old}}
  - {targets: ["` + node2Metrics + `"], labels: {instance: node2, container: agent, pod: new}}
  - {targets: ["` + lab.ControllerMetrics + `"], labels: {instance: node1, container: controller, pod: controller}}
  - {targets: ["127.0.0.1:9416"], labels: {instance: node1, container: gateway, pod: gateway}}
`

// promQuery is a query of a panel or an alert.
type promQuery struct{ Expr, LegendFormat string }

// readings maps the legend of each series to its value. The default legend is the labels' values, in the order of
// the labels' names.
type readings map[string]float64

// monitoredLab is a cluster with a Prometheus. The dashboard has node1 selected.
type monitoredLab struct {
	*kubelab.Cluster
	queries map[string][]promQuery // by the panel's title or the alert's name
	alerts  []string
	checked map[string]bool // the panels and alerts that have shown a wanted value
}

func startPrometheus(c *kubelab.Cluster) *monitoredLab {
	m := &monitoredLab{Cluster: c, queries: map[string][]promQuery{}, checked: map[string]bool{}}
	m.readQueries()
	m.relayNode2()
	dir := c.T.TempDir()
	config := filepath.Join(dir, "prometheus.yml")
	testkit.Must(c.T, os.WriteFile(config, []byte(scrapeConfig), 0o600))
	server := c.N1.Command(c.T.Context(), "prometheus", "--config.file="+config, "--storage.tsdb.path="+dir, "--web.listen-address="+prometheusAddr)
	testkit.Must(c.T, server.Start())
	c.T.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	return m
}

func (m *monitoredLab) readQueries() {
	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []promQuery
		}
	}
	variables := strings.NewReplacer(
		"$__rate_interval_ms", fmt.Sprint(int(panelWindow*1000)),
		"$__rate_interval", fmt.Sprint(panelWindow, "s"),
		"$__interval", "1h",
		"$node", "node1",
		subqueryStep, ":1s]",
	)
	text := variables.Replace(apitest.Manifest(m.T, "chart/monitoring/dashboard.json"))
	testkit.Must(m.T, json.Unmarshal([]byte(text), &dashboard))
	for _, p := range dashboard.Panels {
		if len(p.Targets) > 0 { // a row has none
			m.queries[p.Title] = p.Targets
		}
	}
	var rules struct {
		Spec struct {
			Groups []struct {
				Rules []struct{ Alert, Expr string }
			}
		}
	}
	testkit.Must(m.T, yaml.Unmarshal([]byte(apitest.Manifest(m.T, "chart/monitoring/rules.yaml")), &rules))
	for _, g := range rules.Spec.Groups {
		for _, r := range g.Rules {
			m.queries[r.Alert] = []promQuery{{Expr: strings.ReplaceAll(r.Expr, subqueryStep, ":1s]")}}
			m.alerts = append(m.alerts, r.Alert)
		}
	}
}

// relayNode2 lets Prometheus reach node2's agent without the underlay, which the test breaks.
func (m *monitoredLab) relayNode2() {
	var l net.Listener
	testkit.Must(m.T, m.N1.Do(func() (err error) {
		l, err = net.Listen("tcp", node2Metrics)
		return err
	}))
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: kubelab.MetricsAddr})
	proxy.Transport = kubelab.TransportIn(m.N2)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: testkit.Patience}
	go func() { _ = server.Serve(l) }()
	context.AfterFunc(m.T.Context(), func() { _ = server.Close() })
}

// evaluate adds the present result of a query to out.
func (m *monitoredLab) evaluate(q promQuery, out readings) error {
	api := http.Client{Transport: kubelab.TransportIn(m.N1), Timeout: testkit.Patience}
	r, err := api.PostForm("http://"+prometheusAddr+"/api/v1/query", url.Values{"query": {q.Expr}})
	if err != nil {
		return err
	}
	defer r.Body.Close()
	var answer struct {
		Error string
		Data  struct {
			Result []struct {
				Metric map[string]string
				Value  [2]json.Number // the time and the value
			}
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
		return err
	}
	if answer.Error != "" {
		m.T.Fatalf("%s: %s", q.Expr, answer.Error)
	}
	for _, series := range answer.Data.Result {
		out[q.legend(series.Metric)], err = series.Value[1].Float64()
		testkit.Must(m.T, err)
	}
	return nil
}

func (q promQuery) legend(labels map[string]string) string {
	legend := q.LegendFormat
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		legend = strings.ReplaceAll(legend, "{{"+name+"}}", labels[name])
		if q.LegendFormat == "" && !slices.Contains([]string{"__name__", "job", "container", "pod"}, name) {
			legend += " " + labels[name]
		}
	}
	return strings.TrimSpace(legend)
}

// await waits until check accepts the result of the queries.
func (m *monitoredLab) await(name string, queries []promQuery, check func(readings) error) {
	m.T.Helper()
	if len(queries) == 0 {
		m.T.Fatalf("the chart has no panel or alert %q", name)
	}
	m.Eventually(name, func() error {
		got := readings{}
		for _, q := range queries {
			if err := m.evaluate(q, got); err != nil {
				return err
			}
		}
		if err := check(got); err != nil {
			return fmt.Errorf("got %v: %w", got, err)
		}
		m.checked[name] = m.checked[name] || len(got) > 0
		return nil
	})
}

// want waits until a panel or an alert has exactly these series.
func (m *monitoredLab) want(name string, want readings) {
	m.T.Helper()
	m.await(name, m.queries[name], func(got readings) error {
		if !maps.Equal(got, want) {
			return fmt.Errorf("want %v", want)
		}
		return nil
	})
}

// wantSeries waits until one series of a panel or an alert has a positive value, which may still change.
func (m *monitoredLab) wantSeries(name, legend string, value func() float64) {
	m.T.Helper()
	m.await(name, m.queries[name], hasReading(legend, value))
}

// wantMeasured is like wantSeries, for the value that an alert compares with its threshold.
func (m *monitoredLab) wantMeasured(alert, legend string, value func() float64) {
	m.T.Helper()
	expr := regexp.MustCompile(` [<>] \d+$`).ReplaceAllString(m.queries[alert][0].Expr, "")
	m.await(alert, []promQuery{{Expr: expr}}, hasReading(legend, value))
}

// hasReading allows an error of 5 %, because Prometheus extrapolates a rate. That error shrinks with each scrape.
func hasReading(legend string, value func() float64) func(readings) error {
	return func(got readings) error {
		if want := value(); math.Abs(got[legend]-want) >= want/20 {
			return fmt.Errorf("want %v for %q", want, legend)
		}
		return nil
	}
}

// served asks node1's agent directly for the series that match a pattern.
func (m *monitoredLab) served(pattern string) (all readings) {
	m.Eventually("the metrics of node1", func() (err error) {
		all, err = m.Metrics(m.N1)
		return err
	})
	wanted := regexp.MustCompile("^picot_" + pattern)
	maps.DeleteFunc(all, func(series string, _ float64) bool { return !wanted.MatchString(series) })
	return all
}

// total returns a function that adds up the served series, and divides the sum.
func (m *monitoredLab) total(pattern string, divisor float64) func() float64 {
	return func() (sum float64) {
		for _, value := range m.served(pattern) {
			sum += value
		}
		return sum / divisor
	}
}
