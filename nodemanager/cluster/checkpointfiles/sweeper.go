package checkpointfiles

import (
	"context"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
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

// Sweeper deletes the files that no restart can need, and tells the Repairer which files are committed. It also counts
// the files that a draining node must not take away.
//
// Invariant: it deletes a file only if a later state is committed, or if the actor is dead and has no checkpoint. It
// never deletes a file that a backup holds.
//
// Run, and the methods that take a context, run without the lock.
type Sweeper struct {
	*kernel.Shared
	disk     kernel.CheckpointDisk
	holds    *Holds
	repairer *Repairer
	others   *nodeLister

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
		all = time.After(0) // The servers may lack these files.
	}
	for retry := backoff.New(sweepPause, sweepInterval); ; {
		select {
		case <-sw.Ctx.Done():
			return
		case <-all:
			switch left := sw.sweep(sw.Ctx, nil); {
			case left.unknown > 0:
				all = time.After(retry.Next())
			case left.files > 0:
				retry.Reset()
				all = time.After(sweepInterval)
			default:
				all = nil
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
	sw.repairer.readPrograms()
	unsafe := sw.countUnsafe(ctx)
	sw.Loop.Locked(func() { sw.lastCopies = found.unknown + unsafe })
}

// countUnsafe returns how many committed files may have too few copies without this node. It does not use LiveNodes,
// which may not follow the other nodes, or may not know yet that the node with the other copy is drained too.
func (sw *Sweeper) countUnsafe(ctx context.Context) (count int) {
	if sw.Loop.Locked(func() { count = len(sw.repairer.files()) }); count == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, sw.Limits.Answer)
	defer cancel()
	if others, err := sw.others.list(ctx, nil); err == nil {
		sw.Loop.Locked(func() { count = sw.repairer.unsafeFiles(others) })
	}
	return count
}

// LastCopies returns how many files may have too few copies without this node.
func (sw *Sweeper) LastCopies() int { return sw.lastCopies }

// sweepResult counts the files that a sweep has left.
type sweepResult struct {
	files   int
	unknown int // the files whose records could not be read
}

// sweep looks at the files of some actors, or of all actors if only is nil.
func (sw *Sweeper) sweep(ctx context.Context, only map[id.Actor]bool) (left sweepResult) {
	names, _ := sw.disk.List() // A disk that cannot be read is reported by its next write.
	byActor := make(map[id.Actor][]file)
	for _, name := range names {
		if f, ok := parseName(name); ok && (only == nil || only[f.actor]) {
			byActor[f.actor] = append(byActor[f.actor], f)
			left.files++
		}
	}
	if only == nil {
		sw.Loop.Locked(func() { sw.repairer.keepOnly(byActor) })
	}
	var obsolete []file
	left.unknown = left.files
	for _, actor := range kernel.SortedIDs(byActor) {
		found, err := sw.review(ctx, actor, byActor[actor])
		if err != nil {
			break // The next read would wait as long.
		}
		obsolete = append(obsolete, found...)
		left.unknown -= len(byActor[actor])
	}
	left.files -= sw.remove(ctx, obsolete)
	return left
}

// review tells the Repairer whether one of an actor's files is committed, and returns those that are obsolete.
func (sw *Sweeper) review(ctx context.Context, actor id.Actor, files []file) (obsolete []file, err error) {
	state, gone, err := sw.read(ctx, actor)
	if err != nil {
		return nil, err
	}
	var committed *mobulav1.CheckpointState
	for _, f := range files {
		if order := durability.Compare(f.version, state.GetVersion()); gone || order < 0 {
			obsolete = append(obsolete, f)
		} else if order == 0 {
			committed = state
		}
	}
	sw.Loop.Locked(func() { sw.repairer.noteState(actor, committed) })
	return obsolete, nil
}

// remove deletes the obsolete files that no backup holds, and returns their number.
func (sw *Sweeper) remove(ctx context.Context, obsolete []file) (removed int) {
	if len(obsolete) == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, sw.Limits.Answer)
	defer cancel()
	held, err := sw.holds.Held(ctx)
	if err != nil {
		return 0 // The next sweep tries again.
	}
	for _, f := range obsolete {
		if !held(f.path()) && sw.disk.Remove(f.name()) == nil {
			removed++
		}
	}
	return removed
}

// read returns the committed state of an actor, or reports that the actor will never have one.
func (sw *Sweeper) read(ctx context.Context, actor id.Actor) (state *mobulav1.CheckpointState, gone bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, sw.Limits.Answer)
	defer cancel()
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
