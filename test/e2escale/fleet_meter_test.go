// SPDX-License-Identifier: Apache-2.0

package e2escale

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"

	"picot.dev/picot/internal/testkit"
	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/kubelab"
)

// auditAllRequests makes an API server log each request of the agents and the controller when it arrives.
const auditAllRequests = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [ResponseStarted, ResponseComplete]
rules:
- level: Metadata
  users: ["system:serviceaccount:picot-system:picot-agent", "system:serviceaccount:picot-system:picot-controller"]
- level: None
`

// counts holds a number for each label.
type counts map[string]int

func (c counts) sum() (sum int) {
	for _, n := range c {
		sum += n
	}
	return sum
}

// since returns the labels that have grown since an earlier count, with their growth.
func (c counts) since(before counts) counts {
	grown := counts{}
	for label, n := range c {
		if n > before[label] {
			grown[label] = n - before[label]
		}
	}
	return grown
}

// String lists the most frequent labels.
func (c counts) String() string {
	const shown = 8
	labels := slices.SortedFunc(maps.Keys(c), func(a, b string) int { return cmp.Or(c[b]-c[a], strings.Compare(a, b)) })
	var parts []string
	for _, label := range labels[:min(len(labels), shown)] {
		parts = append(parts, fmt.Sprint(c[label], " ", label))
	}
	if len(labels) > shown {
		parts = append(parts, "and others")
	}
	return strings.Join(parts, ", ")
}

// fleetCost holds counters of the whole fleet.
type fleetCost struct {
	agentCPU, controllerCPU, serverCPU time.Duration
	testCPU                            time.Duration // includes the hollow nodes

	requests           counts // by verb and resource
	kinds              counts // the same requests, by the row of the table
	watchEvents        int
	connections, bytes int64
	events             counts // by reason; an Event counts as often as it occurred
	warnings           counts // Events of type Warning, and lines in the logs
}

// fleetStep has the measurements of one step.
type fleetStep struct {
	name          string
	took          time.Duration
	before, after fleetCost
	sent, lost    int // test frames, during the step and in the check after it

	// These are the highest values of any process at the end of the step.
	series                        int
	agentMemory, controllerMemory int64
	serverMemory                  int64
}

func (s *fleetStep) cost() fleetCost {
	a, b := s.after, s.before
	return fleetCost{
		agentCPU: a.agentCPU - b.agentCPU, controllerCPU: a.controllerCPU - b.controllerCPU, serverCPU: a.serverCPU - b.serverCPU,
		testCPU:  a.testCPU - b.testCPU,
		requests: a.requests.since(b.requests), kinds: a.kinds.since(b.kinds), watchEvents: a.watchEvents - b.watchEvents,
		connections: a.connections - b.connections, bytes: a.bytes - b.bytes,
		events: a.events.since(b.events), warnings: a.warnings.since(b.warnings),
	}
}

// fleetMeter reads a fleet's counters.
type fleetMeter struct {
	total   fleetCost // has the requests of the audit log so far, and the counters of a server that was stopped
	audited int       // the number of bytes of the audit log that total includes
}

// measure runs one step and records its cost. Reading the counters costs CPU time, so it lies outside the step.
func (f *fleet) measure(name string, do func()) *fleetStep {
	s := &fleetStep{name: name}
	f.steps = append(f.steps, s)
	f.meter.readCounts(f.Cluster, &s.before)
	f.meter.readCPU(f.Cluster, &s.before)
	began := time.Now()
	do()
	took := time.Since(began)
	f.meter.readCPU(f.Cluster, &s.after)
	f.meter.readCounts(f.Cluster, &s.after)
	for _, n := range f.Nodes() {
		if n.Running() {
			series, err := f.Metrics(n)
			testkit.Must(f.T, err)
			s.series = max(s.series, len(series))
			s.agentMemory = max(s.agentMemory, ownMemory(n.Agent))
			s.controllerMemory = max(s.controllerMemory, ownMemory(n.Controller))
		}
	}
	s.serverMemory = kubelab.Memory(f.Server.PID, "RssAnon")
	s.took = took
	fmt.Printf("%s took %.0f s; requests: %s\n", name, took.Seconds(), s.cost().requests)
	if warnings := s.cost().warnings; len(warnings) > 0 {
		fmt.Printf("  warnings: %s\n", warnings)
	}
	return s
}

// ownMemory returns the resident memory of a process, without the file of its program.
func ownMemory(program *lab.Agent) int64 {
	return kubelab.Memory(program.PID(), "RssAnon") + kubelab.Memory(program.PID(), "RssShmem")
}

func (m *fleetMeter) readCPU(c *kubelab.Cluster, into *fleetCost) {
	into.serverCPU = m.total.serverCPU + kubelab.CPUTime(c.Server.PID)
	into.testCPU = kubelab.CPUTime(os.Getpid())
	for _, n := range c.Nodes() {
		into.agentCPU += n.ExitedCPU() + kubelab.CPUTime(n.PID())
		into.controllerCPU += n.Controller.ExitedCPU() + kubelab.CPUTime(n.Controller.PID())
	}
}

// beforeStop saves the counters that the API server loses when it stops.
func (m *fleetMeter) beforeStop(c *kubelab.Cluster) {
	m.total.serverCPU += kubelab.CPUTime(c.Server.PID)
	m.total.watchEvents += sentWatchEvents(c)
}

var (
	watchEventsLine = regexp.MustCompile(`(?m)^apiserver_watch_events_total\{.*\} (\S+)$`)
	warningLine     = regexp.MustCompile(`\b(?:WARN|ERROR)\b (.*)`)
	findingCode     = regexp.MustCompile(`\bcode=(\w+)`)
	logAttributes   = regexp.MustCompile(` [a-z]\w*=.*`)
)

// sentWatchEvents returns the number of watch events that the API server has sent since its start.
func sentWatchEvents(c *kubelab.Cluster) (sum int) {
	code, text := c.Request(c.Server.Config(), http.MethodGet, "/metrics", "")
	if code != http.StatusOK {
		c.T.Fatalf("read the API server's metrics: %s", text)
	}
	for _, match := range watchEventsLine.FindAllStringSubmatch(text, -1) {
		n, err := strconv.ParseFloat(match[1], 64)
		testkit.Must(c.T, err)
		sum += int(n)
	}
	return sum
}

func (m *fleetMeter) readCounts(c *kubelab.Cluster, into *fleetCost) {
	m.readAuditLog(c)
	into.requests = maps.Clone(m.total.requests)
	into.kinds = maps.Clone(m.total.kinds)
	for _, proxy := range c.Proxies[1:] {
		connections, bytes := proxy.Traffic()
		into.connections += connections
		into.bytes += bytes
	}
	into.watchEvents = m.total.watchEvents + sentWatchEvents(c)

	into.events = counts{}
	into.warnings = counts{}
	var events corev1.EventList
	c.Read("/api/v1/events", &events)
	for _, e := range events.Items {
		if kubelab.FromAPIServer(e) {
			continue
		}
		into.events[e.Reason] += max(1, int(e.Count))
		if e.Type == corev1.EventTypeWarning {
			into.warnings["Events "+e.Reason] += max(1, int(e.Count))
		}
	}
	for _, n := range c.Nodes() {
		for _, match := range warningLine.FindAllStringSubmatch(n.Log()+n.Controller.Log(), -1) {
			message := logAttributes.ReplaceAllString(match[1], "")
			if code := findingCode.FindStringSubmatch(match[1]); code != nil {
				message = code[1]
			}
			into.warnings[fmt.Sprintf("log lines %q", message)]++
		}
	}
}

// readAuditLog counts the requests that the API server has logged since the last call.
func (m *fleetMeter) readAuditLog(c *kubelab.Cluster) {
	if m.audited == 0 {
		m.total.requests = counts{}
		m.total.kinds = counts{}
	}
	text, err := os.ReadFile(c.Server.AuditLog)
	testkit.Must(c.T, err)
	complete := bytes.LastIndexByte(text, '\n') + 1
	for line := range bytes.Lines(text[m.audited:complete]) {
		var e struct {
			Verb, RequestURI string
			ObjectRef        struct{ Resource string }
		}
		testkit.Must(c.T, json.Unmarshal(line, &e))
		// A client may ask for a list as the first events of a watch.
		if strings.Contains(e.RequestURI, "sendInitialEvents=true") {
			e.Verb = "list"
		}
		m.total.requests[e.Verb+" "+e.ObjectRef.Resource]++
		switch {
		case e.Verb == "get" || e.Verb == "list" || e.Verb == "watch":
			m.total.kinds[e.Verb]++
		case e.ObjectRef.Resource == "leases":
			m.total.kinds["lease"]++
		default:
			m.total.kinds["write"]++
		}
	}
	m.audited = complete
}

func (f *fleet) mostSeries() (most int) {
	for _, s := range f.steps {
		most = max(most, s.series)
	}
	return most
}

// printResults prints a column for each step that has ended, and then the figures that docs/scale.md explains.
func (f *fleet) printResults() {
	steps := slices.DeleteFunc(slices.Clone(f.steps), func(s *fleetStep) bool { return s.took == 0 })
	fmt.Printf("\nA fleet of %d real and %d hollow nodes. Each figure is the sum of all nodes, unless it names one program.\n", len(f.Nodes()), len(f.hollow))
	fmt.Print("The bytes and connections are those of the real nodes.\n\n")
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
	row := func(title, format string, value func(*fleetStep) any) {
		fmt.Fprintf(w, "%-26s\t", title)
		for _, s := range steps {
			fmt.Fprintf(w, format+"\t", value(s))
		}
		fmt.Fprintln(w)
	}
	row("", "%s", func(s *fleetStep) any { return s.name })
	row("seconds", "%.1f", func(s *fleetStep) any { return s.took.Seconds() })
	row("test frames sent", "%d", func(s *fleetStep) any { return s.sent })
	row("test frames lost", "%d", func(s *fleetStep) any { return s.lost })
	row("API: gets", "%d", func(s *fleetStep) any { return s.cost().kinds["get"] })
	row("API: lists", "%d", func(s *fleetStep) any { return s.cost().kinds["list"] })
	row("API: watches", "%d", func(s *fleetStep) any { return s.cost().kinds["watch"] })
	row("API: writes of Leases", "%d", func(s *fleetStep) any { return s.cost().kinds["lease"] })
	row("API: other writes", "%d", func(s *fleetStep) any { return s.cost().kinds["write"] })
	row("API: watch events", "%d", func(s *fleetStep) any { return s.cost().watchEvents })
	row("API: kB", "%d", func(s *fleetStep) any { return s.cost().bytes / 1000 })
	row("API: new connections", "%d", func(s *fleetStep) any { return s.cost().connections })
	row("Events", "%d", func(s *fleetStep) any { return s.cost().events.sum() })
	row("warnings: Events and logs", "%d", func(s *fleetStep) any { return s.cost().warnings.sum() })
	row("CPU s: agents", "%.2f", func(s *fleetStep) any { return s.cost().agentCPU.Seconds() })
	row("CPU s: controller", "%.2f", func(s *fleetStep) any { return s.cost().controllerCPU.Seconds() })
	row("CPU s: API server", "%.2f", func(s *fleetStep) any { return s.cost().serverCPU.Seconds() })
	row("CPU s: test, hollow nodes", "%.2f", func(s *fleetStep) any { return s.cost().testCPU.Seconds() })
	row("API server: MiB", "%d", func(s *fleetStep) any { return s.serverMemory >> 20 })
	row("one agent: metric series", "%d", func(s *fleetStep) any { return s.series })
	row("one agent: MiB", "%d", func(s *fleetStep) any { return s.agentMemory >> 20 })
	row("one controller: MiB", "%d", func(s *fleetStep) any { return s.controllerMemory >> 20 })
	testkit.Must(f.T, w.Flush())
	fmt.Println()
	if len(steps) > 0 && steps[len(steps)-1].name == "restart" {
		f.printFigures()
	}
}

// printFigures prints the costs of a single agent, binding, pod and restart, which docs/scale.md explains.
func (f *fleet) printFigures() {
	steps := map[string]*fleetStep{}
	var sent, lost int
	for _, s := range f.steps {
		steps[s.name] = s
		sent += s.sent
		lost += s.lost
	}
	nodes := float64(len(f.Nodes()))
	living := float64(len(f.pods))
	idle := steps["idle"]
	idleCost := idle.cost()
	percent := func(used time.Duration) float64 { return 100 * used.Seconds() / idle.took.Seconds() }
	// beyondIdle returns a step's cost without the cost of an idle fleet in the same time.
	beyondIdle := func(step string, of func(fleetCost) float64) float64 {
		return of(steps[step].cost()) - of(idleCost)*steps[step].took.Seconds()/idle.took.Seconds()
	}
	writes := func(c fleetCost) float64 { return float64(c.kinds["write"]) }
	watchEvents := func(c fleetCost) float64 { return float64(c.watchEvents) }
	serverMS := func(c fleetCost) float64 { return 1000 * c.serverCPU.Seconds() }
	restart := steps["restart"].cost()

	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	line := func(title, format string, values ...any) { fmt.Fprintf(w, title+"\t"+format+"\n", values...) }
	line("test frames lost", "%d of %d", lost, sent)
	line("start: CPU s of an agent", "%.2f", steps["start"].cost().agentCPU.Seconds()/nodes)
	line("start: warnings", "%d", idle.after.warnings.sum())
	line("idle agent: %% of a core", "%.1f", percent(idleCost.agentCPU)/nodes)
	line("idle agent: MiB", "%d", idle.agentMemory>>20)
	line("idle agent: metric series", "%d", idle.series)
	line("idle API server: %% of a core", "%.1f", percent(idleCost.serverCPU))
	line("idle minute: CPU s of the API server", "%.1f", idleCost.serverCPU.Seconds()/idle.took.Minutes())
	line("edited binding: watch events", "%.0f", beyondIdle("edit", watchEvents)/bindingEdits)
	line("edited binding: CPU ms of the API server", "%.1f", beyondIdle("edit", serverMS)/bindingEdits)
	line("replaced pod: writes", "%.1f", beyondIdle("replace", writes)/replacedPods)
	line("replaced pod: watch events", "%.0f", beyondIdle("replace", watchEvents)/replacedPods)
	line("replaced pod: CPU ms of the API server", "%.0f", beyondIdle("replace", serverMS)/replacedPods)
	line("dead node: Events", "%d", steps["kill"].cost().events.sum())
	line("restart of the API server: its CPU s", "%.1f", restart.serverCPU.Seconds())
	line("restart of the API server: connections of a node", "%.1f", float64(restart.connections)/living)
	line("restart of the API server: kB of a node", "%.0f", float64(restart.bytes)/1000/living)
	fmt.Fprintf(w, "%s\n\n", strings.Join(f.statuses, "\n"))
	testkit.Must(f.T, w.Flush())
}
