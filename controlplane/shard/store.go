package shard

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/internal/backoff"
)

// Log is the storage that Raft needs for its entries, its term and its vote.
type Log = interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// memory is an in-memory implementation of Log.
type memory struct{ *raft.InmemStore }

// Close does nothing.
func (memory) Close() error { return nil }

// Retries of a term or vote that could not be saved.
const (
	retryFirst = 20 * time.Millisecond
	retryMost  = time.Second
)

// store wraps a Log. The Raft library panics if it cannot save a term, so a full disk would crash the process. store
// therefore retries until the save succeeds, and meanwhile there is no leader. It passes errors of the log on to the
// library, which then steps down and starts a new election.
//
// While the store closes, saving a term pretends to succeed. That is safe: the store accepts no more log entries and
// the transport sends nothing, so no vote or entry of that term leaves this process.
type store struct {
	Log
	log     *slog.Logger
	fault   func(op string) error // For tests: fails an operation by name. Never nil.
	closing chan struct{}
	began   atomic.Pointer[time.Time] // Of the write for which Raft's main goroutine waits; nil if there is none.
	damage  atomic.Pointer[error]     // The first thing that could not be read back as it was written.

	mu    sync.Mutex
	saved map[string][]byte // What the Log holds for terms and votes; guarded by mu.
	last  error             // Why the last write failed; nil if it did not. Guarded by mu.
}

func newStore(d Log, log *slog.Logger, fault func(op string) error) *store {
	if fault == nil {
		fault = func(string) error { return nil }
	}
	return &store{Log: d, log: log, fault: fault, closing: make(chan struct{}), saved: make(map[string][]byte)}
}

// failure returns why the last write failed, or nil if it did not.
func (s *store) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// note remembers how the last write went.
func (s *store) note(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = err
}

// stop ends retries and refuses log entries from now on.
func (s *store) stop() { close(s.closing) }

func (s *store) stopped() bool {
	select {
	case <-s.closing:
		return true
	default:
		return false
	}
}

// StoreLog stores one entry.
func (s *store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs stores entries, all or none.
func (s *store) StoreLogs(logs []*raft.Log) error {
	if s.stopped() {
		return shardcore.ErrClosed
	}
	s.began.Store(new(time.Now()))
	defer s.began.Store(nil)
	err := s.fault("store logs")
	if err == nil {
		err = s.Log.StoreLogs(sealed(logs))
	}
	if err == nil {
		err = s.fault("stored logs")
	}
	s.note(err)
	return err
}

// GetLog reads an entry, unless it is damaged: a leader would pass that on to the others.
func (s *store) GetLog(index uint64, l *raft.Log) error {
	err := s.Log.GetLog(index, l)
	if err == nil {
		err = unseal(l)
	}
	if err != nil && !errors.Is(err, raft.ErrLogNotFound) && !s.stopped() {
		s.damage.CompareAndSwap(nil, new(fmt.Errorf("entry %d of the log: %w", index, err)))
	}
	return err
}

// IsMonotonic makes Raft drop the whole log when it installs a leader's snapshot. Otherwise it would keep the newest
// entries, which may never have been committed, and could send them to others when it leads.
func (s *store) IsMonotonic() bool { return true }

// Set saves a value, however long it takes.
func (s *store) Set(key, value []byte) error {
	return s.save(key, value, func() error { return s.Log.Set(key, value) })
}

// SetUint64 saves a number, however long it takes.
func (s *store) SetUint64(key []byte, n uint64) error {
	return s.save(key, fmt.Appendf(nil, "%d", n), func() error { return s.Log.SetUint64(key, n) })
}

// save saves what is not saved already. The library saves its term at each start although it has just read it: skipping
// that makes a start on a full disk possible.
func (s *store) save(key, value []byte, write func() error) error {
	s.mu.Lock()
	same := bytes.Equal(s.saved[string(key)], value)
	s.mu.Unlock()
	if same {
		return nil
	}
	s.began.Store(new(time.Now()))
	defer s.began.Store(nil)
	retry := backoff.New(retryFirst, retryMost)
	for {
		err := s.fault("save")
		if err == nil {
			err = write()
		}
		s.note(err)
		if err == nil {
			s.remember(key, value)
			return nil
		}
		s.log.Warn("raft state cannot be saved, trying again", "key", string(key), "error", err)
		timer := time.NewTimer(retry.Next())
		select {
		case <-timer.C:
		case <-s.closing:
			timer.Stop()
			return nil
		}
	}
}

func (s *store) remember(key, value []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved[string(key)] = bytes.Clone(value)
}

// GetUint64 reads a number and remembers that it is saved. One that was never written is as good as a saved 0.
func (s *store) GetUint64(key []byte) (uint64, error) {
	n, err := s.Log.GetUint64(key)
	if err == nil || err.Error() == "not found" { // The Raft library also recognizes a missing key by this text.
		s.remember(key, fmt.Appendf(nil, "%d", n))
	}
	return n, err
}

// isFull reports whether an error says that there is no room on the disk.
func isFull(err error) bool {
	return errors.Is(err, shardcore.ErrDiskFull) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		errors.Is(err, syscall.EFBIG)
}
