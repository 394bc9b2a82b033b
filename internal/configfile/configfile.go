// SPDX-License-Identifier: Apache-2.0

// Package configfile sets flags from the agents' configuration file, which the controller reads too. A setting has the
// same name in the file as its flag.
package configfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"picot.dev/picot/internal/boundedfile"
	"picot.dev/picot/internal/cli"
	"picot.dev/picot/internal/yamlfile"
)

// maxFile is the maximum size of the configuration file.
const maxFile = boundedfile.MiB

// CommandLineOnly reports whether the configuration file must not contain a flag.
func CommandLineOnly(name string) bool {
	return slices.Contains([]string{"config", "state-dir", "print-config", "help"}, name)
}

// Read sets the flags that a YAML file names, except for the flags given on the command line.
func Read(file string, f *pflag.FlagSet) error {
	return readSelected(file, f, func(string) bool { return true })
}

// ReadShared is for a program that shares the agent's configuration file. It sets those of the named flags that
// are in the file but not on the command line, and ignores all other settings.
func ReadShared(file string, f *pflag.FlagSet, names ...string) error {
	return readSelected(file, f, func(name string) bool {
		// Select a name in another letter case too, so that it is refused instead of ignored.
		return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
	})
}

func readSelected(file string, f *pflag.FlagSet, selected func(name string) bool) error {
	body, err := boundedfile.Read(file, maxFile)
	if errors.Is(err, boundedfile.ErrTooLarge) {
		return fmt.Errorf("--config: %w: give a file that contains only settings", err)
	} else if err != nil {
		return fmt.Errorf("--config: %w", err)
	}
	var only yamlfile.Document
	for d := range yamlfile.Documents(body) {
		if d.Err != nil {
			return fmt.Errorf("--config %s: %w", file, d.Err)
		}
		if only.JSON != nil {
			return fmt.Errorf("--config %s: line %d: a second document begins: write all settings in one, without --- between them", file, d.Outline.Line)
		}
		only = d
	}
	if only.JSON == nil {
		return nil
	}
	var settings map[string]any
	d := json.NewDecoder(bytes.NewReader(only.JSON))
	d.UseNumber() // decode numbers as text, because float64 would round large integers
	if err := d.Decode(&settings); err != nil {
		return fmt.Errorf("--config %s: expected \"name: value\" in each line: %w", file, err)
	}
	maps.DeleteFunc(settings, func(name string, _ any) bool { return !selected(name) })
	typed := map[string]*yamlfile.Outline{}
	for i, field := range only.Outline.Parts {
		typed[field.Key] = &only.Outline.Parts[i]
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if err := setFlag(f, name, settings[name], typed[name]); err != nil {
			errs = append(errs, fmt.Errorf("--config %s: %w", file, err))
		}
	}
	return errors.Join(errs...)
}

// Names returns the names of the flags that the configuration file may contain.
func Names(f *pflag.FlagSet) (names []string) {
	f.VisitAll(func(g *pflag.Flag) {
		if !CommandLineOnly(g.Name) {
			names = append(names, g.Name)
		}
	})
	return names
}

// setFlag sets a flag to a value of the file, whose outline is typed.
func setFlag(f *pflag.FlagSet, name string, value any, typed *yamlfile.Outline) error {
	flag := f.Lookup(name)
	if flag == nil || typed == nil || CommandLineOnly(name) {
		return fmt.Errorf("unknown setting %q%s", name, cli.DidYouMean("", name, Names(f)))
	}
	var items []string
	list, isList := value.([]any)
	parts := typed.Parts
	if !isList {
		list, parts = []any{value}, []yamlfile.Outline{*typed}
	}
	if len(parts) != len(list) {
		return fmt.Errorf("%s: expected a value or a list of values", name)
	}
	for i, x := range list {
		item, err := flagText(flag, x, parts[i].Text)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		items = append(items, item)
	}
	if _, takesList := flag.Value.(pflag.SliceValue); isList && !takesList {
		return fmt.Errorf("%s: expected one value, got a list", name)
	}
	if flag.Changed {
		return nil
	}
	if err := f.Set(name, strings.Join(items, ",")); err != nil {
		return fmt.Errorf("%s: %w", name, cli.ExplainValue(flag, errors.Unwrap(err)))
	}
	return nil
}

// octal matches the numbers that have another value in YAML than without their leading zeros.
var octal = regexp.MustCompile(`^[-+]?0[0_]*[1-7][0-7_]+$`)

// flagText returns a scalar as the command line would give it. A flag for text gets what was typed, because YAML
// reads 10.10 as the number 10.1, and no as false.
func flagText(flag *pflag.Flag, value any, typed string) (string, error) {
	switch value := value.(type) {
	case string:
		if strings.Contains(strings.TrimRight(value, "\n"), "\n") {
			return "", errors.New("the value has several lines: write one value, or a list such as [a, b]")
		}
		return value, nil
	case bool, json.Number:
		if strings.HasPrefix(flag.Value.Type(), "string") {
			return typed, nil
		}
		if octal.MatchString(typed) {
			return "", fmt.Errorf("YAML reads %s as the octal number %v: remove the leading zeros", typed, value)
		}
		return fmt.Sprint(value), nil
	}
	return "", errors.New("expected a value or a list of values")
}
