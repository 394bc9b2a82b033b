// SPDX-License-Identifier: Apache-2.0

package keys

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/boundedfile"
	"picot.dev/picot/internal/model"
)

// Identity is a node's X25519 key pair. Printing it shows no key.
type Identity struct {
	Public model.PublicKey
	// private is a function, because fmt prints the contents of other unexported fields.
	private func() *ecdh.PrivateKey
}

func identityOf(k *ecdh.PrivateKey) Identity {
	return Identity{model.PublicKey(k.PublicKey().Bytes()), func() *ecdh.PrivateKey { return k }}
}

// NewIdentity returns a random Identity.
func NewIdentity() (Identity, error) {
	k, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return Identity{}, fmt.Errorf("generate the node's key: %w", err)
	}
	return identityOf(k), nil
}

// Path returns the file of a node's private key. It is named after the node, so that a cloned disk does not start
// with another node's key.
func Path(stateDir, node string) string { return filepath.Join(stateDir, node+".key") }

// LoadIdentity reads the private key in a file. If the file is missing, it creates it with a new key. Several
// processes may call it at once, and all get the same key.
func LoadIdentity(path string) (Identity, error) {
	text, err := readOrCreate(path)
	if errors.Is(err, boundedfile.ErrTooLarge) {
		return Identity{}, fmt.Errorf("load the node's private key: %w: delete the file to give the node a new one", err)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("load the node's private key: %w: give --state-dir a directory that root can write", err)
	}
	return parseIdentity(path, text)
}

// ReadIdentity is like LoadIdentity, but never creates the file.
func ReadIdentity(path string) (Identity, error) {
	text, err := boundedfile.Read(path, boundedfile.MiB)
	if err != nil {
		return Identity{}, fmt.Errorf("read the node's private key: %w", err)
	}
	return parseIdentity(path, text)
}

func parseIdentity(path string, text []byte) (Identity, error) {
	raw, err := base64.StdEncoding.DecodeString(string(text))
	k, invalid := ecdh.X25519().NewPrivateKey(raw)
	if err != nil || invalid != nil {
		return Identity{}, fmt.Errorf("%s does not hold a private key: delete the file to give the node a new one", path)
	}
	return identityOf(k), nil
}

func readOrCreate(path string) ([]byte, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if text, err := boundedfile.Read(path, boundedfile.MiB); !errors.Is(err, fs.ErrNotExist) {
		return text, err
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock %s: %w", dir.Name(), err)
	}
	if text, err := boundedfile.Read(path, boundedfile.MiB); !errors.Is(err, fs.ErrNotExist) {
		return text, err // another process has just created it
	}
	id, err := NewIdentity()
	if err != nil {
		return nil, err
	}
	text := append(base64.StdEncoding.AppendEncode(nil, id.private().Bytes()), '\n')
	if err := atomicfile.Write(path, text, atomicfile.Options{Sync: true}); err != nil {
		return nil, err
	}
	return text, dir.Sync()
}
