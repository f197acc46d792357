package shard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
)

const (
	// raftTimeout is how long a server waits for its leader. A sole voter never waits, because Open tells it to
	// campaign at once. The timeout can therefore be as long as in a cluster, and costs an idle process almost nothing.
	raftTimeout = time.Second
	// campaignTimeout limits the wait for Raft to accept the request to start an election.
	campaignTimeout = time.Second
	// closeTimeout bounds Close when the disk hangs.
	closeTimeout = 5 * time.Second
	// loopsTimeout bounds the wait for the shard's goroutines once Raft has stopped.
	loopsTimeout = time.Second
	// trailingLogs is the default of Config.TrailingEntries.
	trailingLogs = 256
	// keptSnapshots is how many snapshots stay on the disk.
	keptSnapshots = 2
	// MaxAppend is the most entries that a leader sends at once.
	MaxAppend = 16
)

// Shard is a running shard. Its methods may be called from any goroutine.
type Shard struct {
	cfg   Config
	id    identity
	fsm   *fsm
	raft  *raft.Raft
	store *store
	trans raft.Transport
	lock  *os.File // nil in memory.
	queue *queue
	log   raft.LogStore // The store, as Raft reads it.
	watch *watch        // Of the committer.

	proposing chan struct{} // Holds a token while an entry is proposed, or while writes are paused.

	closing   context.Context // Ends when Close begins.
	close     context.CancelFunc
	wg        sync.WaitGroup
	closeOnce sync.Once
	closeErr  error
}

// Open starts the shard, and creates its directory at the first start. A sole voter is serving reads and writes when
// Open returns. One of several voters does not wait for the others.
func Open(ctx context.Context, cfg Config) (*Shard, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("open shard %d: %w", cfg.Number, context.Cause(ctx))
	}
	s := &Shard{cfg: cfg, queue: newQueue(cfg.QueueBytes, cfg.QueueBatches), proposing: make(chan struct{}, 1)}
	s.closing, s.close = context.WithCancel(context.Background())
	if err := s.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("open shard %d: %w", cfg.Number, err), s.Close())
	}
	s.watch = newWatch(&s.cfg, s.queue.resume)
	s.wg.Go(s.commitLoop)
	s.wg.Go(s.snapshotLoop)
	if cfg.Replica != nil && !s.onlyVoter() {
		return s, nil
	}
	if err := s.lead(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open shard %d: %w", cfg.Number, err), s.Close())
	}
	return s, nil
}

// open reads what is on the disk and starts Raft.
func (s *Shard) open() error {
	conf := raft.DefaultConfig()
	conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = raftTimeout, raftTimeout, raftTimeout
	if r := s.cfg.Replica; r != nil {
		conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = r.ElectionTimeout,
			r.ElectionTimeout, r.ElectionTimeout
			// A follower without readers may learn of a commit after up to twice this time.
		conf.CommitTimeout = r.ElectionTimeout / 5
	}
	conf.MaxAppendEntries = MaxAppend
	// Raft answers what it takes, but drops what is in its queue when it is shut down; the committer makes batches.
	conf.BatchApplyCh = false
	conf.ShutdownOnRemove = false
	conf.TrailingLogs = or(s.cfg.TrailingEntries, trailingLogs)
	conf.NoSnapshotRestoreOnStart = true // readSnapshot has done it.
	conf.NoLegacyTelemetry = true
	conf.Logger = &raftLogger{log: s.cfg.Logger}

	var d Log
	var snaps raft.SnapshotStore
	var err error
	if s.cfg.InMemory {
		d, snaps, err = s.openMemory(conf)
	} else {
		d, snaps, err = s.openDir(conf)
	}
	if err != nil {
		return err
	}
	s.store = newStore(d, s.cfg.Logger, s.cfg.Fault)
	s.log = s.store
	if s.cfg.Replica != nil { // Each entry is read again for each follower.
		if s.log, err = raft.NewLogCache(MaxAppend/2, s.store); err != nil {
			return fmt.Errorf("cache log: %w", err)
		}
	}
	return s.startRaft(conf, &snapshots{SnapshotStore: snaps, store: s.store})
}

// startRaft starts the library, which panics on a log that it cannot read.
func (s *Shard) startRaft(conf *raft.Config, snaps raft.SnapshotStore) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = corrupt(filepath.Join(s.cfg.Dir, logFile), "%v", r)
		}
	}()
	s.raft, err = raft.NewRaft(conf, s.fsm, s.log, s.store, snaps, s.trans)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	return nil
}

// connect chooses the transport. The transport of a standalone shard reaches only itself.
func (s *Shard) connect(conf *raft.Config) {
	conf.LocalID = raft.ServerID(s.id.ServerID)
	if r := s.cfg.Replica; r != nil {
		s.trans = r.Transport
		return
	}
	addr, trans := raft.NewInmemTransportWithTimeout(raft.ServerAddress(s.id.ServerID), campaignTimeout/10)
	trans.Connect(addr, trans)
	s.trans = trans
}

func (s *Shard) empty() *state.State { return state.Empty(s.cfg.Number) }

func (s *Shard) openMemory(conf *raft.Config) (Log, raft.SnapshotStore, error) {
	s.id = s.newIdentity()
	s.connect(conf)
	s.fsm = newFSM(s.empty(), 0, &s.cfg)
	d, snaps := memory{raft.NewInmemStore()}, raft.NewInmemSnapshotStore()
	return d, snaps, s.bootstrap(conf, d, snaps)
}

// openDir locks the directory, and reads it or fills it.
func (s *Shard) openDir(conf *raft.Config) (Log, raft.SnapshotStore, error) {
	dir := s.cfg.Dir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, nil, fmt.Errorf("create directory: %w", err)
	}
	var err error
	if s.lock, err = Lock(dir); err != nil {
		return nil, nil, err
	}
	id, known, err := readIdentity(dir, s.cfg.Number)
	if err != nil {
		return nil, nil, err
	}
	logged, err := exists(filepath.Join(dir, logFile))
	if err != nil {
		return nil, nil, err
	}
	if known && !logged {
		return nil, nil, corrupt(filepath.Join(dir, logFile), "it is missing")
	}
	if !known {
		id = s.newIdentity()
	} else if r := s.cfg.Replica; r != nil && r.Server != id.ServerID {
		return nil, nil, corrupt(filepath.Join(dir, identityFile), "it belongs to server %s, not to %s",
			id.ServerID, r.Server)
	}
	s.id = id
	s.connect(conf)
	snaps, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, conf.Logger)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshots: %w", err)
	}
	if !known {
		d, err := s.fill(conf, snaps, logged)
		return d, snaps, err
	}
	d, err := s.reopen(snaps)
	return d, snaps, err
}

// reopen checks and opens a directory that has been in use.
func (s *Shard) reopen(snaps raft.SnapshotStore) (Log, error) {
	dir := s.cfg.Dir
	from, last, err := s.cfg.Disk.checkDir(dir, s.id, snaps)
	if err != nil {
		return nil, err
	}
	if s.cfg.Replica != nil && s.id.Format == formatAlone {
		s.id.Format = formatReplica
		if err := writeIdentity(dir, s.id); err != nil {
			return nil, err
		}
	}
	s.fsm = newFSM(from.state, from.index, &s.cfg)
	d, err := s.cfg.Disk.openLog(dir, logFile, false)
	if err != nil {
		return nil, err
	}
	// The process ended between taking a leader's snapshot and dropping the log that it replaces.
	if last > 0 && last < from.index {
		if err := d.DeleteRange(0, last); err != nil {
			return nil, errors.Join(fmt.Errorf("drop replaced log: %w", err), d.Close())
		}
	}
	return d, nil
}

// fill creates a new log and writes shard.json, which marks the directory as in use. A log without shard.json is left
// over from an interrupted first start, provided that it holds only the first configuration, and that there is no
// snapshot.
func (s *Shard) fill(conf *raft.Config, snaps raft.SnapshotStore, logged bool) (Log, error) {
	dir := s.cfg.Dir
	switch newest, err := newestSnapshot(filepath.Join(dir, snapshotDir)); {
	case err != nil:
		return nil, err
	case newest != "":
		return nil, corrupt(filepath.Join(dir, identityFile), "it is missing, but there is a snapshot")
	}
	if logged {
		entries, err := s.cfg.Disk.checkLog(dir, 0)
		if err != nil {
			return nil, err
		}
		if entries > 1 {
			return nil, corrupt(filepath.Join(dir, identityFile),
				"it is missing, but the log holds %d entries", entries)
		}
		if err := os.Remove(filepath.Join(dir, logFile)); err != nil {
			return nil, fmt.Errorf("remove incomplete log: %w", err)
		}
	}
	if err := s.room(0); err != nil {
		return nil, err
	}
	s.fsm = newFSM(s.empty(), 0, &s.cfg)
	d, err := s.createLog(conf, snaps)
	if err != nil {
		return nil, err
	}
	if err := writeIdentity(dir, s.id); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// lead makes the only voter the leader, waits until the log is replayed, and proposes limits that differ.
func (s *Shard) lead(ctx context.Context) error {
	if !s.onlyVoter() {
		return shardcore.ErrNotAlone
	}
	leading := s.raft.LeaderCh()
	s.campaign()
	if err := s.elected(ctx, leading); err != nil {
		return err
	}
	if err := s.replay(ctx); err != nil {
		return err
	}
	return shardcore.SetLimits(ctx, s, s.cfg.Limits)
}

// campaign makes the sole voter start an election now. Waiting for the timeout is pointless, because no other server
// can appear.
func (s *Shard) campaign() {
	request := &raft.TimeoutNowRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.id.ServerID), Addr: []byte(s.trans.LocalAddr()),
	}
	// If this fails, the normal timeout starts the election.
	_ = s.trans.TimeoutNow(raft.ServerID(s.id.ServerID), s.trans.LocalAddr(), request, new(raft.TimeoutNowResponse))
}

// onlyVoter reports whether this server is the only voter of the group.
func (s *Shard) onlyVoter() bool {
	voters, _ := s.Members()
	return len(voters) == 1 && voters[0] == s.id.ServerID
}

// Await waits for a future, which has no timeout, until ctx is done. Its goroutine exits when Raft answers, at the
// latest when Raft shuts down.
func Await(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Status returns the state of the Raft group.
func (s *Shard) Status() shardcore.Status {
	return shardcore.Status{Applied: s.fsm.Applied(), Term: s.raft.CurrentTerm(), Leader: s.raft.State() == raft.Leader}
}

// Close stops the shard. Writes that are under way end with an UnknownError or with ErrClosed. It may be called more
// than once, and returns the first call's error; it gives up after five seconds if the disk hangs.
func (s *Shard) Close() error {
	s.closeOnce.Do(func() { s.closeErr = s.shutdown() })
	return s.closeErr
}

// awaitLoops waits a limited time for the goroutines of Open. One of them may be stuck on a future that Raft dropped
// when it stopped. That goroutine does nothing more, and the watchdog answers its callers.
func (s *Shard) awaitLoops() {
	ended := make(chan struct{})
	go func() {
		s.wg.Wait()
		close(ended)
	}()
	timer := time.NewTimer(loopsTimeout)
	defer timer.Stop()
	select {
	case <-ended:
	case <-timer.C:
	}
}

func (s *Shard) shutdown() error {
	s.close()
	s.queue.close()
	if s.store != nil {
		s.store.stop()
	}
	var errs []error
	if s.raft != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		if err := Await(ctx, s.raft.Shutdown()); err != nil {
			// The store and the lock stay open, because Raft still uses them.
			return fmt.Errorf("close shard %d: raft does not stop: %w", s.cfg.Number, err)
		}
	}
	s.awaitLoops()
	if s.store != nil {
		errs = append(errs, s.store.Close())
	}
	if s.lock != nil {
		errs = append(errs, s.lock.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close shard %d: %w", s.cfg.Number, err)
	}
	return nil
}
