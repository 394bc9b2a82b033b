// SPDX-License-Identifier: Apache-2.0

package model

import "encoding/base64"

// PublicKey is a node's X25519 public key (RFC 7748). The zero value means that the node has none.
type PublicKey [32]byte

// ParsePublicKey reads a key in base64, and reports whether the text is one.
func ParsePublicKey(text string) (k PublicKey, ok bool) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(b) != len(k) {
		return k, false
	}
	return PublicKey(b), true
}

// IsZero reports whether there is no key.
func (k PublicKey) IsZero() bool { return k == PublicKey{} }

// String returns the key in base64, or "" for the zero value.
func (k PublicKey) String() string {
	if k.IsZero() {
		return ""
	}
	return base64.StdEncoding.EncodeToString(k[:])
}

// Key returns the key by which other nodes recognise the node: that in its spec, or else the one that its agent has
// published.
func (n *Node) Key() PublicKey {
	if n.PublicKey.IsZero() && n.Receives != nil {
		return n.Receives.PublicKey
	}
	return n.PublicKey
}
