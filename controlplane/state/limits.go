package state

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Bounds on single commands and records. They are part of the rules by which entries are applied, so a change of one
// needs a new EntryVersion.
const (
	// MaxName is the longest name, namespace, key, address or label in bytes.
	MaxName = 256 // limits.md: name
	// MaxValue is the longest value of a key in bytes.
	MaxValue = 1 << 20
	// KeyReserve is by how many bytes a write with PutKey.use_reserve may exceed the limit of all keys. Only entries of
	// earlier versions have that field.
	KeyReserve = 1 << 20
	// MaxLineageSpec is the longest lineage spec in bytes; larger arguments become objects.
	MaxLineageSpec = 4 << 10
	// MaxActorSpec is the longest actor spec in bytes.
	MaxActorSpec = 64 << 10
	// MaxGroupRequest is the longest request of a placement group in bytes.
	MaxGroupRequest = 768 << 10
	// MaxGroupBytes limits the placement groups that are not removed. Every node keeps a copy of their records. It is
	// room for 200,000 small ones.
	MaxGroupBytes = 64 << 20 // limits.md: clusterGroupBytes
	// MaxRemovedGroups is how many of the most recently removed placement groups are kept, within MaxRemovedGroupBytes.
	MaxRemovedGroups = 1000 // limits.md: removedGroups
	// MaxRemovedGroupBytes limits the size of those groups.
	MaxRemovedGroupBytes = 8 << 20
	// MaxCheckpointState is the largest state in a checkpoint's record. Nodes keep a larger one in files.
	MaxCheckpointState = 512 << 10
	// MaxCallers is the number of callers whose answers one checkpoint may have.
	MaxCallers = 1024
	// MaxCallerBytes is the size of those answers.
	MaxCallerBytes = 1 << 20
	// MaxCheckpointBytes limits the records of all checkpoints in a shard.
	MaxCheckpointBytes = 256 << 20 // limits.md: checkpointTable
	// CheckpointReserve is by how many bytes the commits that make no state larger may exceed that limit.
	CheckpointReserve = 32 << 20 // limits.md: checkpointReserve
	// MaxMessage is the longest text for people in bytes.
	MaxMessage = 4 << 10
	// MaxBatchBytes is the largest batch: below the 4 MiB that a gRPC server takes by default, and room for the largest
	// value.
	MaxBatchBytes = 3 << 20
	// MaxBatch is the most commands in a batch, functions or lineage records in a command.
	MaxBatch = 4096
	// MaxEpoch is the highest epoch that a node may ask for, so that there is always a next one.
	MaxEpoch = 1 << 62
	// MaxLabels is the most labels or resources of a node.
	MaxLabels = 64 // limits.md: labels
	// MaxLiveNodes is the most nodes that are not dead.
	MaxLiveNodes = 1 << 14 // limits.md: liveNodes
	// MaxLiveJobs is the most jobs that run.
	MaxLiveJobs = 1 << 16 // limits.md: liveJobs
	// MaxShards is the most shards: each is a Raft group with a log file and heartbeats of its own.
	MaxShards = 16 // limits.md: shards
	// MaxServers is the most servers: seven voters, and room for two that take the place of others.
	MaxServers = 9 // limits.md: servers
	// MaxRemoved is how many removed servers are remembered, to tell them so if they come back.
	MaxRemoved = 256
)

// EntryVersion is the version of the rules in this package. Entries of a newer one halt the state machine. Entries of
// an older one are applied under their own rules, so that a stored log gives the state that its writer had.
//
//   - Version 1 sends the end of a job to every node, and refuses that end or a drain if the outbox is full.
//   - Version 2 adds Batch.sender, and refuses the commands of a dead node.
//   - Version 3 keeps a job open while it has a detached actor, and adds CreateActor.outlives_driver.
//   - Version 4 adds the records of placement groups, and converts the keys that have held detached groups and the
//     names of groups. It adds ClaimActor. An actor is inherited only once it is recorded as lost, and the loss of a
//     node that has not started an actor uses no restart.
//   - Version 5 lets a lost restorable actor wait in its job, offers it to the nodes, and deletes the spec of any other
//     dead actor. It adds LineageRecord.owner, and evicts the lineage of dead nodes from a full table.
//   - Version 6 adds ActorRecord.unclaimed, so the loss of an owner that was still looking for a host uses no restart.
//     A waiting actor keeps its name while it is offered to a node.
//   - Version 7 lets an update of a group clear created_by_actor, once that actor has exited in an orderly way.
//   - Version 8 deletes the lineage of nodes that have long been dead, even if the table has room. Its
//     placement groups can yield their bundles.
//   - Version 9 adds CommitCheckpoint, the table of checkpoints and ReplaceActor. A waiting actor with durable calls
//     keeps its name.
//   - Version 10 lets a detached actor with a durable state wait after every death that nobody has requested. A waiting
//     actor can be replaced, and a replacement can change the class. A checkpoint records when its state was new. The
//     result of a commit says how full the table is, and commits that make no state larger have a reserve. An actor
//     that its owner releases after the loss of its host counts as lost with that host.
const EntryVersion = 10

// idSize is the length of node, job, actor, task, worker and client ids.
const idSize = 16

// DefaultLimits returns the limits of a new state. The worst case that they allow is about 1 GB, nearly all of it keys
// and lineage.
func DefaultLimits() *mobulav1.StateLimits {
	return &mobulav1.StateLimits{
		DeadNodes:        1000,   // limits.md: deadNodes
		EndedJobs:        1000,   // limits.md: finishedJobs
		DeadActors:       10_000, // limits.md: deadActors
		Clients:          4096,
		ResultsPerClient: 2 * MaxBatch, // A batch that is repeated must find all its results.
		Results:          1 << 18,      // Some 60 MB.
		KeyBytes:         256 << 20,    // limits.md: keyValueTable
		LineageBytes:     512 << 20,    // limits.md: lineageTotal
		Effects:          1 << 16,
		LiveActors:       1 << 20, // limits.md: liveActors
		FunctionsPerJob:  16 << 10,
	}
}

// validateLimits refuses limits under which the state could not keep its promises.
func validateLimits(l *mobulav1.StateLimits) error {
	switch {
	case l == nil:
		return invalid("limits are missing")
	case l.GetDeadNodes() == 0, l.GetEndedJobs() == 0, l.GetDeadActors() == 0, l.GetClients() == 0,
		l.GetKeyBytes() == 0, l.GetLineageBytes() == 0, l.GetEffects() == 0, l.GetLiveActors() == 0,
		l.GetFunctionsPerJob() == 0:
		return invalid("a limit is zero")
	case l.GetResultsPerClient() < MaxBatch || l.GetResults() < l.GetResultsPerClient():
		return invalid("results_per_client must be at least %d, the size of a batch, and results at least as much",
			MaxBatch)
	}
	return nil
}
