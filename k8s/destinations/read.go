// SPDX-License-Identifier: Apache-2.0

package destinations

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// MaxPrefixes is the largest number of entries in one list. A ConfigMap, which holds 1 MiB, has room for fewer.
	MaxPrefixes = 100_000
	// maxFileSize has room for that many IPv6 prefixes.
	maxFileSize = 8 << 20
	// dataLink is the symbolic link that the kubelet swaps to replace all files of a volume at once
	// (pkg/volume/util/atomic_writer.go in Kubernetes).
	dataLink = "..data"
)

// Config is the content of the files. The lists may overlap.
type Config struct {
	Allow, Deny, Cluster []netip.Prefix
	IPv6                 bool
}

// ErrInvalid marks an error in the content of a file, which lasts until the directory's [Version] changes.
var ErrInvalid = errors.New("invalid content")

func fileNames() [4]string { return [...]string{AllowFile, DenyFile, IPv6File, ClusterFile} }

// Version identifies the state of a directory's files without their content.
type Version struct {
	dir   string         // the directory that holds the files
	files [4]fs.FileInfo // nil for a missing file
}

// VersionOf returns the current version of a directory. Its cost does not depend on the length of the lists.
func VersionOf(dir string) Version {
	v := Version{dir: dir}
	if target, err := filepath.EvalSymlinks(filepath.Join(dir, dataLink)); err == nil {
		v.dir = target
	}
	for i, name := range fileNames() {
		v.files[i], _ = os.Stat(filepath.Join(v.dir, name)) // Read reports the error
	}
	return v
}

// Equal reports whether no file has changed between two versions.
func (v Version) Equal(other Version) bool {
	for i, a := range v.files {
		b := other.files[i]
		if a == nil && b == nil {
			continue
		}
		if !os.SameFile(a, b) || a.Size() != b.Size() || !a.ModTime().Equal(b.ModTime()) {
			return false
		}
	}
	return v.dir == other.dir
}

// Read reads the files of a directory, all from the same version. All four files are required. An error names the
// file, the line if there is one, and the remedy.
func Read(dir string) (Config, error) {
	for range 10 {
		v := VersionOf(dir)
		texts, err := v.read(dir)
		switch {
		case !v.Equal(VersionOf(dir)):
			continue
		case err != nil:
			return Config{}, err
		}
		return parse(dir, texts)
	}
	return Config{}, fmt.Errorf("read %s: its files keep changing: stop the program that writes them", dir)
}

// read returns the text of each file by name. Its errors name the files as those of dir.
func (v Version) read(dir string) (map[string]string, error) {
	texts := map[string]string{}
	for i, name := range fileNames() {
		path := filepath.Join(dir, name)
		// Reading a pipe or a device might never end.
		if info := v.files[i]; info != nil && (!info.Mode().IsRegular() || info.Size() > maxFileSize) {
			return nil, fmt.Errorf("read %s: %w: replace it with a regular file of at most %d MiB", path, ErrInvalid, maxFileSize>>20)
		}
		content, err := os.ReadFile(filepath.Join(v.dir, name))
		if failed, ok := errors.AsType[*fs.PathError](err); ok {
			err = failed.Err // its path differs in each version
		}
		if err == nil {
			content, _, err = transform.Bytes(unicode.BOMOverride(unicode.UTF8.NewDecoder()), content)
		}
		if err != nil {
			return nil, fmt.Errorf("read %s: %w: %s", path, err, remedyIfUnread(name))
		}
		texts[name] = string(content)
	}
	return texts, nil
}

func remedyIfUnread(name string) string {
	if name == ClusterFile {
		return "check the log of the Deployment picot-nat, which writes this key of the ConfigMap cluster-addresses"
	}
	return "install picot's chart again, which writes this key of the ConfigMap destinations"
}

func parse(dir string, texts map[string]string) (c Config, err error) {
	for _, list := range []struct {
		name string
		into *[]netip.Prefix
	}{{AllowFile, &c.Allow}, {DenyFile, &c.Deny}, {ClusterFile, &c.Cluster}} {
		*list.into, err = parseList(filepath.Join(dir, list.name), texts[list.name])
		if err != nil {
			return Config{}, err
		}
	}
	c.IPv6, err = parseSwitch(filepath.Join(dir, IPv6File), texts[IPv6File])
	if err != nil {
		return Config{}, err
	}
	return c, nil
}

func parseList(path, text string) (list []netip.Prefix, _ error) {
	number := 0
	for line := range strings.Lines(text) {
		number++
		for word := range strings.FieldsSeq(line) {
			p, err := parsePrefix(word)
			if len(list) == MaxPrefixes {
				err = fmt.Errorf("the list has more than %d entries: combine them into shorter prefixes", MaxPrefixes)
			}
			if err != nil {
				return nil, fmt.Errorf("%s:%d: %w: %w", path, number, ErrInvalid, err)
			}
			list = append(list, p)
		}
	}
	return list, nil
}

// parsePrefix also accepts a single address.
func parsePrefix(word string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(word)
	if a, notAddress := netip.ParseAddr(word); notAddress == nil && a.Zone() == "" {
		p, err = a.Prefix(a.BitLen())
	}
	switch {
	case err != nil:
		return p, fmt.Errorf("%.60q is not a prefix: write prefixes such as 192.0.2.0/24 or 2001:db8::/32, separated by white space", word)
	case p.Addr().Is4In6():
		return p, fmt.Errorf("%s is an IPv4-mapped prefix, which matches no packet: write it as an IPv4 prefix", p)
	case p != p.Masked():
		return p, fmt.Errorf("%s has host bits: write %s for the subnet, or %s/%d for the host", p, p.Masked(), p.Addr(), p.Addr().BitLen())
	}
	return p, nil
}

func parseSwitch(path, text string) (bool, error) {
	word := strings.TrimSpace(text)
	on := strings.EqualFold(word, "true")
	if !on && !strings.EqualFold(word, "false") {
		before, _, _ := strings.Cut(text, word)
		return false, fmt.Errorf("%s:%d: %w: found %.60q: write true or false", path, 1+strings.Count(before, "\n"), ErrInvalid, word)
	}
	return on, nil
}
