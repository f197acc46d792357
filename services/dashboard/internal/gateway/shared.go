package gateway

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
)

const (
	// shareFor is how long after the start of a read its answer is given to others who ask the same.
	shareFor = time.Second
	// callsMax limits the reads in progress, and separately the writes, so that readers cannot keep anyone from
	// stopping a job. Further calls are refused.
	callsMax = 64 // limits.md: dashboardCalls
	// keptBytesMax limits the finished answers that are kept for sharing. An answer that does not fit is not kept.
	keptBytesMax = 4 << 20
	// answerOverhead is the approximate size of an answer without its key and its text.
	answerOverhead = 512
)

// Shared gives equal reads one answer, so that the node's work does not grow with the number of viewers. Its methods
// may be called from any goroutine.
type Shared struct {
	gateway *Gateway
	ctx     context.Context // done when Close is called
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	answers   map[string]*answer
	calls     map[bool]int // the calls in progress, by Method.Writes
	keptBytes int
}

// answer is the outcome of one call. Its fields may be read after done is closed.
type answer struct {
	done chan struct{}
	text []byte
	err  error
}

// Share returns a Shared that calls through g until Close.
func Share(g *Gateway) *Shared {
	s := &Shared{gateway: g, answers: make(map[string]*answer), calls: make(map[bool]int)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Close cancels the calls in progress and waits for them.
func (s *Shared) Close() {
	s.mu.Lock()
	s.cancel()
	s.mu.Unlock()
	s.running.Wait()
}

// Call returns a method's response as JSON, which the caller must not change. If ctx is done, the call goes on for the
// other viewers. A write is never shared, and reads that follow it get new answers.
func (s *Shared) Call(ctx context.Context, m *Method, request proto.Message) ([]byte, error) {
	a, err := s.join(m, request)
	if err != nil {
		return nil, err
	}
	select {
	case <-a.done:
		return a.text, a.err
	case <-ctx.Done():
		return nil, Errorf(Unavailable, "The request was canceled.%s", m.outcome())
	}
}

// join returns the answer of an equal read, or starts a call.
func (s *Shared) join(m *Method, request proto.Message) (*answer, error) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(request)
	if err != nil {
		return nil, Errorf(InvalidArgument, "The request of %s is not valid: %v", m.Name, err)
	}
	key := m.Name + "/" + string(encoded)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch a := s.answers[key]; {
	case s.ctx.Err() != nil:
		return nil, Errorf(Unavailable, "The node is stopping.")
	case a != nil:
		return a, nil
	case s.calls[m.Writes] >= callsMax:
		return nil, Errorf(ResourceExhausted,
			"The dashboard is waiting for %d answers from the node. Try again in a moment.", callsMax)
	}
	a := &answer{done: make(chan struct{})}
	if !m.Writes {
		s.answers[key] = a
	}
	s.calls[m.Writes]++
	s.running.Go(func() {
		expires := time.Now().Add(shareFor)
		a.text, a.err = s.gateway.CallJSON(s.ctx, m, request)
		s.finish(m, key, a, time.Until(expires))
		close(a.done)
	})
	return a, nil
}

// finish keeps the answer of a read for the rest of its time, if there is room.
func (s *Shared) finish(m *Method, key string, a *answer, left time.Duration) {
	size := len(key) + len(a.text) + answerOverhead
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls[m.Writes]--
	switch {
	case m.Writes:
		clear(s.answers)
	case left <= 0 || s.keptBytes+size > keptBytesMax:
		s.forget(key, a)
	default:
		s.keptBytes += size
		time.AfterFunc(left, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.keptBytes -= size
			s.forget(key, a)
		})
	}
}

// forget stops sharing an answer. It needs mu.
func (s *Shared) forget(key string, a *answer) {
	if s.answers[key] == a {
		delete(s.answers, key)
	}
}
