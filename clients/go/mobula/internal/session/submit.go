package session

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/id"
)

// Submission is one call before it is sent.
type Submission struct {
	// Template says what is called and how.
	Template TemplateSource
	// TaskID is the task's id.
	TaskID id.Task
	// Args is the encoded Value of the arguments.
	Args []byte
	// Refs are the arguments that are refs.
	Refs []RefArg
	// Shared are the stored arguments among Refs. Later calls may share them until this call has finished.
	Shared []*Argument
	// Keywords are the names of the last arguments, which are given by name.
	Keywords []string
	// Inside are the handles of refs inside Args; they are kept alive until the submission is sent.
	Inside any
	// Actor is the handle's object for a call of a method, and for a creation the result.
	Actor *Actor
	// Parent is the node's handle of the submitting task; 0 outside of one.
	Parent uint64
	// Loss is that of the submitting attempt; nil outside of one.
	Loss *Loss
	// Returns is the number of results.
	Returns int
	// CallerPC is a program counter in the caller, for the call site; 0 when unknown.
	CallerPC uintptr
	// Timeout is the time that the task has from now; 0 is without limit.
	Timeout time.Duration
	// Traceparent, Tracestate and Baggage are the caller's trace context.
	Traceparent, Tracestate, Baggage string

	// Sequence is set by Submit. It identifies the submission in its session.
	Sequence uint64

	stream *items // of SubmitStream
}

// RefArg is an argument that is a ref.
type RefArg struct {
	Position int
	Object   *Object
}

// Actor is this process's handle of an actor. Its Object is the handle's hold.
type Actor struct {
	// Object is the result of the creation: ready when the constructor has run.
	Object *Object
	// Class is the actor's class, "import/path.Type".
	Class string
}

// ID returns the actor's id.
func (a *Actor) ID() id.Actor { return a.Object.id.Task() }

// submitFrame is a Submit with room for its ids.
type submitFrame struct {
	mobulav1.Submit
	task  id.Task
	actor id.Actor
}

// submits are reused, because a frame is needed only until it is appended to the connection.
var submits = sync.Pool{New: func() any { return new(submitFrame) }}

// laterFields is the most that the fields of a Submit take that are set after its credit was taken: sequence, template,
// call site. The node counts whole payloads; a client that spends a little more than it sends never overdraws.
const laterFields = 11 + 6 + 6

// Submit sends a submission and returns its results' handles. It fails without sending when ctx ends before there is
// credit, when the session has ended, or when the frame would be too large.
func (s *Session) Submit(ctx context.Context, sub *Submission, b Blocker) ([]Object, error) {
	f, _ := submits.Get().(*submitFrame)
	defer submits.Put(f)
	m := f.fill(sub)
	for _, arg := range sub.Refs {
		arg.Object.IgnoreError() // The task's result gets the error.
	}
	size := uint64(m.SizeVT() + laterFields)
	s.mu.Lock()
	if err := s.reserveLocked(ctx, size, b); err != nil {
		s.mu.Unlock()
		return nil, err
	}
	objects, err := s.submitLocked(m, sub)
	if err != nil {
		s.credit.giveBackLocked(size, 1)
	} else {
		s.credit.giveBackLocked(size-uint64(m.SizeVT()), 0) // the node counts what came
	}
	alone := s.pending.count == 1
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	if alone { // Waking the connection's goroutine is worth its cost only if that can write several frames at once.
		s.conn.TryFlush()
	} else {
		s.conn.Kick()
	}
	runtime.KeepAlive(sub) // the refs' holds cover the submission until it is on its way
	return objects, nil
}

// fill sets what does not depend on the session's state.
func (f *submitFrame) fill(sub *Submission) *mobulav1.Submit {
	m := &f.Submit
	f.task = sub.TaskID
	refs := m.RefArgs[:0]
	*m = mobulav1.Submit{
		TaskId: f.task[:], Args: sub.Args, Parent: sub.Parent, TimeoutNs: int64(sub.Timeout),
		Traceparent: sub.Traceparent, Tracestate: sub.Tracestate, Baggage: sub.Baggage, Keywords: sub.Keywords,
	}
	for i := range sub.Refs {
		refs = append(refs, &mobulav1.RefArg{
			Position: uint32(sub.Refs[i].Position), ObjectId: sub.Refs[i].Object.id[:],
		})
	}
	m.RefArgs = refs
	if sub.Actor != nil {
		f.actor = sub.Actor.ID()
		m.ActorId = f.actor[:]
	}
	return m
}

func (s *Session) submitLocked(m *mobulav1.Submit, sub *Submission) ([]Object, error) {
	if s.err != nil {
		return nil, &LostError{Value: s.lostError()}
	}
	template, err := s.templateLocked(sub.Template)
	if err != nil {
		return nil, err
	}
	if m.CallSite, err = s.callSiteLocked(sub.CallerPC); err != nil {
		return nil, err
	}
	m.Template = template
	m.Sequence = s.sequence + 1
	if err := s.sendLocked(mobulav1.FrameKind_FRAME_KIND_SUBMIT, m); err != nil {
		return nil, fmt.Errorf("submit %v: %w", sub.TaskID, err)
	}
	s.sequence++
	sub.Sequence = s.sequence
	objects := s.newObjects(sub.TaskID, 0, max(sub.Returns, 1))
	s.pending.add(s.sequence, objects)
	s.arguments.submittedLocked(s.sequence, sub.Shared)
	if sub.stream != nil {
		sub.stream.end = &objects[0]
		s.pending.streams[s.sequence] = sub.stream
	}
	return objects, nil
}

// newObjects makes the handles of n of a task's results, with one cleanup for all of them.
func (s *Session) newObjects(t id.Task, first uint32, n int) []Object {
	objects := make([]Object, n)
	for i := range objects {
		objects[i].s = s
		objects[i].id = t.Object(first + uint32(i))
		objects[i].shared = n > 1
		objects[i].state.Store(statePending)
	}
	s.releases.watch(objects)
	return objects
}

// LostError means that the session has ended.
type LostError struct{ Value *mobulav1.ErrorValue }

// Error implements error.
func (e *LostError) Error() string { return e.Value.GetMessage() }

// callSitesMax is how many places a session may register; calls from others name none.
const callSitesMax = 65_535

// callSiteLocked returns the number of a place in the source.
func (s *Session) callSiteLocked(pc uintptr) (uint32, error) {
	if pc == 0 {
		return 0, nil
	}
	if n, ok := s.callSites[pc]; ok {
		return n, nil
	}
	if len(s.callSites) >= callSitesMax {
		return 0, nil
	}
	frame, _ := runtime.CallersFrames([]uintptr{pc}).Next()
	site := mobulav1.CallSite{Id: uint32(len(s.callSites) + 1), Location: frame.File + ":" + strconv.Itoa(frame.Line)}
	if err := s.sendLocked(mobulav1.FrameKind_FRAME_KIND_CALL_SITE, &site); err != nil {
		return 0, fmt.Errorf("register call site: %w", err)
	}
	s.callSites[pc] = site.Id
	return site.Id, nil
}

// Cancel asks the node to end the task that makes the object.
func (s *Session) Cancel(o *Object, force, recursive bool) error {
	o.IgnoreError()
	return s.tell(mobulav1.FrameKind_FRAME_KIND_CANCEL,
		&mobulav1.Cancel{ObjectId: o.id[:], Force: force, Recursive: recursive})
}

// Kill asks the node to end an actor.
func (s *Session) Kill(a *Actor, noRestart bool) error {
	aid := a.ID()
	return s.tell(mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
		&mobulav1.KillActor{ActorId: aid[:], NoRestart: noRestart, FromHandle: true})
}

// startQueryLocked appends a query to the connection, and returns the channel that gets its reply.
func startQueryLocked(s *Session, q *mobulav1.Query) (<-chan *mobulav1.Reply, error) {
	if s.err != nil {
		return nil, &LostError{Value: s.lostError()}
	}
	ch := make(chan *mobulav1.Reply, 1)
	s.queryID++
	q.Id = s.queryID
	s.queries[q.Id] = ch
	return ch, s.sendLocked(mobulav1.FrameKind_FRAME_KIND_QUERY, q)
}

// Query asks the node something and waits for the reply.
func (s *Session) Query(ctx context.Context, q *mobulav1.Query) (*mobulav1.Reply, error) {
	s.mu.Lock()
	ch, err := startQueryLocked(s, q)
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	s.conn.Kick()
	select {
	case r := <-ch:
		return r, nil
	case <-ctx.Done():
		s.mu.Lock()
		delete(s.queries, q.Id)
		s.mu.Unlock()
		return nil, cause.Of(ctx)
	}
}
