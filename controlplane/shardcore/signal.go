package shardcore

import (
	"sync"

	"github.com/mobula-dev/mobula/internal/topic"
)

// Signal wakes all that wait for the next change of something, and the subscribers of the topics that have changed. The
// zero Signal is ready for use.
type Signal struct {
	mu          sync.Mutex    // guards the fields below
	ch          chan struct{} // nil while nobody waits
	subscribers map[topic.Topic]map[chan struct{}]bool
}

// Wait returns a channel that is closed by the next Fire. Look at the thing after calling Wait, not before.
func (s *Signal) Wait() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

// Subscribe returns a channel that has a value after one of some topics has changed. Look at the topics after
// subscribing, and after each value. The caller must call cancel.
func (s *Signal) Subscribe(topics []topic.Topic) (changed <-chan struct{}, cancel func()) {
	ch := make(chan struct{}, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subscribers == nil {
		s.subscribers = make(map[topic.Topic]map[chan struct{}]bool)
	}
	for _, t := range topics {
		if s.subscribers[t] == nil {
			s.subscribers[t] = make(map[chan struct{}]bool)
		}
		s.subscribers[t][ch] = true
	}
	return ch, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, t := range topics {
			if delete(s.subscribers[t], ch); len(s.subscribers[t]) == 0 {
				delete(s.subscribers, t)
			}
		}
	}
}

// Fire wakes those that wait, and all subscribers.
func (s *Signal) Fire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wakeWaiters()
	for t := range s.subscribers {
		s.wakeSubscribers(t)
	}
}

// FireFor wakes those that wait, and the subscribers of some topics.
func (s *Signal) FireFor(topics []topic.Topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wakeWaiters()
	for _, t := range topics {
		s.wakeSubscribers(t)
	}
}

// wakeWaiters needs mu.
func (s *Signal) wakeWaiters() {
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// wakeSubscribers needs mu.
func (s *Signal) wakeSubscribers(t topic.Topic) {
	for ch := range s.subscribers[t] {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}
