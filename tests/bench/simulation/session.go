package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
)

// The functions, classes and methods that the simulated workers serve.
const (
	emptyFunction, sleepFunction      = "Empty", "Sleep"
	evaluatorClass, evaluateMethod    = "Evaluator", "Evaluator.Evaluate"
	aggregatorClass, aggregatorMethod = "Aggregator", "Aggregator.Gradient"
)

// callsAhead is how many calls are unfinished at a time. They stay within half of a session's credit, which the node
// then renews.
const callsAhead = 40_000

// session is the least that a driver or a worker needs: it registers templates, and makes calls whose arguments and
// results are bytes.
type session struct {
	conn  *wire.Conn
	root  []byte
	ended chan struct{} // closed when read has returned

	mu        sync.Mutex // guards the fields below
	templates []mobulav1.TemplateKind
	sequence  uint64
	waiting   map[uint64]pendingCall
}

// call is a task, the creation of an actor, or a call of the actor with an id.
type call struct {
	template    uint32
	actor, args []byte
}

// pendingCall says where the outcome of a call goes.
type pendingCall struct {
	index    int
	creation bool
	outcomes chan<- outcome
}

// outcome is the result of a call. The value of a creation is the id of its actor.
type outcome struct {
	index int
	value []byte
	err   error
}

// openSession completes a Hello, sends it, and waits for the Welcome. The caller must call read next.
func openSession(nc net.Conn, h *mobulav1.Hello) (*session, error) {
	h.ProtocolVersion, h.Language, h.ResultCreditBytes = wire.ProtocolVersion, mobulav1.Language_LANGUAGE_GO, 1<<60
	for _, name := range []string{
		emptyFunction, sleepFunction, evaluatorClass, evaluateMethod, aggregatorClass, aggregatorMethod,
	} {
		h.Functions = append(h.Functions, &mobulav1.FunctionInfo{Name: name, Fingerprint: 1})
	}
	s := &session{conn: wire.NewConn(nc, 0), ended: make(chan struct{}), waiting: make(map[uint64]pendingCall)}
	s.send(mobulav1.FrameKind_FRAME_KIND_HELLO, h)
	s.conn.TryFlush()
	var w mobulav1.Welcome
	kind, payload, err := s.conn.ReadFrame()
	if err == nil && kind != mobulav1.FrameKind_FRAME_KIND_WELCOME {
		err = fmt.Errorf("the node has answered with %v: %q", kind, payload)
	} else if err == nil {
		err = w.UnmarshalVT(payload)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open a session: %w", err), s.conn.Close())
	}
	s.root = w.GetIdRoot()
	return s, nil
}

// close closes the session and waits for read.
func (s *session) close() {
	_ = s.conn.Close() // No call is unfinished, or the caller has an error already.
	<-s.ended
}

// send appends a frame.
func (s *session) send(kind mobulav1.FrameKind, m wire.Message) {
	_ = s.conn.Send(kind, m) // read notices a failed connection.
}

// read handles frames until the session fails. It passes all frames but results to other, which may be nil.
func (s *session) read(other func(mobulav1.FrameKind, []byte) error) {
	defer close(s.ended)
	for {
		var released []byte
		kind, payload, ok, err := s.conn.Next()
		for ; ok && err == nil; kind, payload, ok, err = s.conn.Next() {
			if kind == mobulav1.FrameKind_FRAME_KIND_RESULT {
				released, err = s.onResult(payload, released)
			} else if other != nil {
				err = other(kind, payload)
			}
			if err != nil {
				break
			}
		}
		if len(released) > 0 {
			s.send(mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: released})
		}
		if s.conn.TryFlush(); err == nil {
			err = s.conn.Fill()
		}
		if err != nil {
			s.conn.Fail(err)
			return
		}
	}
}

// onResult delivers an outcome. It appends the result's id to released, unless the result is the handle of an actor.
func (s *session) onResult(payload, released []byte) ([]byte, error) {
	var m mobulav1.Result
	if err := m.UnmarshalVTUnsafe(payload); err != nil {
		return released, err
	}
	s.mu.Lock()
	p, ok := s.waiting[m.GetSequence()]
	delete(s.waiting, m.GetSequence())
	s.mu.Unlock()
	if !ok {
		return released, fmt.Errorf("result of the unknown call %d", m.GetSequence())
	}
	o, task := outcome{index: p.index}, s.taskID(m.GetSequence())
	if o.value, o.err = decode(m.GetValue()); p.creation {
		o.value = task[:]
	} else {
		object := task.Object(0)
		released = append(released, object[:]...)
	}
	p.outcomes <- o
	return released, nil
}

// taskID returns the id of the call with a sequence number.
func (s *session) taskID(sequence uint64) (t id.Task) {
	binary.BigEndian.PutUint64(t[copy(t[:], s.root):], sequence)
	return t
}

// register registers a template, and returns its number.
func (s *session) register(kind mobulav1.TemplateKind, name string, o *mobulav1.Options) uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.templates = append(s.templates, kind)
	m := &mobulav1.Template{
		Id:          uint32(len(s.templates)),
		Kind:        kind,
		Name:        name,
		Fingerprint: 1,
		Language:    mobulav1.Language_LANGUAGE_GO,
		NumReturns:  1,
		Options:     o,
	}
	if kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION {
		m.Class, _, _ = strings.Cut(name, ".")
	}
	s.send(mobulav1.FrameKind_FRAME_KIND_TEMPLATE, m)
	return m.GetId()
}

// submit sends a call. outcomes must have room for its outcome.
func (s *session) submit(c call, index int, outcomes chan<- outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sequence++
	s.waiting[s.sequence] = pendingCall{
		index:    index,
		creation: s.templates[c.template-1] == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR,
		outcomes: outcomes,
	}
	task := s.taskID(s.sequence)
	s.send(mobulav1.FrameKind_FRAME_KIND_SUBMIT, &mobulav1.Submit{
		Sequence: s.sequence, TaskId: task[:], Template: c.template, ActorId: c.actor, Args: encode(c.args),
	})
	s.conn.Kick()
}

// callAll makes n calls, and returns their values in order.
func (s *session) callAll(ctx context.Context, n int, next func(i int) call) ([][]byte, error) {
	values, outcomes := make([][]byte, n), make(chan outcome, min(n, callsAhead))
	for sent, done := 0, 0; done < n; done++ {
		for ; sent < min(n, done+callsAhead); sent++ {
			s.submit(next(sent), sent, outcomes)
		}
		select {
		case o := <-outcomes:
			if values[o.index] = o.value; o.err != nil {
				return nil, o.err
			}
		case <-s.ended:
			return nil, fmt.Errorf("the session has failed: %w", s.conn.Err())
		case <-ctx.Done():
			return nil, fmt.Errorf("%d of %d calls have finished: %w", done, n, context.Cause(ctx))
		}
	}
	return values, nil
}

// encode wraps bytes as a value. Nodes do not read them.
func encode(b []byte) []byte {
	encoded, err := (&mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: b}).MarshalVT()
	if err != nil {
		panic("invariant: encode a value: " + err.Error())
	}
	return encoded
}

// decode returns a copy of the bytes of a value, or the error that the value is.
func decode(encoded []byte) ([]byte, error) {
	var v mobulav1.Value
	if err := v.UnmarshalVTUnsafe(encoded); err != nil {
		return nil, err
	}
	if v.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_ERROR {
		return nil, errors.New(errorvalue.Decode(encoded).GetMessage())
	}
	return bytes.Clone(v.GetMeta()), nil
}
