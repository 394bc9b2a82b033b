// SPDX-License-Identifier: Apache-2.0

package kubectlplugin

import (
	"context"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/streaming/pkg/httpstream"
)

// newExecutor chooses the protocol as kubectl exec does: WebSocket, and SPDY if that is refused. Some proxies pass only
// SPDY, and many roles allow only its verb, which is create.
//
// The executor sets forbidden if the API server refuses SPDY with that status, which client-go's error has only as text.
func newExecutor(config *rest.Config, u *url.URL, forbidden *atomic.Bool) (remotecommand.Executor, error) {
	config = rest.CopyConfig(config)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return cancelable{refusalReader{next, forbidden}} })
	spdy, err := remotecommand.NewSPDYExecutor(config, http.MethodPost, u)
	if err != nil || strings.EqualFold(os.Getenv("KUBECTL_REMOTE_COMMAND_WEBSOCKETS"), "false") {
		return spdy, err
	}
	webSocket, err := remotecommand.NewWebSocketExecutor(config, http.MethodGet, u.String())
	if err != nil {
		return nil, err
	}
	return remotecommand.NewFallbackExecutor(webSocket, spdy, func(err error) bool {
		return httpstream.IsUpgradeFailure(err) || httpstream.IsHTTPSProxyError(err)
	})
}

// refusalReader records whether the last response had the status Forbidden.
type refusalReader struct {
	next      http.RoundTripper
	forbidden *atomic.Bool
}

// RoundTrip implements http.RoundTripper.
func (r refusalReader) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := r.next.RoundTrip(request)
	r.forbidden.Store(err == nil && response.StatusCode == http.StatusForbidden)
	return response, err
}

// cancelable returns from a request when its context ends. client-go waits for the answer to a SPDY upgrade without a
// limit, so one silent node would block the command, also after Ctrl-C.
type cancelable struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (c cancelable) RoundTrip(request *http.Request) (*http.Response, error) {
	returned := make(chan *http.Response, 1)
	response, err := unlessDone(request.Context(), func() (*http.Response, error) {
		response, err := c.next.RoundTrip(request)
		returned <- response
		return response, err
	})
	if err != nil {
		go func() {
			if late := <-returned; late != nil && late.Body != nil {
				_ = late.Body.Close()
			}
		}()
	}
	return response, err
}

// unlessDone returns the result of f, or the error of ctx if that ends first. In that case f keeps running.
func unlessDone[T any](ctx context.Context, f func() (T, error)) (none T, _ error) {
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = f()
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
