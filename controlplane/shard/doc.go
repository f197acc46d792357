// Package shard runs one shard of the control plane: a Raft group around the state machine of package state.
//
// # Writes
//
// [Shard.Apply] puts a batch into a bounded queue. One goroutine takes all pending batches and proposes them as one log
// entry. While the disk syncs that entry, the next one collects batches. A thousand callers thus share one sync, and a
// single caller waits for only one. The entry carries the proposer's time, because the state machine has no clock.
//
// The outcome of a write is exact: a result, an error that says that nothing was executed ([shardcore.ErrBusy],
// [shardcore.ErrNoLeader], [shardcore.ErrDiskFull], [shardcore.ErrDiskStalled], [shardcore.ErrClosed],
// [state.InvalidError]), or an [shardcore.UnknownError], after which the caller repeats the batch with the same request
// ids.
//
// # Reads
//
// [Shard.Stale] returns the state that this server has applied. For a standalone shard, that includes every
// acknowledged write.
//
// # Replicas
//
// With Config.Replica, the shard is one of several replicas. It still does only what one server can do: it refuses
// writes unless it leads, and its reads are stale. Package group adds the operations that involve other servers.
//
// # When the disk hangs
//
// No caller waits longer than Config.DiskTimeout for a stalled disk. stall.go describes which errors they get.
//
// # On disk
//
// The directory holds shard.json (identity), raft.db (log, term and vote), snapshots, and LOCK, which one process
// holds. Each log entry and each snapshot has a checksum. If anything cannot be read, Open fails with a [CorruptError]
// that names the file. Nothing is skipped, repaired or truncated, because the data has been acknowledged.
//
// # Goroutines and locks
//
// Open starts the commit loop and the snapshot loop, and Close stops them and waits for them. A shardcore.Machine
// guards the state. A watch's mutex is taken before the queue's.
package shard
