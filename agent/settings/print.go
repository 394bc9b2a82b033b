// SPDX-License-Identifier: Apache-2.0

package settings

import (
	"encoding/json"
	"io"

	"github.com/spf13/pflag"
	"sigs.k8s.io/yaml"

	"picot.dev/picot/internal/configfile"
)

// Print writes the settings in the format of the configuration file. It omits unset flags whose default is
// empty or false.
func (s *Settings) Print(w io.Writer) error {
	settings := map[string]any{}
	s.flags.VisitAll(func(g *pflag.Flag) {
		value := g.Value.String()
		omit := value == "" || value == "[]" || value == "false"
		if configfile.CommandLineOnly(g.Name) || (omit && !g.Changed) {
			return
		}
		settings[g.Name] = value
		if list, ok := g.Value.(pflag.SliceValue); ok {
			settings[g.Name] = list.GetSlice()
		} else if g.Value.Type() != "string" && json.Valid([]byte(value)) {
			settings[g.Name] = json.RawMessage(value) // print numbers and booleans without quotes
		}
	})
	body, err := yaml.Marshal(settings)
	if err == nil {
		_, err = w.Write(body)
	}
	return err
}
