// SPDX-License-Identifier: Apache-2.0

package manifests

import (
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// lineOf returns the line of a field below the mapping n. field is a path such as spec.prefixes[1]. If the
// field is missing, lineOf returns the line of its nearest parent. n may be nil.
func lineOf(n *yaml.Node, field string) int {
	n = resolveAlias(n)
	if n == nil {
		return 0
	}
	line := n.Line
	for _, step := range steps(field) {
		key, value := child(n, step)
		if value == nil {
			break
		}
		line = key.Line
		n = resolveAlias(value)
		if n == nil {
			break
		}
	}
	return line
}

// steps splits a field path such as "spec.rules[0].from" into "spec", "rules", "0" and "from".
func steps(field string) []string {
	return strings.FieldsFunc(field, func(r rune) bool { return r == '.' || r == '[' || r == ']' })
}

// child looks up a key in a mapping, or an index in a sequence. The returned key node has the line to report.
func child(n *yaml.Node, step string) (key, value *yaml.Node) {
	switch n.Kind {
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			if n.Content[i].Value == step {
				return n.Content[i], n.Content[i+1]
			}
		}
	case yaml.SequenceNode:
		if i, err := strconv.Atoi(step); err == nil && i >= 0 && i < len(n.Content) {
			return n.Content[i], n.Content[i]
		}
	}
	return nil, nil
}

// resolveAlias returns the YAML node that n stands for. For a document node that is the document's content,
// and for an alias it is the node that the alias refers to.
func resolveAlias(n *yaml.Node) *yaml.Node {
	// Valid YAML needs at most two steps, from a document to its content and from an alias to its anchor. The
	// limit on iterations only guards against a cycle of aliases.
	for range 8 {
		switch {
		case n == nil:
			return nil
		case n.Kind == yaml.DocumentNode && len(n.Content) > 0:
			n = n.Content[0]
		case n.Kind == yaml.AliasNode:
			n = n.Alias
		default:
			return n
		}
	}
	return n
}
