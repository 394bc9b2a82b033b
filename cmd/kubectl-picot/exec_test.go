// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"k8s.io/client-go/rest"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"picot.dev/picot/internal/testkit"
)

func (c *cluster) testWays(t *testing.T) {
	admin := c.Config()
	token := c.TokenConfig(t, "operator", "").BearerToken
	server := clientcmdapi.Cluster{Server: admin.Host, CertificateAuthorityData: admin.CAData}
	withUser := func(user clientcmdapi.AuthInfo) string { return "KUBECONFIG=" + kubeconfig(t, server, user) }
	withServer := func(s clientcmdapi.Cluster) string {
		return "KUBECONFIG=" + kubeconfig(t, s, clientcmdapi.AuthInfo{Token: token})
	}
	oidc := &clientcmdapi.AuthProviderConfig{Name: "oidc", Config: map[string]string{
		"idp-issuer-url": "https://issuer.invalid", "client-id": "kubectl", "id-token": token,
	}}
	helper := &clientcmdapi.ExecConfig{APIVersion: "client.authentication.k8s.io/v1", InteractiveMode: "Never", Command: "echo", Args: []string{
		`{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": {"token": "` + token + `"}}`,
	}}
	// Only the proxies reach this name.
	const hidden = "https://api.invalid"
	tunnel := tunnelTo(strings.TrimPrefix(admin.Host, "https://"))
	plainProxy := httptest.NewServer(tunnel)
	defer plainProxy.Close()
	secureProxy := httptest.NewTLSServer(tunnel)
	defer secureProxy.Close()
	refusing := c.gateway(t, func(w http.ResponseWriter) { http.Error(w, "no WebSocket", http.StatusBadRequest) })
	breaking := c.gateway(t, func(http.ResponseWriter) { panic(http.ErrAbortHandler) })
	noFile := "KUBECONFIG=" + os.DevNull

	for name, way := range map[string]struct {
		flags, env string
		mayFail    bool // the result depends on the API server, or is a refusal
	}{
		"administrator":          {},
		"only create":            {flags: asCreator + " --as-uid 7"},
		"only get":               {flags: "--as getter", mayFail: true},
		"no rights":              {flags: "--as nobody", mayFail: true},
		"auth provider":          {env: withUser(clientcmdapi.AuthInfo{AuthProvider: oidc})},
		"credential plugin":      {env: withUser(clientcmdapi.AuthInfo{Exec: helper})},
		"only flags":             {env: noFile, flags: "-s " + admin.Host + " --insecure-skip-tls-verify --token " + token},
		"list of kubeconfigs":    {env: withServer(server) + ":" + c.Kubeconfig, flags: "--context here --cluster here --user here"},
		"log, cache and timeout": {flags: "--cache-dir " + t.TempDir() + " --request-timeout 1m -v 2"},
		"proxy-url":              {env: withServer(clientcmdapi.Cluster{Server: hidden, ProxyURL: plainProxy.URL, InsecureSkipTLSVerify: true})},
		"proxy with TLS":         {env: withServer(clientcmdapi.Cluster{Server: hidden, ProxyURL: secureProxy.URL, InsecureSkipTLSVerify: true})},
		"HTTPS_PROXY, and SPDY":  {env: "HTTPS_PROXY=" + plainProxy.URL, flags: "--server " + hidden + " --tls-server-name 127.0.0.1 " + asCreator},
		"WebSocket refused":      {env: noFile, flags: "--server " + refusing},
		"WebSocket turned off":   {env: noFile + " KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false", flags: "--server " + breaking},
		"no kubeconfig":          {env: noFile + " KUBERNETES_MASTER=" + refusing},
	} {
		t.Run(name, func(t *testing.T) {
			env := strings.Fields(way.env)
			_, control := c.run(t, "exec -n picot-system agent "+way.flags+" -- /picot show status", env...)
			if control != nil && !way.mayFail {
				t.Fatal(control)
			}
			out, err := c.run(t, "picot show status "+way.flags, env...)
			reached := err == nil && strings.Contains(out, agentAnswer)
			if reached != (control == nil) {
				t.Errorf("the plugin printed %q with the error %v, but kubectl exec has the error %v", out, err, control)
			}
		})
	}
}

// tunnelTo returns an HTTP proxy that connects each client to one address.
func tunnelTo(address string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		server, err := net.Dial("tcp", address)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer server.Close()
		client, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		fmt.Fprint(client, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(client, server)
			_ = client.Close()
		}()
		_, _ = io.Copy(server, client)
	}
}

// gateway returns the URL of a reverse proxy that serves the API below a path, and passes no WebSocket.
func (c *cluster) gateway(t *testing.T, onWebSocket func(http.ResponseWriter)) string {
	const prefix = "/clusters/one"
	config := c.Config()
	config.NextProtos = []string{"http/1.1"}
	target, err := url.Parse(config.Host)
	testkit.Must(t, err)
	api := httputil.NewSingleHostReverseProxy(target)
	api.Transport, err = rest.TransportFor(config)
	testkit.Must(t, err)
	server := httptest.NewServer(http.StripPrefix(prefix, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "websocket" {
			onWebSocket(w)
			return
		}
		api.ServeHTTP(w, r)
	})))
	t.Cleanup(server.Close)
	return server.URL + prefix
}

func (c *cluster) testCommands(t *testing.T) {
	for _, line := range []string{"version", "doctor", "observe", "pcap nep/port", "trace nep/port 10.0.0.2"} {
		t.Run(line, func(t *testing.T) {
			before := c.execs.Load()
			_, err := c.run(t, "picot "+line+" "+asCreator)
			if err != nil || c.execs.Load() == before {
				t.Errorf("the command failed or did not reach the node: %v", err)
			}
		})
	}
	t.Run("sysdump", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "dump.tar.gz")
		_, err := c.run(t, "picot sysdump -f "+file+" "+asCreator)
		testkit.Must(t, err)
		out, err := exec.Command("tar", "-xOf", file, "dump/nodes/node1/status.json", "dump/nodes/node1/agent.log").CombinedOutput()
		if string(out) != agentAnswer+"a line of the log\n" {
			t.Errorf("got %q, want the status and the log (error: %v)", out, err)
		}
	})
	t.Run("page", func(t *testing.T) {
		cmd := c.command(t, "picot page node1 --open=false "+asCreator)
		out, err := cmd.StdoutPipe()
		testkit.Must(t, err)
		testkit.Must(t, cmd.Start())
		defer func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		}()
		address, _, err := bufio.NewReader(out).ReadLine()
		testkit.Must(t, err)
		response, err := http.Get(string(address) + "status")
		testkit.Must(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if string(body) != agentAnswer {
			t.Errorf("got %q, want the agent's answer (error: %v)", body, err)
		}
	})
	t.Run("the browser's command line opens the page only once", func(t *testing.T) {
		address := c.browserArgument(t, asCreator)
		for i, want := range []int{http.StatusOK, http.StatusForbidden} {
			response, err := http.Get(address)
			testkit.Must(t, err)
			testkit.Must(t, response.Body.Close())
			if response.StatusCode != want {
				t.Errorf("request %d: %s, want %d", i+1, response.Status, want)
			}
		}
	})
}

// browserArgument runs "kubectl picot page" until the test ends, and returns the URL with which it starts the browser.
func (c *cluster) browserArgument(t *testing.T, flags string) string {
	dir := t.TempDir()
	file := filepath.Join(dir, "url")
	script := fmt.Sprintf("#!/bin/sh\nprintf %%s \"$1\" >%[1]q.new && mv %[1]q.new %[1]q\n", file)
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "xdg-open"), []byte(script), 0o700))
	cmd := c.command(t, "picot page node1 "+flags, "PATH="+dir+":"+c.bin+":/usr/bin:/bin")
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	var address []byte
	testkit.Eventually(t, "the browser to start", func() (err error) {
		address, err = os.ReadFile(file)
		return err
	})
	return string(address)
}

func (c *cluster) testGlobalFlags(t *testing.T) {
	options, err := c.command(t, "options").CombinedOutput()
	testkit.Must(t, err)
	flags := regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)=(.*):$`).FindAllStringSubmatch(string(options), -1)
	if len(flags) < 20 {
		t.Fatalf("found only %d flags in\n%s", len(flags), options)
	}
	kuberc := filepath.Join(t.TempDir(), "kuberc")
	testkit.Must(t, os.WriteFile(kuberc, []byte("apiVersion: kubectl.config.k8s.io/v1beta1\nkind: Preference\n"), 0o600))
	defaults := "--as-user-extra key=value" // kubectl 1.34 lacks this flag
	for _, f := range flags {
		value := strings.ReplaceAll(strings.Trim(f[3], "'"), "[]", "key=value")
		defaults += " " + f[2] + "=" + value
		if f[1] != "" {
			defaults += " " + f[1] + " " + cmp.Or(value, "x")
		}
	}
	// kubectl itself would reject the empty name of a kuberc file.
	out, err := exec.Command(filepath.Join(c.bin, "kubectl-picot"), strings.Fields("version --client "+defaults)...).CombinedOutput()
	if err != nil {
		t.Errorf("%s: %v: %s", defaults, err, out)
	}

	others := "-n shop --kuberc " + kuberc + " --warnings-as-errors --match-server-version --profile cpu --profile-output " + os.DevNull
	for _, command := range []string{"version", "version --client", "doctor", "show nodes", "trace default/nep/port 10.0.0.2", "completion bash", "help status"} {
		for _, line := range []string{others + " " + command, command + " " + others} {
			if out, err := c.command(t, "picot "+line).CombinedOutput(); err != nil {
				t.Errorf("%s: %v: %s", line, err, out)
			}
		}
	}

	const trace = "trace nep/port 10.0.0.2"
	for _, line := range []string{"picot -v=6 show status", "picot " + trace + " -v --v=6", "picot -v 6 " + trace, "picot " + trace + " -v6"} {
		log, err := c.command(t, line).CombinedOutput()
		if err != nil || !strings.Contains(string(log), "/pods/agent/exec") {
			t.Errorf("%s does not log its requests (error: %v):\n%s", line, err, log)
		}
	}
}

func (c *cluster) testSilentNode(t *testing.T) {
	out, err := c.run(t, "picot show ports --sort silent --node-timeout 1s "+asCreator)
	if !strings.Contains(out, "no answer within 1s") {
		t.Errorf("got %q, want a timeout (error: %v)", out, err)
	}
}
