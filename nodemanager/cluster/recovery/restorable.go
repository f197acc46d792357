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
	// specVersion is the version of the format of a spec.
	specVersion = 4
	// specBytesMax is the size of the largest value that a key can have.
	specBytesMax = 1 << 20 // limits.md: actorRecord
	// flushTimeout is how long a closing node waits for the control plane to store its restorable actors and
	// detached groups.
	flushTimeout = 5 * time.Second
)

// RestorableActors lets a restorable actor, which is a detached actor with restarts, survive its owner node. The owner
// stores the actor's spec as a key in the control plane. If the actor is lost together with its owner, the control
// plane offers it to another node, whose ActorRestorer restarts it.
//
// Invariants:
//   - An owner stores a spec only if it has the actor's code and all of its arguments. It does so at the
//     creation if it can, and otherwise when the constructor has returned. A ref inside an argument may be stored as an
//     id only. Such a spec is written both times.
//   - If the code or an argument is too large for the spec, largeInputs stores it first. If the inputs are ready at the
//     creation, the first constructor waits for that.
//   - A host that becomes the owner stores the spec, if the earlier owner has not.
//   - The owner warns the driver if a restorable actor cannot survive it.
//
// Flush, and the methods that take a context, run without the lock.
type RestorableActors struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	jobs      *kernel.JobTable
	actors    *execution.ActorTable
	peers     *peers.Links
	remote    *remoteobjects.Table
	spillback *forward.Spillback
	groups    *forward.GroupDirectory
	specs     *specEncoder
	files     *RestorableFiles
	inputs    *largeInputs

	used   bool           // this node has owned or run a restorable actor
	saving sync.WaitGroup // the goroutines that store specs and files
}

// Persist stores the spec and the files of a restorable actor whose constructor has returned. If another node owns the
// actor, this node only keeps the program, because it may be the first node to return after a restart of the cluster.
func (ra *RestorableActors) Persist(a *kernel.Actor) {
	if !ra.actors.IsRestorable(a) || a.Persisted || a.Spec.Raw == nil || ra.Loop.Closing() {
		return
	}
	ra.persistNow(a, func() {})
}

// CheckSize warns at the creation of a restorable actor if its code or an argument is known to be too large. The driver
// may exit before the constructor returns, and would then miss the warning of Persist. If inputs must be stored in
// parts, CheckSize makes the constructor wait for OnCreation.
func (ra *RestorableActors) CheckSize(a *kernel.Actor) {
	if !ra.actors.IsRestorable(a) || a.Creation.ForwardedHere() {
		return
	}
	for _, o := range a.Spec.Refs[a.Spec.Args:] { // The spec has only those small values that are local by then.
		ra.remote.RequestFromOwner(o)
	}
	switch inputs := inputsOf(a); {
	case slices.ContainsFunc(inputs, isTooLarge):
		a.Persisted = true
		ra.warnNotRestorable(a, errInputTooLarge.Error(), smallerActorHint)
	case slices.ContainsFunc(inputs, isStored) && ra.specs.hasInputs(a) && !a.Creation.HasRun():
		a.Spec.AwaitsInputs = true
		a.Creation.Await()
	}
}

// OnCreation stores the spec of a new actor whose inputs are ready, because its node may be lost before the constructor
// returns. It is called once the actor's record is queued and its name is granted, so that nothing is stored if
// get_if_exists finds another actor. If the constructor waits, OnCreation then lets it run.
func (ra *RestorableActors) OnCreation(a *kernel.Actor) {
	if !ra.actors.IsRestorable(a) || a.Creation.Done() || a.IsReplacing() {
		return
	}
	then := func() {}
	if a.Spec.AwaitsInputs {
		a.Spec.AwaitsInputs, then = false, func() { ra.releaseConstructor(a) }
	} else if slices.ContainsFunc(inputsOf(a), isStored) {
		return // The actor restarts, and Persist follows.
	}
	if a.Persisted || a.Spec.Raw == nil || ra.Loop.Closing() || !ra.specs.hasInputs(a) {
		then()
		return
	}
	hasRefs := len(a.Spec.Refs) > int(a.Spec.Args) ||
		slices.ContainsFunc(inputsOf(a), func(o *ownership.Object) bool { return len(o.Value().Refs) > 0 })
	ra.persistNow(a, then)
	a.Persisted = !hasRefs // More of their values may be ready when the constructor has returned.
}

// releaseConstructor ends the wait that CheckSize has begun.
func (ra *RestorableActors) releaseConstructor(a *kernel.Actor) {
	if !ra.Loop.Closing() {
		ra.Lifecycle.ArgResolved(&a.Creation.Task, false, ra.Loop.Now())
		ra.Loop.ApplyLifecycleEffects()
	}
}

// persistNow is Persist for an actor that needs it. It calls then once the spec is queued, or cannot be stored.
func (ra *RestorableActors) persistNow(a *kernel.Actor, then func()) {
	a.Persisted, ra.used = true, true
	j, hello := a.Job, ra.peers.DescribeJob(a.Job)
	if a.Creation.ForwardedHere() {
		ra.save(func() { ra.files.keepProgram(j, hello) })
		then()
		return
	}
	m, large, err := ra.specs.describe(a)
	if err != nil {
		ra.warnNotRestorable(a, err.Error(), smallerActorHint)
		then()
		return
	}
	if hello.GetSendsExecutable() && ra.Config.Network != nil {
		ra.spillback.ConnectForSpread(j) // This sends the executable to the other nodes.
	}
	u, environment := ra.inputs.begin(a.ID, large), environmentOf(hello, a.Template.Frame)
	record := func(failure error) {
		m.Hello = kernel.MustEncode(hello)
		ra.record(a, m, failure)
		ra.inputs.end(u)
		then()
	}
	atOnce := len(large) == 0 && !hello.GetSendsExecutable()
	if atOnce {
		record(nil)
	}
	ra.save(func() {
		if hello.GetSendsExecutable() {
			hello.ExecutableHash = j.Code.Digest()
		}
		if !atOnce {
			failure := ra.inputs.store(u)
			if ra.Loop.Locked(func() { record(failure) }); failure != nil {
				return
			}
		}
		ra.files.keepProgram(j, hello)
		ra.storeSnapshots(a, environment)
	})
}

// record queues the spec of an actor, unless the storing of its large inputs has failed.
func (ra *RestorableActors) record(a *kernel.Actor, m *mobulav1.DetachedActor, failure error) {
	switch {
	case a.State() == lifecycle.Dead && (!ra.Loop.Closing() || a.Killed):
		ra.files.CollectLater()
	case failure != nil:
		ra.files.CollectLater()
		if !ra.Loop.Closing() {
			ra.warnNotRestorable(a, fmt.Sprintf("their code or an argument could not be stored: %v", failure),
				smallerActorHint)
		}
	case m.SizeVT() > specBytesMax:
		ra.warnNotRestorable(a, errSpecTooLarge.Error(), smallerActorHint)
	default:
		put := kernel.PutKeyCommand(keyspace.RestorableActors, a.ID.String(), kernel.MustEncode(m), 0)
		ra.recorder.Record(put, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
			if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_OK {
				a.Spec.Written = true
			} else if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED {
				ra.warnNotRestorable(a, "the cluster's key-value table is full",
					"Delete some keys, and create the actor again.")
			}
		})
	}
}

// storeSnapshots stores the directories of an actor whose spec is queued. It runs without the lock.
func (ra *RestorableActors) storeSnapshots(a *kernel.Actor, environment string) {
	if err := ra.files.storeSnapshots(ra.Ctx, environment); err != nil && ra.Ctx.Err() == nil {
		ra.Loop.Locked(func() {
			ra.jobs.WarnOnce(a.Job,
				fmt.Sprintf("Detached actors of class %s can restart only on nodes that already have their "+
					"directories: %v.", a.Template.Name, err),
				"Leave large files out of working_dir and py_modules.")
		})
	}
}

// onRestored notes that this node has restarted an actor from its spec.
func (*RestorableActors) onRestored(a *kernel.Actor) { a.Spec.Written = true }

// onOwned is called when this node has become the owner of an actor that it runs. It stores the spec, unless the
// earlier owner has stored all that a restart needs.
func (ra *RestorableActors) onOwned(a *kernel.Actor) {
	if !a.Persisted || ra.Loop.Closing() {
		return // If the constructor still runs, Persist follows.
	}
	ra.save(func() {
		if !ra.canRestartElsewhere(ra.Ctx, a) {
			ra.Loop.Locked(func() {
				if a.State() != lifecycle.Dead {
					a.Persisted = false
					ra.Persist(a)
				}
			})
		}
	})
}

// smallerActorHint is the advice for an actor whose code or arguments cannot be stored.
const smallerActorHint = "Load large data in the constructor, and define the class in a module that the workers import."

// warnNotRestorable warns the driver, once for each class and reason, that no other node can take an actor over. An
// actor with the option durable is stopped instead.
func (ra *RestorableActors) warnNotRestorable(a *kernel.Actor, why, hint string) {
	if a.Spec.Written || a.HasDurableCalls() && a.Checkpoint.Saved != nil {
		return // Its earlier spec still serves.
	}
	if a.HasDurableCalls() {
		e := a.Identity().Stopped("actors with the option durable must outlive their nodes, but " + why)
		e.Hint = strings.TrimSuffix(hint, ".")
		ra.Loop.GoBackground(func() { // The actor may be in creation.
			ra.Loop.Locked(func() { // It has no state to keep, because its first commit waits for the spec.
				ra.Lifecycle.TerminateActor(&a.Actor, e, true, ra.Loop.Now())
				ra.Loop.ApplyLifecycleEffects()
			})
		})
		return
	}
	ra.jobs.WarnOnce(a.Job,
		fmt.Sprintf("Detached actors of class %s are lost with the nodes that own and run them, "+
			"despite max_restarts, because %s.", a.Template.Name, why), hint)
}

// save runs f in the background, and makes Flush wait for it. The node must not be closing.
func (ra *RestorableActors) save(f func()) {
	ra.saving.Add(1)
	ra.Loop.GoBackground(func() {
		defer ra.saving.Done()
		f()
	})
}

// forget deletes the spec of a restorable actor that is permanently dead, and later the files that no other actor
// needs.
func (ra *RestorableActors) forget(aid id.Actor) {
	ra.used = true
	ra.recorder.Record(kernel.DeleteKeyCommand(keyspace.RestorableActors, aid.String(), 0), nil)
	ra.files.CollectLater()
}

// PrepareDrain finds the restorable actors on this node that another node can restart, so that they do not keep this
// node from leaving.
func (ra *RestorableActors) PrepareDrain(ctx context.Context) {
	var unconfirmed []*kernel.Actor
	ra.Loop.Locked(func() {
		for a := range ra.actors.Values() {
			if (a.Persisted || a.Spec.Written) && !a.Spec.Stored && a.State() != lifecycle.Dead {
				unconfirmed = append(unconfirmed, a)
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, peers.DialTimeout)
	defer cancel()
	for _, a := range unconfirmed {
		if ra.canRestartElsewhere(ctx, a) {
			ra.Loop.Locked(func() { a.Spec.Stored = true })
		}
	}
}

// canRestartElsewhere reports whether other nodes are known to have all that they need to run an actor's constructor.
func (ra *RestorableActors) canRestartElsewhere(ctx context.Context, a *kernel.Actor) bool {
	key, err := kernel.ReadKey(ctx, ra.Shared, keyspace.RestorableActors, a.ID.String())
	if err != nil || key == nil {
		return false
	}
	o, err := decodeOwnerless(key.GetValue())
	if err != nil || o.incomplete || !ra.files.hasSnapshots(ctx, o.environment()) {
		return false
	}
	if gone, err := ra.groups.IsGone(ctx, o.group()); gone && !o.template.GetOptions().GetDurable() || err != nil {
		return false
	}
	if o.hello.GetSendsExecutable() && ra.Config.Network != nil {
		ra.spillback.ConnectAll(ctx, a.Job) // Nodes that have joined after the actor's creation lack its program.
	}
	return true
}

// Flush waits until the control plane has what it needs to restart this node's restorable actors and placement groups,
// and knows which ones were removed. It is called while the node closes.
func (ra *RestorableActors) Flush() {
	needed := false
	ra.Loop.Locked(func() { needed = (ra.used || ra.groups.WasUsed()) && ra.recorder.Available() })
	if !needed {
		return
	}
	ctx, cancel := context.WithTimeout(ra.Ctx, flushTimeout)
	defer cancel()
	go func() { // The goroutines that it waits for return when the node's context is cancelled.
		defer cancel()
		ra.saving.Wait()
		_ = ra.recorder.Flush(ctx) // The node closes in any case.
	}()
	<-ctx.Done()
}
