package transfer

import (
	"sync"
	"time"
)

// fastRange is the time of a range at about 200 MB/s. From that rate on, one core's cipher may be the limit.
const fastRange = 20 * time.Millisecond

// speed decides whether several connections to a node would be faster than one. That is so if the cipher or the window
// of TCP limits a connection. If the link is the limit, further connections only compete with each other, and the
// server cannot give a short value most of the link. Its methods may be called from any goroutine.
type speed struct {
	mu        sync.Mutex // guards the fields below
	several   bool
	handshake time.Duration // the shortest time in which a connection was opened, which is two round trips
	since     time.Time     // when the current measurement began
	bytes     int
}

// opened records how long it took to open a connection.
func (s *speed) opened(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handshake == 0 || took < s.handshake {
		s.handshake = took
	}
}

// restart begins a new measurement, after a time without transfers.
func (s *speed) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes = 0
}

// arrived records a piece.
func (s *speed) arrived(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes == 0 {
		s.since = time.Now()
	}
	// Linux limits the window to about one range by default.
	if s.bytes += bytes; s.bytes >= rangeBytes {
		s.several, s.bytes = time.Since(s.since) < max(fastRange, s.handshake*3/2), 0
	}
}

// connections returns how many connections are worth using, up to a limit.
func (s *speed) connections(limit int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.several {
		return limit
	}
	return 1
}
