// SPDX-License-Identifier: Apache-2.0

package wellknown

// RunsRouter reports whether a container with this command and these arguments is picot router. The entry point of
// picot's image is /picot.
func RunsRouter(command, args []string) bool {
	line := append(command[:len(command):len(command)], args...)
	if len(command) > 0 && (line[0] == "/picot" || line[0] == "picot") {
		line = line[1:]
	}
	return len(line) > 0 && line[0] == "router"
}
