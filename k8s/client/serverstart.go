// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// These texts occur in the API server's answers. Its status codes do not tell the cases apart. Test:
// TestRealServerSaysWhatPicotReadsInItsRefusals.
const (
	admissionStarts = "forbidden: not yet ready to handle request"
	cachesEmpty     = "[-]informer-sync failed"
)

// errServerStarting replaces the refusals of an API server that cannot judge requests yet.
var errServerStarting = errors.New("the API server is starting, and has not yet read its roles or admission rules")

// startAware distinguishes a missing right from an API server that is starting, which answers Forbidden until it has its
// roles. Such a request fails as if the server were down, so no caller needs code for that case.
//
// Reading the roles can take minutes on a busy machine. The server counts as starting if it refuses /readyz too, or if
// its check informer-sync fails. Otherwise the request is repeated once, and that answer counts. In a cluster that
// denies /readyz to picot, a missing right is therefore reported as a server that is starting. Test:
// TestOnlyAStartedServerCanRefuseARight.
type startAware struct {
	next   http.RoundTripper
	readyz *url.URL
}

// RoundTrip implements http.RoundTripper.
func (s *startAware) RoundTrip(request *http.Request) (*http.Response, error) {
	response, kind, err := s.send(request)
	if err != nil || kind != missingRight {
		return response, err
	}
	if request.Body != nil && request.GetBody == nil {
		return response, nil // the request cannot be repeated
	}
	_ = response.Body.Close()
	if err := s.checkStarted(request); err != nil {
		return nil, err
	}
	// The server may have read the roles just after its refusal, so only its next answer counts.
	again := request.Clone(request.Context())
	if request.Body != nil {
		again.Body, err = request.GetBody()
		if err != nil {
			return nil, err
		}
	}
	response, _, err = s.send(again)
	return response, err
}

// send sends a request. If the answer is Forbidden, it also returns the kind of the refusal.
func (s *startAware) send(request *http.Request) (*http.Response, refusalKind, error) {
	response, err := s.next.RoundTrip(request)
	if err != nil || response.StatusCode != http.StatusForbidden {
		return response, 0, err
	}
	message := messageOf(response)
	_, kind := refuserOf(message)
	if kind == 0 && strings.HasSuffix(message, admissionStarts) {
		_ = response.Body.Close()
		return nil, 0, errServerStarting
	}
	return response, kind, nil
}

// checkStarted asks /readyz with the credentials of a refused request. It ignores the server's other health checks,
// so that they cannot hide a real lack of rights.
func (s *startAware) checkStarted(refused *http.Request) error {
	request := &http.Request{Method: http.MethodGet, URL: s.readyz, Header: refused.Header.Clone()}
	response, err := s.next.RoundTrip(request.WithContext(refused.Context()))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch _, kind := refuserOf(messageOf(response)); {
	case kind == missingRight: // the roles let all users read /readyz, so the server has not read them
		return fmt.Errorf("%w: if this lasts, allow this user to get the path /readyz", errServerStarting)
	case strings.Contains(string(peek(response)), cachesEmpty):
		return errServerStarting
	}
	return nil
}

// messageOf returns the message of a response whose body is a Status, or else "".
func messageOf(response *http.Response) string {
	var status struct{ Message string }
	_ = json.Unmarshal(peek(response), &status) // a proxy may answer in any format
	return status.Message
}

// peek returns the beginning of a response's body, and leaves the whole body for the next reader.
func peek(response *http.Response) []byte {
	text, _ := io.ReadAll(io.LimitReader(response.Body, 64<<10)) // the next reader gets the error when it reads on
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(text), response.Body), response.Body}
	return text
}
