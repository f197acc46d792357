package checkpoints

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// restorer gives a restarting actor the checkpoint that the control plane has, if that may be newer than the one on
// this node. Its constructor waits meanwhile.
//
// Invariants:
//   - An actor with durable calls starts from exactly the committed state. The record is read after the earlier
//     incarnations have lost their right to change it.
//   - An actor never starts without a checkpoint if one is committed. If it is detached or has durable calls, it
//     waits for a node with a copy to come back, and its calls use their retries meanwhile.
//
// The methods that take a context, and run, run without the lock.
type restorer struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	jobs      *kernel.JobTable
	objects   *objects.Table
	tasks     *execution.TaskTable
	actors    *execution.ActorTable
	committer *Committer

	waiting map[*kernel.Actor]*restore
}

// restore is the search for the checkpoint of one incarnation.
type restore struct {
	actor       *kernel.Actor
	incarnation uint32
	durable     bool
	constructor *kernel.Task
	then        func() // sends the constructor
	cancel      context.CancelFunc
}

func (rs *restorer) count() int { return len(rs.waiting) }

// delays implements execution.CheckpointGate.DelaysConstructor.
func (rs *restorer) delays(t *kernel.Task, then func()) bool {
	a := t.Target()
	durable := a.HasDurableCalls()
	switch {
	case durable && rs.committer.of(a) != nil:
		return false
	case durable && a.Incarnation() == 1:
		rs.committer.open(a, nil)
		return false
	case !durable && (a.Checkpoint.IsCurrentFor(a.Incarnation()) || !rs.committer.commits(a)):
		return false
	}
	if x := rs.waiting[a]; x != nil { // The constructor has been given another worker.
		x.constructor, x.then = t, then
		return true
	}
	ctx, cancel := context.WithCancel(rs.Ctx)
	x := &restore{actor: a, incarnation: a.Incarnation(), durable: durable, constructor: t, then: then, cancel: cancel}
	rs.waiting[a] = x
	rs.Loop.GoBackground(func() { rs.run(ctx, x) })
	return true
}

// cancel ends the search for an actor's checkpoint, if there is one.
func (rs *restorer) cancel(a *kernel.Actor) {
	if x := rs.waiting[a]; x != nil {
		delete(rs.waiting, a)
		x.cancel()
	}
}

// isWanted reports whether the constructor still waits for a search.
func (rs *restorer) isWanted(x *restore) bool {
	return rs.waiting[x.actor] == x && !rs.Loop.Closing() && !x.constructor.Done() && x.constructor.ForwardedTo() == nil
}

// run repeats attempt until the constructor no longer waits.
func (rs *restorer) run(ctx context.Context, x *restore) {
	since := time.Now()
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); ; {
		err := rs.attempt(ctx, x)
		if err == nil || !retry.Wait(ctx) {
			return
		}
		patience := execution.LookupTimeout(rs.Shared)
		if errors.Is(err, kernel.ErrNoCopy) { // No election and no takeover will help.
			patience = rs.Limits.Answer
		}
		if time.Since(since) > patience {
			since = time.Now()
			rs.Loop.Locked(func() { rs.reportWait(x, err) })
		}
	}
}

// reportWait tells the callers of an actor why it has not restarted.
func (rs *restorer) reportWait(x *restore, why error) {
	if rs.isWanted(x) {
		e := notRestoredError(x.actor, why)
		rs.jobs.WarnOnce(x.actor.Job, e.GetMessage()+".", "To continue, "+e.GetHint()+".")
		execution.ReportDelay(rs.Shared, x.actor, e)
	}
}

// attempt returns an error if it must be repeated.
func (rs *restorer) attempt(ctx context.Context, x *restore) error {
	record, err := rs.read(ctx, x)
	committed, oid, needed := record.GetState(), newObjectID(), false
	rs.Loop.Locked(func() {
		here := &x.actor.Checkpoint
		needed = err == nil && rs.isWanted(x) && committed != nil &&
			(!hasUsable(here) || durability.Compare(committed.GetVersion(), here.Version) > 0)
	})
	if needed && committed.GetSize() > 0 {
		if len(committed.GetDigest()) == 0 {
			err = fmt.Errorf("%w: %s", errNeverCopied, tooLarge(committed.GetSize()))
		} else {
			err = rs.Cluster.Checkpoints.Load(ctx, x.actor.ID, oid, committed)
		}
	}
	rs.Loop.Locked(func() {
		if needed && err == nil {
			err = rs.keep(x, oid, committed)
		}
		err = rs.finish(x, record, err)
	})
	return err
}

// These errors mean that another attempt would fail too.
var (
	errNeverCopied = errors.New("it was only on a node that is lost")
	errUnreadable  = errors.New("it cannot be read")
)

func hasUsable(c *kernel.ActorCheckpoint) bool {
	return c.Saved != nil && c.Saved.Value() != nil && !c.Saved.Value().Failed
}

// newObjectID returns an id for a restored state. This node may still know the old id as an object of a lost node.
func newObjectID() id.Object {
	var task id.Task
	_, _ = rand.Read(task[:]) // Read never returns an error.
	return task.Object(1)     // Index 0 could be the handle of an actor.
}

// read returns the record of an actor's checkpoint, or nil if there is none.
func (rs *restorer) read(ctx context.Context, x *restore) (*mobulav1.CheckpointRecord, error) {
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(ctx), rs.Limits.Answer)
	defer cancel()
	if x.durable {
		if err := rs.fence(ctx, x); err != nil {
			return nil, err
		}
	}
	found, err := kernel.ReadRecord(ctx, rs.Shared,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_CHECKPOINTS, Id: x.actor.ID[:]})
	if err == nil && x.durable && found.GetCheckpoint() == nil {
		err = rs.fence(ctx, x) // The record is also missing if the actor has died since the first answer.
	}
	return found.GetCheckpoint(), err
}

// fence ends the earlier incarnations of an actor in the control plane. If that is refused, it stops the actor.
func (rs *restorer) fence(ctx context.Context, x *restore) error {
	answered := make(chan struct{})
	var err error
	rs.Loop.Locked(func() {
		m := &mobulav1.CommitCheckpoint{Version: &mobulav1.CheckpointVersion{Incarnation: x.incarnation}}
		rs.recorder.Record(commitCommand(x.actor, m), func(r *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
			defer close(answered)
			if failed != nil {
				err = errors.New(failed.GetMessage())
			} else if r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK && rs.isWanted(x) {
				err = errors.New(r.GetMessage())
				stopRefused(rs.actors, x.actor, r)
			}
		})
	})
	select {
	case <-answered:
		return err
	case <-ctx.Done():
		return errors.New("the control plane does not answer")
	}
}

// keep makes a committed state the actor's latest checkpoint. The bytes of a large state are in the store under oid.
func (rs *restorer) keep(x *restore, oid id.Object, committed *mobulav1.CheckpointState) error {
	large := committed.GetSize() > 0
	if !rs.isWanted(x) {
		if large {
			rs.Store.Free(oid)
		}
		return nil
	}
	s := rs.Loop.InternalSession(x.actor.Job)
	defer rs.Dir.SessionGone(s.ID)
	rs.Cluster.Checkpoints.ProvideRefs(s, committed)
	v, err := rs.objects.Decode(s, oid, committed.GetValue())
	if err == nil && v.Failed {
		err = errors.New("an object that it refers to is gone")
	}
	if err != nil {
		if large {
			rs.Store.Free(oid)
		}
		return fmt.Errorf("%w: %w", errUnreadable, err)
	}
	o, err := rs.objects.EnterPut(s, oid, 0)
	if err != nil {
		panic("invariant: a random id is in use: " + err.Error())
	}
	if large {
		v.Stored, v.Size = true, committed.GetSize()
	}
	rs.objects.Resolve(o, v)
	rs.actors.KeepCheckpoint(x.actor, o, committed.GetVersion())
	return nil
}

// finish sends the constructor, or stops the actor. failure is why the committed state was not loaded, or nil. finish
// returns an error if the constructor must keep waiting.
func (rs *restorer) finish(x *restore, record *mobulav1.CheckpointRecord, failure error) error {
	a := x.actor
	final := errors.Is(failure, errNeverCopied) || errors.Is(failure, errUnreadable)
	switch {
	case !rs.isWanted(x):
		if rs.waiting[a] == x {
			rs.cancel(a)
		}
		return nil
	case failure == nil:
	case !x.durable && hasUsable(&a.Checkpoint) && (final || errors.Is(failure, kernel.ErrNoCopy)):
		// The owner's copy may lack the last calls, which is allowed.
	case final && !a.MustNotEnd(rs.Shared), errors.Is(failure, kernel.ErrNoCopy) && !x.durable && !a.Detached():
		rs.actors.End(a, lostStateError(a, failure), false)
		return nil
	default:
		return failure
	}
	rs.cancel(a)
	a.Checkpoint.NoteCurrentFor(x.incarnation)
	if x.durable || record != nil {
		rs.committer.open(a, record)
	}
	rs.tasks.PassCheckpoint(x.constructor)
	x.then()
	return nil
}
