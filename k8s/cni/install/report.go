// SPDX-License-Identifier: Apache-2.0

package install

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"picot.dev/picot/internal/finding"
)

// PodReport is the file in which the container install-cni keeps its findings. It is in a volume of the
// pod, so during an upgrade each agent reads the findings of its own pod.
const PodReport = "/var/lib/picot-pod/cni-findings.json"

// fault returns a finding about the node as an error.
func (n Node) fault(code finding.Code, cause, remedy string) error {
	return finding.Finding{Code: code, Object: finding.Node(n.Name), Severity: finding.Unready, Cause: cause, Remedy: remedy}
}

func hasCode(err error, code finding.Code) bool {
	f, ok := errors.AsType[finding.Finding](err)
	return ok && f.Code == code
}

// writeReport records the outcome of an attempt to install the files. Outside a pod the report's directory
// does not exist, and writeReport does nothing.
func (n Node) writeReport(outcome error) error {
	if n.Report == "" {
		return nil
	}
	list := finding.List{}
	if f, ok := errors.AsType[finding.Finding](outcome); ok {
		list = append(list, f)
	} else if outcome != nil {
		return n.writeReport(n.fault(finding.CNINotInstalled, outcome.Error(), "let root write to the node's CNI directories, and check that they have free space"))
	}
	text, err := json.Marshal(list)
	if err == nil {
		err = replace(n.Report, 0o644, bytes.NewReader(text))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// ReadReport returns the findings that [Node.Watch] last wrote to the file. The error wraps fs.ErrNotExist if
// there is no report. Any goroutine may call it.
func ReadReport(path string) (list finding.List, err error) {
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("read the findings of install-cni: %w", err)
	}
	return list, nil
}
