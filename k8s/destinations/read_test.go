// SPDX-License-Identifier: Apache-2.0

package destinations

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"picot.dev/picot/internal/testkit"
)

// write fills a directory with valid files. It then writes the given pairs of name and text.
func write(dir string, pairs ...string) error {
	pairs = append([]string{AllowFile, "", DenyFile, "", ClusterFile, "", IPv6File, "false"}, pairs...)
	for pair := range slices.Chunk(pairs, 2) {
		if err := os.WriteFile(filepath.Join(dir, pair[0]), []byte(pair[1]), 0o644); err != nil {
			return err
		}
	}
	return nil
}

func TestFilesAsUsersSaveThemReadLikeCleanOnes(t *testing.T) {
	utf16 := func(text string) string {
		encoded, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
		testkit.Must(t, err)
		return encoded
	}
	want := []netip.Prefix{netip.MustParsePrefix("192.0.2.7/32"), netip.MustParsePrefix("2001:db8::/32")}
	for name, files := range map[string][2]string{
		"clean":           {"192.0.2.7/32\n2001:db8::/32\n", "true\n"},
		"one line":        {"192.0.2.7/32 2001:db8::/32", "true"},
		"Windows":         {"\ufeff192.0.2.7/32\r\n2001:db8::/32\r\n", "\ufefftrue\r\n"},
		"PowerShell":      {utf16("192.0.2.7/32\r\n2001:db8::/32\r\n"), utf16("True\r\n")},
		"typed or pasted": {"\n\t192.0.2.7\u00a0\n\n  2001:DB8:0::/32 \n\n", "\n TRUE \n"},
	} {
		dir := t.TempDir()
		testkit.Must(t, write(dir, DenyFile, files[0], IPv6File, files[1], "from-a-later-release", "?"))
		if c, err := Read(dir); err != nil || !slices.Equal(c.Deny, want) || !c.IPv6 {
			t.Errorf("%s: got %+v and the error %v", name, c, err)
		}
	}
}

func TestErrorNamesTheFileTheLineAndTheRemedy(t *testing.T) {
	for _, c := range []struct{ file, text, want string }{
		{AllowFile, "10.0.0.0/8\n\n10.0.0.0/33", `allow:3: invalid content: "10.0.0.0/33" is not a prefix: write prefixes such as`},
		{AllowFile, "192.168.5.10/24", "allow:1: invalid content: 192.168.5.10/24 has host bits: write 192.168.5.0/24 for the subnet, or 192.168.5.10/32 for the host"},
		{DenyFile, "10.0.0.0/8,10.1.0.0/16", "separated by white space"},
		{DenyFile, "::ffff:192.0.2.0/120", "write it as an IPv4 prefix"},
		{DenyFile, "fd00::1%eth0", "is not a prefix"},
		{DenyFile, "\x1b[2J", `"\x1b[2J" is not a prefix`},
		{IPv6File, "\nyes\n", `ipv6:2: invalid content: found "yes": write true or false`},
		{IPv6File, "", `ipv6:1: invalid content: found "": write true or false`},
		{ClusterFile, strings.Repeat("192.0.2.1/32\n", MaxPrefixes+1), "cluster:100001: invalid content: the list has more than 100000 entries: combine"},
		{ClusterFile, strings.Repeat(" ", maxFileSize+1), "cluster: invalid content: replace it with a regular file of at most 8 MiB"},
	} {
		dir := t.TempDir()
		testkit.Must(t, write(dir, c.file, c.text))
		if _, err := Read(dir); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40q: got the error %v, want %q", c.text, err, c.want)
		}
	}
	for _, name := range fileNames() {
		dir := t.TempDir()
		testkit.Must(t, write(dir), os.Remove(filepath.Join(dir, name)))
		if _, err := Read(dir); err == nil || !strings.Contains(err.Error(), filepath.Join(dir, name)) || !strings.Contains(err.Error(), "ConfigMap") {
			t.Errorf("without %s: got the error %v", name, err)
		}
	}
}

// project replaces the files of a volume as the kubelet does. All lists get the same address, which shows the number.
func project(dir string, number int) error {
	name := fmt.Sprint("..", number)
	address := fmt.Sprintf("10.0.%d.%d", number/256, number%256)
	for _, step := range []func() error{
		func() error { return os.Mkdir(filepath.Join(dir, name), 0o755) },
		func() error {
			return write(filepath.Join(dir, name), AllowFile, address, DenyFile, address, ClusterFile, address)
		},
		func() error { return os.Symlink(name, filepath.Join(dir, "..data_tmp")) },
		func() error { return os.Rename(filepath.Join(dir, "..data_tmp"), filepath.Join(dir, dataLink)) },
		func() error { return os.RemoveAll(filepath.Join(dir, fmt.Sprint("..", number-1))) },
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func TestReadNeverMixesTwoVersionsOfAVolume(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, project(dir, 0))
	for _, name := range fileNames() {
		testkit.Must(t, os.Symlink(filepath.Join(dataLink, name), filepath.Join(dir, name)))
	}
	for number := 1; number <= 100; number++ {
		before := VersionOf(dir)
		if !before.Equal(VersionOf(dir)) {
			t.Fatal("the version changed, but the files did not")
		}
		swapped := make(chan error, 1)
		go func() { swapped <- project(dir, number) }()
		for len(swapped) == 0 {
			if c, err := Read(dir); err != nil || !slices.Equal(c.Allow, c.Deny) || !slices.Equal(c.Allow, c.Cluster) {
				t.Errorf("got %+v and the error %v", c, err)
			}
		}
		testkit.Must(t, <-swapped)
		if before.Equal(VersionOf(dir)) {
			t.Fatal("the files changed, but the version did not")
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("192.0.2.0/24 2001:db8::1\r\n10.0.0.1", "true")
	f.Add("::ffff:10.0.0.0/104 10.0.0.1/8", "\nno")
	f.Fuzz(func(t *testing.T, list, ipv6 string) {
		first, err := parse("config", map[string]string{DenyFile: list, IPv6File: ipv6})
		if err != nil {
			if !strings.HasPrefix(err.Error(), "config") || strings.ContainsAny(err.Error(), "\n\x1b") {
				t.Errorf("the error %q is not one line that begins with the file", err)
			}
			return
		}
		again, err := parseList("deny", strings.Trim(fmt.Sprint(first.Deny), "[]"))
		if err != nil || !slices.Equal(again, first.Deny) || len(again) != len(strings.Fields(list)) {
			t.Errorf("%q was parsed as %v, and its text as %v (error %v)", list, first.Deny, again, err)
		}
	})
}
