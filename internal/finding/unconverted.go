// SPDX-License-Identifier: Apache-2.0

package finding

// Unconverted wraps the messages of a producer that does not make findings yet.
func Unconverted(node string, s Severity, texts ...string) (l List) {
	for _, text := range texts {
		l = append(l, Finding{Code: "Unconverted", Object: Node(node), Severity: s, Cause: text})
	}
	return l
}
