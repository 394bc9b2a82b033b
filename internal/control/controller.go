// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"

	"picot.dev/picot/internal/finding"
)

// ControllerSocket returns the path of the socket in the run directory of a replica of the controller.
func ControllerSocket(runDir string) string { return filepath.Join(runDir, "controller.sock") }

// ControllerReport returns the readiness and the findings of the controller's replica in runDir.
func ControllerReport(ctx context.Context, runDir string) (report finding.Report, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, responseTimeout, errTimeout)
	defer cancel()
	socket := ControllerSocket(runDir)
	res, err := do(ctx, http.MethodGet, socket, "/readyz", nil)
	if errors.Is(err, ErrNoAgent) {
		return report, fmt.Errorf("no controller answers at %s: start one, or set --run-dir", socket)
	}
	if err != nil {
		// Unwrapping removes the prefix that speaks of an agent.
		return report, fmt.Errorf("controller at %s: %w", socket, errors.Unwrap(err))
	}
	defer res.Body.Close()
	if err := json.NewDecoder(res.Body).Decode(&report); err != nil {
		return report, fmt.Errorf("controller at %s: %w", socket, err)
	}
	return report, nil
}
