package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// durableVersion is the version of the format of a spec.
	durableVersion = 4
	// durableRecordMax is the size of the largest value that a key can have.
	durableRecordMax = 1 << 20 // limits.md: actorRecord
	// durableFlushTimeout is how long a closing node waits for the control plane to store its durable actors and
	// detached groups.
	durableFlushTimeout = 5 * time.Second
)

// DurableActors lets a durable actor, which is a detached actor with restarts, survive its owner node. The owner stores
// the actor's spec as a key in the control plane. If the actor is lost together with its owner, the control plane
// offers it to another node, whose ActorRestorer restarts it.
//
// Invariants:
//   - An owner stores a spec only if it has the actor's code and all of its arguments. It does so at the
//     creation if it can, and otherwise when the constructor has returned. A ref inside an argument may be stored as an
//     id only. Such a spec is written both times.
//   - If the code or an argument is too large for the spec, largeInputs stores it first. If the inputs are ready at the
//     creation, the first constructor waits for that.
//   - The owner warns the driver if a durable actor cannot survive it.
//
// Flush, and the methods that take a context, run without the lock.
type DurableActors struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	jobs      *kernel.JobTable
	actors    *execution.ActorTable
	peers     *peers.Links
	remote    *remoteobjects.Table
	spillback *forward.Spillback
	groups    *forward.GroupDirectory
	specs     *specEncoder
	files     *DurableFiles
	inputs    *largeInputs

	used   bool           // this node has owned or run a durable actor
	saving sync.WaitGroup // the goroutines that store specs and files
}

// Persist stores the spec and the files of a durable actor whose constructor has returned. If another node owns the
// actor, this node only keeps the program, because it may be the first node to return after a restart of the cluster.
func (da *DurableActors) Persist(a *kernel.Actor) {
	if !da.actors.IsDurable(a) || a.Persisted || a.Spec.Raw == nil || da.Loop.Closing() {
		return
	}
	da.persistNow(a, func() {})
}

// CheckSize warns at the creation of a durable actor if its code or an argument is known to be too large. The driver
// may exit before the constructor returns, and would then miss the warning of Persist. If inputs must be stored in
// parts, CheckSize makes the constructor wait for OnCreation.
func (da *DurableActors) CheckSize(a *kernel.Actor) {
	if !da.actors.IsDurable(a) || a.Creation.ForwardedHere() {
		return
	}
	for _, o := range a.Spec.Refs[a.Spec.Args:] { // The spec has only those small values that are local by then.
		da.remote.RequestFromOwner(o)
	}
	switch inputs := inputsOf(a); {
	case slices.ContainsFunc(inputs, isTooLarge):
		a.Persisted = true
		da.warnNotDurable(a, errInputTooLarge.Error(), smallerActorHint)
	case slices.ContainsFunc(inputs, isStored) && da.specs.hasInputs(a) && !a.Creation.HasRun():
		a.Spec.AwaitsInputs = true
		a.Creation.Await()
	}
}

// OnCreation stores the spec of a new actor whose inputs are ready, because its node may be lost before the constructor
// returns. It is called once the actor's record is queued and its name is granted, so that nothing is stored if
// get_if_exists finds another actor. If the constructor waits, OnCreation then lets it run.
func (da *DurableActors) OnCreation(a *kernel.Actor) {
	if !da.actors.IsDurable(a) || a.Creation.Done() || a.IsReplacing() {
		return
	}
	then := func() {}
	if a.Spec.AwaitsInputs {
		a.Spec.AwaitsInputs, then = false, func() { da.releaseConstructor(a) }
	} else if slices.ContainsFunc(inputsOf(a), isStored) {
		return // The actor restarts, and Persist follows.
	}
	if a.Persisted || a.Spec.Raw == nil || da.Loop.Closing() || !da.specs.hasInputs(a) {
		then()
		return
	}
	hasRefs := len(a.Spec.Refs) > int(a.Spec.Args) ||
		slices.ContainsFunc(inputsOf(a), func(o *ownership.Object) bool { return len(o.Value().Refs) > 0 })
	da.persistNow(a, then)
	a.Persisted = !hasRefs // More of their values may be ready when the constructor has returned.
}

// releaseConstructor ends the wait that CheckSize has begun.
func (da *DurableActors) releaseConstructor(a *kernel.Actor) {
	if !da.Loop.Closing() {
		da.Lifecycle.ArgResolved(&a.Creation.Task, false, da.Loop.Now())
		da.Loop.ApplyLifecycleEffects()
	}
}

// persistNow is Persist for an actor that needs it. It calls then once the spec is queued, or cannot be stored.
func (da *DurableActors) persistNow(a *kernel.Actor, then func()) {
	a.Persisted, da.used = true, true
	j, hello := a.Job, da.peers.DescribeJob(a.Job)
	if a.Creation.ForwardedHere() {
		da.save(func() { da.files.keepProgram(j, hello) })
		then()
		return
	}
	m, large, err := da.specs.describe(a)
	if err != nil {
		da.warnNotDurable(a, err.Error(), smallerActorHint)
		then()
		return
	}
	if hello.GetSendsExecutable() && da.Config.Network != nil {
		da.spillback.ConnectForSpread(j) // This sends the executable to the other nodes.
	}
	u, environment := da.inputs.begin(a.ID, large), environmentOf(hello, a.Template.Frame)
	record := func(failure error) {
		m.Hello = kernel.MustEncode(hello)
		da.record(a, m, failure)
		da.inputs.end(u)
		then()
	}
	atOnce := len(large) == 0 && !hello.GetSendsExecutable()
	if atOnce {
		record(nil)
	}
	da.save(func() {
		if hello.GetSendsExecutable() {
			hello.ExecutableHash = j.Code.Digest()
		}
		if !atOnce {
			failure := da.inputs.store(u)
			if da.Loop.Locked(func() { record(failure) }); failure != nil {
				return
			}
		}
		da.files.keepProgram(j, hello)
		da.storeSnapshots(a, environment)
	})
}

// record queues the spec of an actor, unless the storing of its large inputs has failed.
func (da *DurableActors) record(a *kernel.Actor, m *mobulav1.DetachedActor, failure error) {
	switch {
	case a.State() == lifecycle.Dead && (!da.Loop.Closing() || a.Killed):
		da.files.CollectLater()
	case failure != nil:
		da.files.CollectLater()
		if !da.Loop.Closing() {
			da.warnNotDurable(a, fmt.Sprintf("their code or an argument could not be stored: %v", failure),
				smallerActorHint)
		}
	case m.SizeVT() > durableRecordMax:
		da.warnNotDurable(a, errSpecTooLarge.Error(), smallerActorHint)
	default:
		put := kernel.PutKeyCommand(keyspace.DurableActors, a.ID.String(), kernel.MustEncode(m), 0)
		da.recorder.Record(put, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
			if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_OK {
				a.Spec.Written = true
			} else if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED {
				da.warnNotDurable(a, "the cluster's key-value table is full",
					"Delete some keys, and create the actor again.")
			}
		})
	}
}

// storeSnapshots stores the directories of an actor whose spec is queued. It runs without the lock.
func (da *DurableActors) storeSnapshots(a *kernel.Actor, environment string) {
	if err := da.files.storeSnapshots(da.Ctx, environment); err != nil && da.Ctx.Err() == nil {
		da.Loop.Locked(func() {
			da.jobs.WarnOnce(a.Job,
				fmt.Sprintf("Detached actors of class %s can restart only on nodes that already have their "+
					"directories: %v.", a.Template.Name, err),
				"Leave large files out of working_dir and py_modules.")
		})
	}
}

// onRestored notes that this node has restarted an actor from its spec.
func (*DurableActors) onRestored(a *kernel.Actor) { a.Spec.Written = true }

// smallerActorHint is the advice for an actor whose code or arguments cannot be stored.
const smallerActorHint = "Load large data in the constructor, and define the class in a module that the workers import."

// warnNotDurable warns the driver, once for each class and reason, that no other node can take an actor over. An
// actor with the option durable is stopped instead.
func (da *DurableActors) warnNotDurable(a *kernel.Actor, why, hint string) {
	if a.Spec.Written {
		return // Its earlier spec still serves.
	}
	if a.HasDurableCalls() {
		e := a.Identity().Stopped("actors with the option durable must outlive their nodes, but " + why)
		e.Hint = strings.TrimSuffix(hint, ".")
		da.Loop.GoBackground(func() { da.Loop.Locked(func() { da.actors.End(a, e, true) }) }) // It may be in creation.
		return
	}
	da.jobs.WarnOnce(a.Job,
		fmt.Sprintf("Detached actors of class %s are lost with the nodes that own and run them, "+
			"despite max_restarts, because %s.", a.Template.Name, why), hint)
}

// save runs f in the background, and makes Flush wait for it. The node must not be closing.
func (da *DurableActors) save(f func()) {
	da.saving.Add(1)
	da.Loop.GoBackground(func() {
		defer da.saving.Done()
		f()
	})
}

// forget deletes the spec of a durable actor that is permanently dead, and later the files that no other actor needs.
func (da *DurableActors) forget(aid id.Actor) {
	da.used = true
	da.recorder.Record(kernel.DeleteKeyCommand(keyspace.DurableActors, aid.String(), 0), nil)
	da.files.CollectLater()
}

// PrepareDrain finds the durable actors on this node that another node can restart, so that they do not keep this node
// from leaving.
func (da *DurableActors) PrepareDrain(ctx context.Context) {
	var unconfirmed []*kernel.Actor
	da.Loop.Locked(func() {
		for a := range da.actors.Values() {
			if a.Persisted && !a.Spec.Stored && a.State() != lifecycle.Dead {
				unconfirmed = append(unconfirmed, a)
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, peers.DialTimeout)
	defer cancel()
	for _, a := range unconfirmed {
		if da.isRestorable(ctx, a) {
			da.Loop.Locked(func() { a.Spec.Stored = true })
		}
	}
}

// isRestorable reports whether other nodes are known to have all that they need to run an actor's constructor.
func (da *DurableActors) isRestorable(ctx context.Context, a *kernel.Actor) bool {
	key, err := kernel.ReadKey(ctx, da.Shared, keyspace.DurableActors, a.ID.String())
	if err != nil || key == nil {
		return false
	}
	o, err := decodeOwnerless(key.GetValue())
	if err != nil || o.incomplete || !da.files.hasSnapshots(ctx, o.environment()) {
		return false
	}
	if gone, err := da.groups.IsGone(ctx, o.group()); gone || err != nil {
		return false
	}
	if o.hello.GetSendsExecutable() && da.Config.Network != nil {
		da.spillback.ConnectAll(ctx, a.Job) // Nodes that have joined after the actor's creation lack its program.
	}
	return true
}

// Flush waits until the control plane has what it needs to restart this node's durable actors and placement groups, and
// knows which ones were removed. It is called while the node closes.
func (da *DurableActors) Flush() {
	needed := false
	da.Loop.Locked(func() { needed = (da.used || da.groups.WasUsed()) && da.recorder.Available() })
	if !needed {
		return
	}
	ctx, cancel := context.WithTimeout(da.Ctx, durableFlushTimeout)
	defer cancel()
	go func() { // The goroutines that it waits for return when the node's context is cancelled.
		defer cancel()
		da.saving.Wait()
		_ = da.recorder.Flush(ctx) // The node closes in any case.
	}()
	<-ctx.Done()
}
