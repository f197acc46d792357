package checkpointfiles

import (
	"context"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
)

const (
	// sweepPause is how long after a write the actor's older files are looked at. Its commit has normally ended by
	// then.
	sweepPause = time.Second
	// sweepInterval is the time between two looks at all files, which find those of dead actors.
	sweepInterval = 30 * time.Second // limits.md: checkpointSweep
)

// Sweeper deletes the files that no restart can need, and counts those that a draining node must not take away.
//
// Invariant: it deletes a file only if a later state is committed, or if the actor is dead and has no checkpoint.
//
// Run, and the methods that take a context, run without the lock.
type Sweeper struct {
	*kernel.Shared
	disk  kernel.CheckpointDisk
	nodes *LiveNodes

	written    map[id.Actor]bool // the actors that have got a file since the last sweep
	wake       chan struct{}     // has room for one signal
	lastCopies int
}

// onWritten notes a new file of an actor.
func (sw *Sweeper) onWritten(actor id.Actor) {
	sw.written[actor] = true
	select {
	case sw.wake <- struct{}{}:
	default:
	}
}

// Run sweeps until the node closes. It has no timer while there are no files.
func (sw *Sweeper) Run() {
	var all <-chan time.Time
	if names, _ := sw.disk.List(); len(names) > 0 { // A disk that cannot be read is reported by its first write.
		all = time.After(sweepInterval)
	}
	for {
		select {
		case <-sw.Ctx.Done():
			return
		case <-all:
			if all = nil; sw.sweep(sw.Ctx, nil).files > 0 {
				all = time.After(sweepInterval)
			}
		case <-sw.wake:
			peers.Sleep(sw.Ctx, sweepPause)
			var written map[id.Actor]bool
			sw.Loop.Locked(func() { written, sw.written = sw.written, make(map[id.Actor]bool) })
			if sw.sweep(sw.Ctx, written); all == nil {
				all = time.After(sweepInterval)
			}
		}
	}
}

// PrepareDrain finds the result of LastCopies.
func (sw *Sweeper) PrepareDrain(ctx context.Context) {
	found := sw.sweep(ctx, nil)
	sw.Loop.Locked(func() {
		sw.lastCopies = found.unknown
		for _, state := range found.committed {
			if sw.nodes.NeedsCopy(state) {
				sw.lastCopies++
			}
		}
	})
}

// LastCopies returns of how many committed states this node may have the only copy that can be reached.
func (sw *Sweeper) LastCopies() int { return sw.lastCopies }

// sweepResult describes the files that a sweep has left.
type sweepResult struct {
	files     int
	unknown   int                         // the files whose records could not be read
	committed []*mobulav1.CheckpointState // the states of the files that a record names
}

// sweep looks at the files of some actors, or of all actors if only is nil.
func (sw *Sweeper) sweep(ctx context.Context, only map[id.Actor]bool) (left sweepResult) {
	names, _ := sw.disk.List() // A disk that cannot be read is reported by its next write.
	ctx, cancel := context.WithTimeout(ctx, sw.Limits.Answer)
	defer cancel()
	byActor := make(map[id.Actor][]file)
	for _, name := range names {
		if f, ok := parseName(name); ok && (only == nil || only[f.actor]) {
			byActor[f.actor] = append(byActor[f.actor], f)
		}
	}
	for _, actor := range kernel.SortedIDs(byActor) {
		state, gone, err := sw.read(ctx, actor)
		for _, f := range byActor[actor] {
			order := durability.Compare(f.version, state.GetVersion())
			switch {
			case err != nil:
				left.unknown++
			case (gone || order < 0) && sw.disk.Remove(f.name()) == nil:
				continue
			case order == 0:
				left.committed = append(left.committed, state)
			}
			left.files++
		}
	}
	return left
}

// read returns the committed state of an actor, or reports that the actor will never have one.
func (sw *Sweeper) read(ctx context.Context, actor id.Actor) (state *mobulav1.CheckpointState, gone bool, err error) {
	found, err := sw.Config.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
		{Table: mobulav1.Table_TABLE_ACTORS, Id: actor[:]}, {Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: actor[:]},
	}})
	if err != nil {
		return nil, false, err
	}
	record, checkpoint := found.GetRecords()[0].GetActor(), found.GetRecords()[1].GetCheckpoint()
	dead := record == nil || record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD
	return checkpoint.GetState(), dead && checkpoint == nil, nil
}
