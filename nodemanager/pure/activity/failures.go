package activity

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// groupsMax is how many groups of failures a job keeps.
	groupsMax = 50 // limits.md: summaryFailures
	// These limit the parts of an error that is kept, in bytes. Together they allow about 25 KiB.
	stackMax, messageMax, linkMax = 8 << 10, 2 << 10, 256
	// chainMax is how many links of an error's chain are kept.
	chainMax = 8
	// otherMessagesMax is how many messages a group keeps besides that of its first error.
	otherMessagesMax = 3
	// eventTextMax limits the message of an event, in bytes.
	eventTextMax = 900
)

// failureGroups groups the failed tasks of a job.
type failureGroups struct {
	groups []*mobulav1.FailureGroup // in the order of their first failures
	byKey  map[failureKey]*mobulav1.FailureGroup
	bytes  int
	last   int64 // when the latest task failed whose failure was not a consequence
}

// failureKey is what the failures of a group have in common.
type failureKey struct {
	function, errorType, location string
	kind                          mobulav1.ErrorKind
	fromArgument                  bool
}

func keyOf(g *mobulav1.FailureGroup) failureKey {
	return failureKey{g.GetFunction(), g.GetErrorType(), g.GetLocation(), knownKind(g.GetError()), g.GetFromArgument()}
}

// isConsequence reports whether the failures only follow from another failure, from a cancellation, or from the end of
// the job.
func (k failureKey) isConsequence() bool {
	return k.fromArgument || k.kind == mobulav1.ErrorKind_ERROR_KIND_CANCELLED ||
		k.kind == mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED
}

// add counts a failure, and reports whether it has started a new group.
func (fg *failureGroups) add(function string, e *mobulav1.ErrorValue, now int64) bool {
	key := failureKey{
		function:     function,
		kind:         knownKind(e),
		fromArgument: e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED,
	}
	if !key.isConsequence() {
		fg.last = now
	}
	origin := e
	// The error only reports that of an argument or a constructor.
	if e.GetStack() == "" && len(e.GetChain()) == 0 && e.GetCause() != nil {
		origin = e.GetCause()
	}
	if chain := origin.GetChain(); len(chain) > 0 {
		key.errorType = Shorten(chain[0].GetTypeName(), linkMax)
	}
	key.location = Shorten(raisedAt(origin.GetStack()), messageMax)
	if g := fg.byKey[key]; g != nil {
		g.Count++
		g.LastUnixNs = now
		if !key.isConsequence() && len(g.OtherMessages) < otherMessagesMax {
			fg.bytes += addMessage(g, messageOf(shortenOne(e)))
		}
		return false
	}
	if len(fg.groups) == groupsMax {
		return false
	}
	g := &mobulav1.FailureGroup{
		Function:     function,
		ErrorType:    key.errorType,
		Location:     strings.Clone(key.location),
		FromArgument: key.fromArgument,
		Count:        1,
		FirstUnixNs:  now,
		LastUnixNs:   now,
		Error:        ShortenError(e),
	}
	// A client may name its node in another way. The id is then of no use.
	g.NodeId, _ = hex.DecodeString(Shorten(e.GetNode(), linkMax))
	if len(g.NodeId) != 16 {
		g.NodeId = nil
	}
	if fg.byKey == nil {
		fg.byKey = make(map[failureKey]*mobulav1.FailureGroup)
	}
	fg.byKey[keyOf(g)], fg.groups, fg.bytes = g, append(fg.groups, g), fg.bytes+proto.Size(g)
	return true
}

// messageOf returns the user's own message of an error if it has one, and otherwise that of the runtime.
func messageOf(e *mobulav1.ErrorValue) string {
	if chain := e.GetChain(); len(chain) > 0 {
		return chain[0].GetMessage()
	}
	return e.GetMessage()
}

// addMessage keeps a message that is new to a group, if there is room. It returns the number of bytes that it has kept.
func addMessage(g *mobulav1.FailureGroup, message string) int {
	if len(g.OtherMessages) == otherMessagesMax || message == messageOf(g.GetError()) ||
		slices.Contains(g.OtherMessages, message) {
		return 0
	}
	g.OtherMessages = append(g.OtherMessages, message)
	return len(message)
}

// FailureEvents calls visit with one event for each group of failures that is no consequence of another event. node has
// recorded the failures. An event has the id and the time of its group's first task, so that they stay the same while
// the group grows.
func (j *Job) FailureEvents(node id.Node, visit func(*mobulav1.EventInfo)) {
	for _, g := range j.failures.groups {
		if keyOf(g).isConsequence() {
			continue
		}
		e := &mobulav1.EventInfo{
			UnixNs:   g.GetFirstUnixNs(),
			Source:   mobulav1.EventSource_EVENT_SOURCE_TASK,
			Severity: mobulav1.EventSeverity_EVENT_SEVERITY_ERROR,
			Id:       bytes.Clone(g.GetError().GetTaskId()),
			JobId:    bytes.Clone(j.id[:]),
			Pid:      g.GetError().GetPid(),
			NodeId:   bytes.Clone(node[:]),
			Message:  describe(g),
		}
		if len(g.GetNodeId()) > 0 {
			e.NodeId = bytes.Clone(g.GetNodeId())
		}
		visit(e)
	}
}

// describe returns one line about a group of failures.
func describe(g *mobulav1.FailureGroup) string {
	tasks := fmt.Sprintf("%d tasks", g.GetCount())
	if g.GetCount() == 1 {
		tasks = "1 task"
	}
	headline, _, _ := strings.Cut(g.GetError().GetMessage(), "\n")
	how := ""
	if len(g.GetOtherMessages()) > 0 {
		how = " with different messages, such as"
	}
	return Shorten(fmt.Sprintf("%s of %s failed%s: %s", tasks, g.GetFunction(), how, headline), eventTextMax)
}

// knownKind returns the kind of an error. A kind that this version does not know counts as INTERNAL.
func knownKind(e *mobulav1.ErrorValue) mobulav1.ErrorKind {
	if kind := e.GetKind(); kind != mobulav1.ErrorKind_ERROR_KIND_UNSPECIFIED &&
		mobulav1.ErrorKind_name[int32(kind)] != "" {
		return kind
	}
	return mobulav1.ErrorKind_ERROR_KIND_INTERNAL
}

// ShortenError returns a copy of an error whose size is bounded. It has no encoded exceptions, and at most one cause.
func ShortenError(e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	short := shortenOne(e)
	if e.GetCause() != nil {
		short.Cause = shortenOne(e.GetCause())
	}
	return short
}

func shortenOne(e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	short := &mobulav1.ErrorValue{
		Kind:      e.GetKind(),
		Reason:    e.GetReason(),
		Execution: e.GetExecution(),
		Attempt:   e.GetAttempt(),
		Pid:       e.GetPid(),
		Message:   Shorten(e.GetMessage(), messageMax),
		Stack:     Shorten(e.GetStack(), stackMax),
		Hint:      Shorten(e.GetHint(), linkMax),
		Function:  Shorten(e.GetFunction(), linkMax),
		Node:      Shorten(e.GetNode(), linkMax),
		CallSite:  Shorten(e.GetCallSite(), 2*linkMax),
		TaskId:    validID(e.GetTaskId()),
		ActorId:   validID(e.GetActorId()),
	}
	for _, link := range e.GetChain()[:min(len(e.GetChain()), chainMax)] {
		short.Chain = append(short.Chain, &mobulav1.ErrorLink{
			Message: Shorten(link.GetMessage(), linkMax), TypeName: Shorten(link.GetTypeName(), linkMax),
		})
	}
	return short
}

// validID returns the id of a task or an actor, or nil if it has another length.
func validID(b []byte) []byte {
	if len(b) != 16 {
		return nil
	}
	return b
}

// Shorten returns valid UTF-8 of about limit bytes at most. It cuts a longer text in the middle, because both ends of a
// stack matter.
func Shorten(text string, limit int) string {
	if len(text) > limit {
		half := limit / 2
		text = fmt.Sprintf("%s … (%d bytes are left out) … %s", text[:half], len(text)-2*half, text[len(text)-half:])
	}
	return strings.ToValidUTF8(text, "")
}

// raisedAt returns the place at which an error was raised as "file:line", or "" if the stack does not tell it.
func raisedAt(stack string) string {
	if strings.HasPrefix(stack, "goroutine ") {
		return goPanicSite(stack)
	}
	return cmp.Or(pythonRaiseSite(stack), nodeThrowSite(stack))
}

// pythonRaiseSite reads the last line of the form `  File "x.py", line 3, in f`.
func pythonRaiseSite(stack string) string {
	_, frame, ok := strings.CutLast(stack, ` File "`)
	if !ok {
		return ""
	}
	line, _, _ := strings.Cut(frame, "\n")
	file, rest, ok := strings.Cut(line, `", line `)
	if !ok {
		return ""
	}
	number, _, _ := strings.Cut(rest, ",")
	return file + ":" + number
}

// goPanicSite reads the first frame below the call of panic that is not in the runtime. A frame is a line with the
// function, and an indented line with its place.
func goPanicSite(stack string) string {
	at := strings.Index(stack, "\npanic(")
	if at < 0 {
		return ""
	}
	inRuntime := false
	for line := range strings.Lines(stack[at+1:]) {
		if !strings.HasPrefix(line, "\t") {
			inRuntime = strings.HasPrefix(line, "panic(") || strings.HasPrefix(line, "runtime.") ||
				strings.HasPrefix(line, "internal/runtime/")
		} else if !inRuntime {
			place, _, _ := strings.Cut(strings.TrimSpace(line), " +0x")
			return place
		}
	}
	return ""
}

// nodeThrowSite reads the first line of the form "    at f (x.js:3:9)" or "    at x.js:3:9" that is not inside Node.js.
func nodeThrowSite(stack string) string {
	for line := range strings.Lines(stack) {
		place, ok := strings.CutPrefix(strings.TrimRight(line, ")\n"), "    at ")
		if _, inner, named := strings.Cut(place, " ("); named {
			place = inner
		}
		if column := strings.LastIndexByte(place, ':'); ok && column > 0 && !strings.HasPrefix(place, "node:") {
			return strings.TrimPrefix(place[:column], "file://")
		}
	}
	return ""
}
