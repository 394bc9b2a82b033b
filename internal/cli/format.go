// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"sigs.k8s.io/yaml"
)

// Format is the value of --output.
type Format string

// Each command chooses among the first three formats, which are for people. All commands have the last two.
const (
	Table Format = "table"
	Wide  Format = "wide"
	Text  Format = "text"
	JSON  Format = "json"
	YAML  Format = "yaml"
)

// AddOutputFlag adds -o, --output. The flag accepts the given formats for people, of which the first is the default,
// and always JSON and YAML.
func AddOutputFlag(f *pflag.FlagSet, format *Format, forPeople ...Format) {
	*format = forPeople[0]
	v := &formatValue{format: format}
	for _, x := range slices.Concat(forPeople, []Format{JSON, YAML}) {
		v.names = append(v.names, string(x))
	}
	f.VarP(v, "output", "o", "output format: "+v.choices())
	SetChoices(f, "output", v.names...)
}

// formatValue is the [pflag.Value] of --output.
type formatValue struct {
	format *Format
	names  []string
}

func (*formatValue) Type() string { return "format" }

func (v *formatValue) String() string { return string(*v.format) }

func (v *formatValue) Set(name string) error {
	if !slices.Contains(v.names, name) {
		return fmt.Errorf("give %s", v.choices())
	}
	*v.format = Format(name)
	return nil
}

func (v *formatValue) choices() string {
	last := len(v.names) - 1
	return strings.Join(v.names[:last], ", ") + " or " + v.names[last]
}

// IsData reports whether the format is for programs: JSON or YAML.
func (f Format) IsData() bool { return f == JSON || f == YAML }

// Print writes v if the format is JSON or YAML. Otherwise it calls forPeople.
func (f Format) Print(w io.Writer, v any, forPeople func(io.Writer) error) error {
	if f.IsData() {
		return f.Write(w, v)
	}
	return forPeople(w)
}

// Write writes v as YAML if that is the format, and otherwise as indented JSON. A [json.RawMessage] keeps its layout.
func (f Format) Write(w io.Writer, v any) (err error) {
	body, raw := v.(json.RawMessage)
	if !raw {
		body, err = json.MarshalIndent(v, "", "  ")
		if err != nil {
			return err
		}
		body = append(body, '\n')
	}
	if f == YAML {
		body, err = yaml.JSONToYAML(body)
		if err != nil {
			return err
		}
		w = forYAML(w)
	}
	_, err = w.Write(body)
	return err
}

// forYAML returns the writer for YAML. An escape would change an unquoted value, so only a terminal gets escapes.
func forYAML(w io.Writer) io.Writer {
	if IsTerminal(w) {
		return w
	}
	return Unescaped(w)
}

// WriteItem writes v as one of many: as a YAML document if that is the format, and otherwise as one line of JSON.
func (f Format) WriteItem(w io.Writer, v any) error {
	if f != YAML {
		return json.NewEncoder(w).Encode(v)
	}
	body, err := yaml.Marshal(v)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(forYAML(w), "---\n%s", body)
	return err
}
