package shard

import (
	"errors"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Config says how to run a shard.
type Config struct {
	// Dir is where the shard keeps its log and snapshots; it is created. Required unless InMemory.
	Dir string
	// Disk reads and writes Dir. Required unless InMemory.
	Disk *Disk
	// InMemory keeps everything in memory.
	InMemory bool
	// Number is the number of the shard.
	Number uint32
	// Logger receives the log; nil discards it.
	Logger *slog.Logger
	// Limits are proposed after the start if the state has others; nil leaves the state's.
	Limits *mobulav1.StateLimits
	// QueueBytes and QueueBatches bound the writes that wait to be proposed; 0 is 64 MiB and 65,536.
	QueueBytes   int
	QueueBatches int
	// HistoryBytes bounds the changes that are kept for watchers to resume from; 0 is 16 MiB.
	HistoryBytes int
	// SnapshotBytes is how much log is written before a snapshot is taken; 0 is 64 MiB. A start replays up to that
	// much.
	SnapshotBytes int
	// TrailingEntries is how many entries stay in the log behind a snapshot, for followers that lag a little; 0 is 256.
	TrailingEntries uint64
	// DiskReserve is the free disk space below which writes are refused; 0 is 32 MiB. It keeps a filling disk from
	// failing in the middle of an operation.
	DiskReserve uint64
	// DiskTimeout is how long a caller waits for a stalled disk; see ErrDiskStalled. 0 is 3 s, which is shorter than a
	// node's timeout for a batch, so that the node learns the reason.
	DiskTimeout time.Duration
	// Now is the clock that entries carry; nil is time.Now.
	Now func() time.Time
	// Changed is fired after each entry. Shards may share one signal; if it is nil, the shard creates its own.
	Changed *shardcore.Signal
	// Replica makes the shard one of several replicas; nil means a standalone shard.
	Replica *Replica
	// Fault is called before a term or vote is written ("save"), and before and after entries are ("store logs",
	// "stored logs"). It may block, or fail the write. It is for tests; nil does nothing.
	Fault func(op string) error
}

// Replica says how a shard takes part in a Raft group. The address of a server in the group is its id.
type Replica struct {
	// Server is the id of this server.
	Server string
	// Founders are the initial voters, and must be the same list on each of them. The list is used only for a new
	// directory. A server that is not in it waits until a leader adds it.
	Founders []string
	// Transport reaches the other servers, and this one.
	Transport raft.Transport
	// ElectionTimeout is how long a server waits for its leader, and a leader for its majority.
	ElectionTimeout time.Duration
}

func (c Config) withDefaults() (Config, error) {
	if !c.InMemory && c.Dir == "" {
		return c, errors.New("shard config: Dir is empty")
	}
	if !c.InMemory && c.Disk == nil {
		return c, errors.New("shard config: Disk is nil, so nothing can be stored in Dir")
	}
	if c.QueueBytes < 0 || c.QueueBatches < 0 || c.HistoryBytes < 0 || c.SnapshotBytes < 0 || c.DiskTimeout < 0 {
		return c, errors.New("shard config: a bound is negative")
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Changed == nil {
		c.Changed = new(shardcore.Signal)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.QueueBytes = or(c.QueueBytes, 64<<20)
	c.QueueBatches = or(c.QueueBatches, 1<<16)
	c.HistoryBytes = or(c.HistoryBytes, shardcore.DefaultHistoryBytes)
	c.SnapshotBytes = or(c.SnapshotBytes, 64<<20)
	c.DiskReserve = or(c.DiskReserve, 32<<20)
	c.DiskTimeout = or(c.DiskTimeout, 3*time.Second)
	return c, nil
}

// or returns v, or the default if v is zero.
func or[N int | uint64 | time.Duration](v, otherwise N) N {
	if v == 0 {
		return otherwise
	}
	return v
}
