package service

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

const (
	// durableVersion is the version of the format of a spec.
	durableVersion = 3
	// durableRecordMax is the size of the largest value that a key can have.
	durableRecordMax = 1 << 20 // limits.md: actorRecord
	// durableFlushTimeout is how long a closing node waits for the control plane to store its durable actors and
	// detached groups.
	durableFlushTimeout = 5 * time.Second
)

// durableActors lets a durable actor, which is a detached actor with restarts, survive its owner node. The owner stores
// the actor's spec as a key in the control plane. If the actor is lost together with its owner, the control plane
// offers it to another node, whose actorRestorer restarts it.
//
// Invariants:
//   - An owner stores a complete spec only if it has the actor's code and all of its arguments. It does so at the
//     creation if it can, and otherwise when the constructor has returned. A ref inside an argument may be stored as an
//     id only. Such a spec is written both times.
//   - If the code is too large for the spec, the first constructor waits until durableCode has stored the code, or has
//     failed to.
//   - The owner warns the driver if a durable actor cannot survive it.
//
// flush, and the methods that take a context, run without the lock.
type durableActors struct {
	*shared
	loop           *eventLoop
	overflow       *overflowStore
	recorder       *recorder.Recorder
	jobs           *jobTable
	actors         *actorTable
	peers          *peerLinks
	remote         *remoteObjects
	spillback      *spillback
	groups         *groupDirectory
	lineageRecords *lineageRecords
	files          *durableFiles
	code           *durableCode

	used   bool           // this node has owned or run a durable actor
	saving sync.WaitGroup // the goroutines that store specs and files
}

// persist stores the spec and the files of a durable actor whose constructor has returned. If another node owns the
// actor, this node only keeps the program, because it may be the first node to return after a restart of the cluster.
func (da *durableActors) persist(a *actor) {
	if !da.actors.isDurable(a) || a.persisted || a.spec.raw == nil || da.loop.closing() {
		return
	}
	da.peering.persistActor(da, a)
}

// persistAtOnce stores the spec of a new actor whose inputs are ready, because its node may be lost before the
// constructor returns.
func (da *durableActors) persistAtOnce(a *actor) {
	if a.persisted || a.spec.raw == nil {
		return
	}
	inputs := a.spec.refs[:a.spec.args:a.spec.args]
	if a.tmpl.code != nil && a.spec.code == nil {
		inputs = append(inputs, a.tmpl.code)
	}
	if !slices.ContainsFunc(inputs, func(o *ownership.Object) bool { return !da.isInline(o) }) {
		da.persist(a)
		a.persisted = len(a.spec.refs) == int(a.spec.args) &&
			!slices.ContainsFunc(inputs, func(o *ownership.Object) bool { return len(o.Value().Refs) > 0 })
	}
}

// persistNow is persist for an actor that needs it.
func (da *durableActors) persistNow(a *actor) {
	a.persisted, da.used = true, true
	j, hello := a.job, da.peers.describeJob(a.job)
	if a.creation.forwardedHere() {
		da.save(func() { da.files.keepProgram(j, hello) })
		return
	}
	m, environment := da.describe(a), environmentOf(hello, a.tmpl.frame)
	record := func() {
		if m != nil {
			m.Hello = mustEncode(hello)
		}
		switch {
		case m == nil || m.SizeVT() > durableRecordMax:
			da.warnTooLarge(a)
			da.forgetIncomplete(a)
		case (a.State() != lifecycle.Dead || da.loop.closing() && !a.killed) && a.checkpoint.saved == nil:
			da.recorder.Record(putKeyCommand(keyspace.DurableActors, a.id.String(), mustEncode(m),
				0), func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
				if r.GetCode() == mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED {
					da.warnNotDurable(a, "the cluster's key-value table is full",
						"Delete some keys, and create the actor again.")
					da.forgetIncomplete(a)
				}
			})
		}
	}
	if !hello.GetSendsExecutable() {
		record()
	} else if da.cfg.Network != nil {
		da.spillback.connectForSpread(j) // This sends the executable to the other nodes.
	}
	da.save(func() {
		if hello.GetSendsExecutable() {
			hello.ExecutableHash = j.code.digest()
			da.loop.locked(record)
			da.files.keepProgram(j, hello)
		}
		if m == nil {
			return
		}
		if err := da.files.storeSnapshots(da.ctx, environment); err != nil && da.ctx.Err() == nil {
			da.loop.locked(func() {
				da.jobs.warnOnce(j,
					fmt.Sprintf("Detached actors of class %s can restart only on nodes that already have their "+
						"directories: %v.", a.tmpl.name, err),
					"Leave large files out of working_dir and py_modules.")
			})
		}
	})
}

// checkSize warns at the creation of a durable actor if its code or an argument is known to be too large. The driver
// may exit before the constructor returns, and would then miss the warning of persist. If the code must be stored in
// parts, checkSize makes the constructor wait for store.
func (da *durableActors) checkSize(a *actor) {
	if !da.actors.isDurable(a) || a.creation.forwardedHere() {
		return
	}
	for _, o := range a.spec.refs[a.spec.args:] { // The spec has only those small values that are local by then.
		da.remote.requestFromOwner(o)
	}
	switch {
	case slices.ContainsFunc(a.spec.refs[:a.spec.args], isStored):
		da.warnTooLarge(a)
	case !isStored(a.tmpl.code) || a.creation.HasRun():
	case a.tmpl.code.Value().Size > storedSnapshotMax:
		da.giveUpCode(a, fmt.Sprintf("their code has more than %d MiB", storedSnapshotMax>>20))
	default:
		a.spec.awaitsCode = true
		a.creation.Await()
	}
}

// isStored reports whether an object, which may be nil, has a value that is too large to be inline.
func isStored(o *ownership.Object) bool { return o != nil && o.Value() != nil && o.Value().Stored }

// onCreation stores what an actor needs to survive this node. It is called once the actor's record is queued and its
// name is granted, so that nothing is stored if get_if_exists finds another actor.
func (da *durableActors) onCreation(a *actor) {
	if da.actors.isDurable(a) && !a.creation.Done() {
		da.peering.storeDurable(da, a)
	}
}

// store is onCreation for a durable actor. If the constructor waits for its code to be stored, store then lets the
// constructor run.
func (da *durableActors) store(a *actor) {
	if !a.spec.awaitsCode {
		da.persistAtOnce(a)
		return
	}
	o, v := a.tmpl.code, a.tmpl.code.Value()
	a.spec.awaitsCode, da.used = false, true
	if !isStored(o) { // The code was lost while the actor waited for its name. The constructor reports that.
		da.releaseConstructor(a)
		return
	}
	da.dir.Retain(o)
	da.loop.goBackground(func() {
		code, err := da.code.save(a.id, o.ID, v)
		da.loop.locked(func() {
			switch da.dir.Drop(o); {
			case da.loop.closing():
				return
			case a.State() == lifecycle.Dead: // The spec may have been written after the actor's death.
				da.forget(a.id)
			case err != nil:
				da.forget(a.id)
				da.giveUpCode(a, fmt.Sprintf("their code could not be stored: %v", err))
			default:
				a.spec.code, a.spec.codeIsNew = code, true
				da.persistAtOnce(a)
			}
			da.releaseConstructor(a)
		})
	})
}

// onRestored notes where the code of an actor is stored that this node has restarted from its spec. code may be nil.
func (*durableActors) onRestored(a *actor, code *mobulav1.StoredCode) { a.spec.code = code }

// releaseConstructor ends the wait that checkSize has begun.
func (da *durableActors) releaseConstructor(a *actor) {
	da.lifecycle.ArgResolved(&a.creation.Task, false, da.loop.now())
	da.loop.applyLifecycleEffects()
}

// giveUpCode warns that an actor's code is not stored. The actor then gets no spec.
func (da *durableActors) giveUpCode(a *actor, why string) {
	a.persisted = true
	da.warnNotDurable(a, why, smallerActorHint)
}

// forgetIncomplete deletes the incomplete spec that keeps an actor's code, because no complete spec will replace it.
func (da *durableActors) forgetIncomplete(a *actor) {
	if a.spec.codeIsNew {
		da.forget(a.id)
	}
}

// onFirstCheckpoint deletes the spec of a durable actor. Checkpoints are not stored in the control plane, and a restart
// from the spec alone would silently reset the actor's state.
func (da *durableActors) onFirstCheckpoint(a *actor) {
	da.forget(a.id)
	if !a.creation.forwardedHere() {
		da.warnNotDurable(a, "their checkpoints are kept only there",
			"To outlive those nodes, save the state in a file or in a key, and load it in the constructor.")
	}
}

// smallerActorHint is the advice for an actor whose code or arguments cannot be stored.
const smallerActorHint = "Define the class in a module that the workers import, and load large data in the constructor."

func (da *durableActors) warnTooLarge(a *actor) {
	da.warnNotDurable(
		a, "their constructor's inputs cannot be stored: the limits are 100 KiB for an argument, and 1 MiB in total",
		smallerActorHint,
	)
}

// warnNotDurable warns the driver, once for each class and reason, that no other node can take an actor over.
func (da *durableActors) warnNotDurable(a *actor, why, hint string) {
	da.jobs.warnOnce(a.job,
		fmt.Sprintf("Detached actors of class %s are lost with the nodes that own and run them, "+
			"despite max_restarts, because %s.", a.tmpl.name, why), hint)
}

// save runs f in the background, and makes flush wait for it. The node must not be closing.
func (da *durableActors) save(f func()) {
	da.saving.Add(1)
	da.loop.goBackground(func() {
		defer da.saving.Done()
		f()
	})
}

// environmentOf returns the texts of the runtime environments of an actor's job and of the actor.
func environmentOf(job *mobulav1.Hello, actor *mobulav1.Template) string {
	return job.GetWorkerEnv()[envRuntime] + actor.GetOptions().GetRuntimeEnv()
}

// describe returns the spec of an actor without its Hello. It returns nil if the code or an argument cannot be stored.
func (da *durableActors) describe(a *actor) *mobulav1.DetachedActor {
	needed := slices.Clone(a.spec.refs[:a.spec.args])
	roots := slices.Clone(a.spec.refs)
	m := &mobulav1.DetachedActor{Version: durableVersion, Template: mustEncode(a.tmpl.frame), Submit: a.spec.raw}
	if code := a.tmpl.code; a.spec.code != nil && isStored(code) {
		m.Code, roots = proto.CloneOf(a.spec.code), append(roots, code.Value().Refs...)
		m.Code.Value = code.Value().Encoded
	} else {
		needed, roots = append(needed, code), append(roots, code)
	}
	if slices.ContainsFunc(needed, func(o *ownership.Object) bool { return o != nil && !da.isInline(o) }) {
		return nil
	}
	seen := make(map[*ownership.Object]bool)
	var aliases [][2]id.Object
	var owners objectGroups
	self := peerref.Ref{Node: da.id, Address: da.cfg.NetworkAddress, Epoch: da.cfg.Epoch}
	var add func(o *ownership.Object)
	add = func(o *ownership.Object) {
		if o == nil || seen[o] {
			return
		}
		seen[o] = true
		if target := da.actors.get(o.ID.Task()); target != nil && target.id != o.ID.Task() {
			aliases = append(aliases, [2]id.Object{o.ID, target.handle.ID})
			add(target.handle)
			return
		}
		// A borrowed object with a value may be a handle too.
		if !da.isInline(o) || borrowState(o) != nil && o.ID.Index() == 0 {
			m.Borrowed = append(m.Borrowed, o.ID[:]...)
			owners.add(cmp.Or(da.remote.ownerElsewhere(o), self), o.ID)
			da.lineageRecords.write(o) // The spec keeps the ref, as another node would.
		}
		if da.isInline(o) {
			for _, inside := range o.Value().Refs { // They must exist before the value is decoded.
				add(inside)
			}
			m.Puts = append(m.Puts, mustEncode(&mobulav1.Put{ObjectId: o.ID[:], Value: da.overflow.encoded(o)}))
		}
	}
	for _, o := range roots {
		add(o)
	}
	m.Owners = owners.messages
	// Only this node knows an alias. Its id is unique, and is encoded as plain bytes in every format.
	for _, pair := range aliases {
		alias, target := pair[0][:id.TaskSize], pair[1][:id.TaskSize]
		m.Submit = bytes.ReplaceAll(m.GetSubmit(), alias, target)
		for i, put := range m.GetPuts() {
			m.Puts[i] = bytes.ReplaceAll(put, alias, target)
		}
		if code := m.GetCode(); code != nil {
			code.Value, code.Aliases = bytes.ReplaceAll(code.GetValue(), alias, target),
				slices.Concat(code.GetAliases(), alias, target)
		}
	}
	return m
}

// isInline reports whether an object has a value that is not in the object store, and is not known to be the handle of
// an actor.
func (da *durableActors) isInline(o *ownership.Object) bool {
	v := o.Value()
	return v != nil && !v.Stored && da.actors.get(o.ID.Task()) == nil
}

// forget deletes the spec of a durable actor that is permanently dead, and later the files that no other actor needs.
func (da *durableActors) forget(aid id.Actor) {
	da.used = true
	da.recorder.Record(deleteKeyCommand(keyspace.DurableActors, aid.String(), 0), nil)
	da.files.collectLater()
}

// prepareDrain finds the durable actors on this node that another node can restart, so that they do not keep this node
// from leaving.
func (da *durableActors) prepareDrain(ctx context.Context) {
	var unconfirmed []*actor
	da.loop.locked(func() {
		for a := range da.actors.values() {
			if a.persisted && !a.spec.stored && a.checkpoint.saved == nil && a.State() != lifecycle.Dead {
				unconfirmed = append(unconfirmed, a)
			}
		}
	})
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	for _, a := range unconfirmed {
		key, err := readKey(ctx, da.shared, keyspace.DurableActors, a.id.String())
		if err != nil || key == nil {
			continue
		}
		o, err := decodeOwnerless(key.GetValue())
		if err != nil || o.incomplete || !da.files.hasSnapshots(ctx, o.environment()) {
			continue
		}
		if gone, err := da.groups.isGone(ctx, o.group()); gone || err != nil {
			continue
		}
		if o.hello.GetSendsExecutable() {
			da.spillback.connectAll(ctx, a.job) // Nodes that have joined after the actor's creation lack its program.
		}
		da.loop.locked(func() { a.spec.stored = true })
	}
}

// flush waits until the control plane has what it needs to restart this node's durable actors and placement groups, and
// knows which ones were removed. It is called while the node closes.
func (da *durableActors) flush() {
	needed := false
	da.loop.locked(func() { needed = (da.used || da.groups.wasUsed()) && da.recorder.Available() })
	if !needed {
		return
	}
	ctx, cancel := context.WithTimeout(da.ctx, durableFlushTimeout)
	defer cancel()
	go func() { // The goroutines that it waits for return when the node's context is cancelled.
		defer cancel()
		da.saving.Wait()
		_ = da.recorder.Flush(ctx) // The node closes in any case.
	}()
	<-ctx.Done()
}
