package kernel

import (
	"bytes"
	"cmp"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

// eventsMax is how many warnings the node remembers.
const eventsMax = 500 // limits.md: warnings

// ActivityTextMax bounds an entrypoint and the error of an attempt, in bytes.
const ActivityTextMax = 900

// EventLog remembers the node's recent warnings for the state API. When it is full, it overwrites the oldest. An event
// never changes after it was added. All of its methods need the node's lock.
type EventLog struct {
	*Shared

	recent activity.Ring[*mobulav1.EventInfo]
}

// addDriverWarning records a warning that a job's driver is sent.
func (ev *EventLog) addDriverWarning(j *Job, lines []string) {
	ev.add(&mobulav1.EventInfo{
		Source:  mobulav1.EventSource_EVENT_SOURCE_JOB,
		Kind:    mobulav1.EventKind_EVENT_KIND_DRIVER_WARNING,
		Id:      bytes.Clone(j.ID[:]),
		JobId:   bytes.Clone(j.ID[:]),
		Message: strings.Join(lines, "\n"),
	})
}

// AddNodeWarning records a warning about this node.
func (ev *EventLog) AddNodeWarning(kind mobulav1.EventKind, message string) {
	ev.add(&mobulav1.EventInfo{
		Source:  mobulav1.EventSource_EVENT_SOURCE_NODE,
		Kind:    kind,
		Id:      ev.ID[:],
		Pid:     int32(ev.Config.PID),
		Message: message,
	})
}

// AddRestart records that the node's previous epoch was lost, unless that epoch was shut down or drained. The control
// plane keeps only the record of a node's newest epoch, so the loss would otherwise leave no event.
func (ev *EventLog) AddRestart(previous *mobulav1.NodeRecord) {
	cause := previous.GetCause()
	if previous == nil || cause.GetKind() == mobulav1.CauseKind_CAUSE_KIND_EXITED ||
		cause.GetKind() == mobulav1.CauseKind_CAUSE_KIND_DRAINED {
		return
	}
	how := "was killed, crashed or lost its cluster"
	if previous.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		how = "was declared dead (" + cause.GetMessage() + ")"
	}
	ev.add(&mobulav1.EventInfo{
		Source:   mobulav1.EventSource_EVENT_SOURCE_NODE,
		Kind:     mobulav1.EventKind_EVENT_KIND_NODE_RESTARTED,
		Severity: mobulav1.EventSeverity_EVENT_SEVERITY_ERROR,
		Id:       ev.ID[:],
		Pid:      previous.GetPid(),
		Message:  "node started again after it " + how + "; the work and the objects that it had are lost",
	})
}

// add records an event. Its severity is WARNING unless it has another.
func (ev *EventLog) add(e *mobulav1.EventInfo) {
	e.UnixNs, e.Severity, e.NodeId = ev.Wall(ev.Loop.Now()),
		cmp.Or(e.Severity, mobulav1.EventSeverity_EVENT_SEVERITY_WARNING), ev.ID[:]
	e.Message = activity.Shorten(e.Message, ActivityTextMax)
	ev.recent.Add(e)
}

// All returns the events, oldest first.
func (ev *EventLog) All() []*mobulav1.EventInfo {
	var events []*mobulav1.EventInfo
	for e := range ev.recent.All() {
		events = append(events, *e)
	}
	return events
}
