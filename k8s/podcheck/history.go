// SPDX-License-Identifier: Apache-2.0

package podcheck

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"picot.dev/picot/internal/atomicfile"
	"picot.dev/picot/internal/model"
	cniapi "picot.dev/picot/k8s/cni/api"
	"picot.dev/picot/k8s/cni/multus"
)

// A Pod's network-status annotation outlives the sandbox that it describes. If a pod gets a new sandbox while Multus
// is not configured, as can happen after a reboot, the annotation still lists the interfaces of the old one. The
// annotation does not say which plugin made an interface, and a NetworkAttachmentDefinition can change at any time.
// So the agent remembers which of the listed interfaces were picot's, and believes only the other entries.

// HistoryPath returns the file in an agent's state directory that lists the interfaces which picot has given to the
// node's pods through Multus.
func HistoryPath(stateDir, node string) string { return filepath.Join(stateDir, node+".multus.json") }

// givenInterface identifies an entry of a pod's network-status annotation. If another plugin attaches the pod's next
// sandbox, the interface keeps its name, but usually gets another MAC.
type givenInterface struct {
	Name string `json:"name"`
	MAC  string `json:"mac"`
}

func (s networkStatus) identity() givenInterface {
	return givenInterface{Name: s.Interface, MAC: string(s.MAC)}
}

// history holds the entries of each Pod's network-status annotation that describe an interface of picot, by the
// Pod's UID. Unlike a record, such an entry survives the CNI command DEL and a reboot.
type history map[types.UID][]givenInterface

// readHistory reads the file that [checker.saveHistory] writes. An unreadable file counts as empty.
func readHistory(path string, log *slog.Logger) history {
	var h history
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &h)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read which interfaces the pods had before the agent started", "file", path, "error", err)
		return nil
	}
	return h
}

// wasGiven reports whether an entry of a pod's network-status annotation describes an interface that picot made.
// That interface may be gone.
func (c *checker) wasGiven(pod *corev1.Pod, s networkStatus) bool {
	if s.MAC == "" {
		return false
	}
	if slices.Contains(c.history[pod.UID], s.identity()) {
		return true
	}
	key := model.EndpointKey{Namespace: pod.Namespace, Name: cniapi.EndpointName(pod.Name, s.Interface)}
	e, ok := c.o.Source.Endpoint(key)
	return ok && e.Attachment != "" && e.MAC.String() == string(s.MAC)
}

// saveHistory updates the history from the pods' annotations, and writes it to its file if it has changed.
func (c *checker) saveHistory(pods []*corev1.Pod) {
	next := history{}
	for _, pod := range pods {
		if pod.Annotations[multusNetworksKey] == "" && pod.Annotations[multus.DefaultAnnotation] == "" {
			continue
		}
		for _, s := range listedInStatus(pod) {
			entry := s.identity()
			if !slices.Contains(next[pod.UID], entry) && c.wasGiven(pod, s) && !c.isForeign(s.Name) {
				next[pod.UID] = append(next[pod.UID], entry)
			}
		}
	}
	if maps.EqualFunc(next, c.history, slices.Equal) {
		return
	}
	c.history = next
	if c.o.HistoryFile != "" {
		c.historySaver.Save(c.o.HistoryFile, next)
	}
}

func newHistorySaver(log *slog.Logger) *atomicfile.Saver {
	return atomicfile.NewSaver(atomicfile.Options{Sync: true}, log, "cannot save which interfaces the pods have; a pod that loses one in a reboot may not be reported")
}
