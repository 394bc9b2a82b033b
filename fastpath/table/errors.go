// SPDX-License-Identifier: Apache-2.0

package table

import (
	"errors"
	"fmt"

	"picot.dev/picot/internal/packet"
)

var (
	// ErrInvalid is wrapped by errors about a value that is invalid regardless of the other entries.
	ErrInvalid = errors.New("invalid")
	// ErrConflict is wrapped by errors about an ID, locator or MAC that is already in use. Its current owner
	// keeps it, and the caller may retry after that owner is deleted.
	ErrConflict = errors.New("conflict")
	// ErrFull means that all 65,535 indexes for ports, networks or nodes are taken. The index of a deleted
	// item stays taken until all snapshots that refer to it are released.
	ErrFull = errors.New("no index free: delete some, or release older snapshots")
	// ErrQuarantined means that a port index cannot be reused yet, because an unreleased snapshot may refer
	// to it.
	ErrQuarantined = errors.New("port index may still be in use")
)

// NetworkConflictError reports that two networks have the same ID, or that one network name has two IDs.
type NetworkConflictError struct {
	ID, HeldID   NetworkID
	Name, Holder string
}

func (e *NetworkConflictError) Error() string {
	if e.ID == e.HeldID {
		return fmt.Sprintf("network %q: ID %d is held by network %q: choose another ID", e.Name, e.ID, e.Holder)
	}
	return fmt.Sprintf("network %q: ID %d: the name is held with ID %d: delete that first", e.Name, e.ID, e.HeldID)
}
func (e *NetworkConflictError) Unwrap() error { return ErrConflict }

// conflict is an error that wraps [ErrConflict] without adding to its own text.
type conflict string

func (c conflict) Error() string { return string(c) }
func (conflict) Unwrap() error   { return ErrConflict }

func conflictf(format string, args ...any) error { return conflict(fmt.Sprintf(format, args...)) }

// macConflict reports that a MAC has two owners in a network. Each is "port NAME", "node NAME" or "the gateway".
func macConflict(id NetworkID, mac packet.MAC, newcomer, holder string) error {
	return conflictf("network %d: MAC %s of %s is held by %s: give one of them another MAC", id, mac, newcomer, holder)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}
