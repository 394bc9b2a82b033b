// SPDX-License-Identifier: Apache-2.0

// Package e2ebrowser tests the status page in a browser. It is separate from test/e2e so that "make test" does not have
// to compile the browser's client library.
package e2ebrowser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"picot.dev/picot/test/lab"
	"picot.dev/picot/test/lab/testnet"
)

// screenshot is the path of docs/status-page.png. The test rewrites that file if PICOT_SCREENSHOT=1 is set.
const screenshot = "../../docs/status-page.png"

func TestMain(m *testing.M) { os.Exit(testnet.Main(m)) }

// duo is a lab with two nodes, and a pod on each.
type duo struct {
	*lab.Lab
	picot  string // the path of the picot binary
	n1, n2 *lab.Node
	a, b   *lab.Pod
}

// newDuo returns a duo whose lab is still empty. The lab is removed when the test ends.
func newDuo(t *testing.T) *duo {
	t.Helper()
	testnet.RequireRoot(t)
	picot := testnet.Program(t, "picot")
	l, err := lab.New(context.Background(), lab.Options{Picot: picot, Underlay: lab.Routed, ExtraMTU: lab.RoomForUDP})
	testnet.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			for _, n := range l.Nodes() {
				t.Logf("log of %s:\n%s", n.Name, n.Log())
			}
		}
		testnet.Must(t, l.Close())
	})
	return &duo{Lab: l, picot: picot}
}

// The status page shows the state of a real agent in a browser, with live rates. The page's search works with the
// keyboard alone, and the page loads nothing from other servers.
func TestStatusPage(t *testing.T) {
	t.Parallel()
	testnet.RequireTool(t, "chromium")
	d := newDuo(t)
	testnet.Must(t, d.AddNetwork("red", 100, []string{"10.0.0.0/24", "fd00:10::/64"}, ""))
	for i, n := range []**lab.Node{&d.n1, &d.n2} {
		var err error
		*n, err = d.AddNode(lab.NodeOptions{})
		testnet.Must(t, err)
		*[]**lab.Pod{&d.a, &d.b}[i], err = d.AddPod(lab.PodOptions{
			Name: []string{"web", "db"}[i], Node: *n, Network: "red",
			MAC: []string{"02:00:00:00:00:0a", "02:00:00:00:00:0b"}[i], Addresses: []string{[]string{"10.0.0.10", "10.0.0.11"}[i], []string{"fd00:10::a", "fd00:10::b"}[i]},
		})
		testnet.Must(t, err)
	}
	for _, n := range d.Nodes() {
		testnet.Must(t, n.Start(testnet.Within(t, 20*time.Second)))
	}
	for _, n := range d.Nodes() {
		testnet.Must(t, n.WaitReady(testnet.Within(t, 20*time.Second), 1))
	}
	pings := d.a.Command(t.Context(), "ping", "-q", "-i", "0.01", d.b.IP4().String())
	testnet.Must(t, pings.Start())
	defer func() {
		_ = pings.Process.Kill()
		_ = pings.Wait()
	}()
	unknown := d.a.Command(t.Context(), "sh", "-c", "ip neigh add 10.0.0.99 lladdr 02:00:00:00:00:99 dev eth0; exec ping -q -i 0.1 10.0.0.99")
	testnet.Must(t, unknown.Start())
	defer func() {
		_ = unknown.Process.Kill()
		_ = unknown.Wait()
	}()

	ctx, page := browse(t, d.picot, d.n1)
	until := func(expression string) chromedp.Action[chromedp.Void] {
		return func(ctx context.Context, target *chromedp.Target) (chromedp.Void, error) {
			_, err := chromedp.Poll[bool](expression, chromedp.WithPollingTimeout(time.Minute))(ctx, target)
			if err != nil {
				err = fmt.Errorf("%s: %w", expression, err)
			}
			return chromedp.Void{}, err
		}
	}
	row := func(table, condition string) chromedp.Action[chromedp.Void] {
		return until(fmt.Sprintf(`[...document.querySelectorAll("#%s tbody tr")].some(r => { const c = [...r.cells].map(x => x.textContent); return %s; })`, table, condition))
	}
	testnet.Must(t, chromedp.Do(ctx,
		chromedp.EmulateViewport(1100, 800),
		chromedp.Navigate(page),
		until(`document.querySelector("#ready").textContent === "ready"`),
		row("ports", `c[1] === "default/web" && parseFloat(c[4]) > 10`),
		row("drops", `c[0] === "unknown_unicast" && parseFloat(c[2]) > 0`),
		row("nodes", `c[0] === "node2" && c[3].endsWith("ms")`),
		// Press Tab three times. The focus passes the button and the scrollable table of ports, and reaches the search
		// field.
		chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Tab),
		chromedp.KeyEvent(d.b.IP4().String()),
		until(`document.querySelector("#found").textContent === "1 found."`),
		row("bindings", `c[3] === "node2"`),
		until(fmt.Sprintf(`performance.getEntriesByType("resource").every(e => e.name.startsWith(%q))`, page)),
	))
	for scheme, body := range map[string]string{"dark": "rgb(15, 19, 24)", "light": "rgb(255, 255, 255)"} {
		testnet.Must(t, chromedp.Do(ctx, chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
			_, err := cdp.Call(ctx, target, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
			return err
		}), until(fmt.Sprintf(`getComputedStyle(document.body).backgroundColor === %q`, body))))
	}
	image, err := chromedp.Run(ctx, chromedp.FullScreenshot(100))
	testnet.Must(t, err)
	if os.Getenv("PICOT_SCREENSHOT") != "" {
		testnet.Must(t, os.WriteFile(screenshot, image, 0o644))
	}
}

// browse starts a browser, runs "picot page" for a node, and returns the URL of the page.
func browse(t *testing.T, picot string, n *lab.Node) (context.Context, string) {
	t.Helper()
	server := exec.CommandContext(t.Context(), picot, "page", "--run-dir", n.RunDir())
	server.Stderr = t.Output()
	out, err := server.StdoutPipe()
	testnet.Must(t, err)
	testnet.Must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	var page string
	_, err = fmt.Fscanln(out, &page)
	testnet.Must(t, err)
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath("chromium"), chromedp.UserDataDir(t.TempDir()))
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, end := chromedp.NewExecAllocator(testnet.Within(t, 3*time.Minute), options...)
	t.Cleanup(end)
	ctx, end = chromedp.NewContext(ctx)
	t.Cleanup(end)
	return ctx, page
}
