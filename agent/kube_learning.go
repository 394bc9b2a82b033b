// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"picot.dev/picot/internal/model"
	"picot.dev/picot/internal/retry"
	"picot.dev/picot/k8s/api/v1alpha1"
	"picot.dev/picot/k8s/events"
	"picot.dev/picot/learning"
)

// logEvery is the minimum interval between warnings about the same kind of learning event.
const logEvery = 10 * time.Second

// learningEvents reports the events of learning in the log and as Kubernetes Events.
type learningEvents struct {
	recorder   *events.Recorder
	networkUID func(name string) string
	log        *slog.Logger
	warned     retry.Limiter[learning.EventKind]
}

func newLearningEvents(recorder *events.Recorder, networkUID func(name string) string, log *slog.Logger) *learningEvents {
	return &learningEvents{recorder: recorder, networkUID: networkUID, log: log, warned: retry.Limiter[learning.EventKind]{Interval: logEvery}}
}

func (l *learningEvents) report(e learning.Event) {
	reason, warning, text := eventText(e)
	// Log learning events at debug level by default, because hosts move between ports too often for a higher
	// level. "picot show moves" lists those moves.
	level := slog.LevelDebug
	if warning {
		if _, ok := l.warned.Allow(e.Kind, time.Now()); ok {
			level = slog.LevelWarn
		}
	}
	l.log.Log(context.Background(), level, "learning: "+text, "endpoint", e.Endpoint.String(), "reason", reason)
	if name := e.Endpoint.Name; e.Endpoint.IsExternal() {
		l.recorder.Object(model.Ref{Kind: v1alpha1.KindNetwork, Name: name}, l.networkUID(name), warning, reason, "external port: %s", text)
		return
	}
	l.recorder.Endpoint(e.Endpoint, warning, reason, "%s", text)
}

func eventText(e learning.Event) (reason string, warning bool, text string) {
	switch e.Kind {
	case learning.EventMoved:
		return "Moved", false, fmt.Sprintf("%s moved to this port from %s", e.Key, holderText(e.Holder))
	case learning.EventLost:
		return "Lost", false, fmt.Sprintf("%s moved to %s", e.Key, holderText(e.Holder))
	case learning.EventFrozen:
		return "Frozen", true, fmt.Sprintf("%s moved more than %d times and is frozen here. Two hosts use the same address, or there is a loop; picot fdb clear unfreezes it", e.Key, e.Limit)
	case learning.EventReleased:
		return "Released", false, fmt.Sprintf("%s is not frozen any more", e.Key)
	case learning.EventMACLimit:
		return "LearningLimit", true, fmt.Sprintf("the port reached its limit of %d learned MACs: further MACs are not learned", e.Limit)
	case learning.EventAddressLimit:
		return "LearningLimit", true, fmt.Sprintf("%s reached its limit of %d learned addresses: further addresses are not learned", e.Key, e.Limit)
	case learning.EventRateLimit:
		return "LearningLimit", true, fmt.Sprintf("the port exceeds %d observations per second: the rest is ignored", e.Limit)
	}
	return "Learning", false, e.Kind.String()
}

func holderText(b model.Binding) string {
	if b.Endpoint.Name == "" {
		return "node " + b.Node
	}
	return "endpoint " + b.Endpoint.EndpointKey.String() + " of node " + b.Node
}
