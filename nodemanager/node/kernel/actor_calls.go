package kernel

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// Caller identifies a session to the lifecycle machine.
func (s *Session) Caller() lifecycle.Caller { return lifecycle.Caller{Session: uint32(s.ID)} }

// Caller returns the caller of a call whose spec is m. The reconstructions of one event have a caller of their own.
// Calls of the original caller and reconstructions of earlier events may already wait for their results on the actor's
// node.
func (t *Task) Caller(m *mobulav1.Submit) lifecycle.Caller {
	c := t.From.Caller()
	if t.From.Link != nil {
		c.Origin = m.GetCaller()
	}
	if t.Original() != t {
		c.Origin = ^c.Origin ^ uint32(t.Submitted)
	}
	return c
}

// CallerOf returns the caller of an unfinished call.
func CallerOf(call *lifecycle.Task) lifecycle.Caller {
	t, m := TaskBehind(call), new(mobulav1.Submit)
	if err := m.UnmarshalVTUnsafe(t.Raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	return t.Caller(m)
}

// CallerNumber returns the number by which a peer tells a caller from others. If two callers share a number, their
// calls share one order.
func CallerNumber(c lifecycle.Caller) uint32 {
	const oddMultiplier = 0x9e3779b1 // It spreads the small numbers of sessions over all bits.
	return c.Origin*oddMultiplier + c.Session
}

// EarlierAttempt returns an attempt of a peer's call that could run at the same time as t, or nil. It has come over a
// link that has closed. With durable calls, the retry must also find the answer of that attempt.
func (a *Actor) EarlierAttempt(t *Task, m *mobulav1.Submit) *lifecycle.Task {
	if m.GetCallAttempt() > 1 && (a.Capacity() > 1 || a.HasDurableCalls()) {
		for _, call := range a.InFlight() {
			if TaskBehind(call).ID() == t.ID() && !call.Done() {
				return call
			}
		}
	}
	return nil
}

// CallsWithRoom returns the calls of an actor that need not wait for their turn in its worker.
func CallsWithRoom(a *lifecycle.Actor) (calls []*lifecycle.Task) {
	class := ActorOf(a).Template.Options
	if len(class.GetConcurrencyGroups()) == 0 {
		return a.Running()
	}
	taken := make(map[string]int)
	for _, call := range a.InFlight() {
		if group := TaskBehind(call).Template.Options.GetConcurrencyGroup(); taken[group] < GroupRoom(class, group) {
			taken[group]++
			calls = append(calls, call)
		}
	}
	return calls
}

// GroupRoom returns how many calls of a concurrency group may run at the same time.
func GroupRoom(class *mobulav1.Options, group string) int {
	return int(cmp.Or(class.GetConcurrencyGroups()[group], class.GetMaxConcurrency(), 1))
}
