package recovery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// These errors say why an actor gets no spec.
var (
	errInputMissing  = errors.New("the code or an argument is not ready")
	errInputTooLarge = fmt.Errorf("the code or an argument has more than %d MiB", storedSnapshotMax>>20)
	errSpecTooLarge  = fmt.Errorf("the options and the small arguments have more than %d MiB", specBytesMax>>20)
)

// specEncoder writes the specs of restorable actors, which restorable_spec.go reads. It has no state.
type specEncoder struct {
	*kernel.Shared
	overflow *objects.Overflow
	actors   *execution.ActorTable
	remote   *remoteobjects.Table
	lineage  *remoteobjects.Lineage
}

// environmentOf returns the texts of the runtime environments of an actor's job and of the actor.
func environmentOf(job *mobulav1.Hello, actor *mobulav1.Template) string {
	return job.GetWorkerEnv()[runtimeenv.EnvVariable] + actor.GetOptions().GetRuntimeEnv()
}

// inputsOf returns the objects whose values an actor's constructor needs: its arguments, and its code if it has any.
func inputsOf(a *kernel.Actor) []*ownership.Object {
	inputs := slices.Clone(a.Spec.Refs[:a.Spec.Args])
	if a.Template.Code != nil {
		inputs = append(inputs, a.Template.Code)
	}
	return inputs
}

// isStored reports whether an object has a value that is too large to be inline.
func isStored(o *ownership.Object) bool { return o.Value() != nil && o.Value().Stored }

func isTooLarge(o *ownership.Object) bool { return isStored(o) && o.Value().Size > storedSnapshotMax }

// isInline reports whether an object has a value that is not in the object store, and is not known to be the handle of
// an actor.
func (se *specEncoder) isInline(o *ownership.Object) bool {
	v := o.Value()
	return v != nil && !v.Stored && se.actors.Get(o.ID.Task()) == nil
}

// hasInputs reports whether all inputs of an actor have their values.
func (se *specEncoder) hasInputs(a *kernel.Actor) bool {
	return !slices.ContainsFunc(inputsOf(a), func(o *ownership.Object) bool { return !se.isInline(o) && !isStored(o) })
}

// describe returns the spec of an actor without its Hello, and the inputs that must be stored before it.
func (se *specEncoder) describe(a *kernel.Actor) (*mobulav1.DetachedActor, []largeInput, error) {
	if slices.ContainsFunc(inputsOf(a), isTooLarge) {
		return nil, nil, errInputTooLarge
	} else if !se.hasInputs(a) {
		return nil, nil, errInputMissing
	}
	m := &mobulav1.DetachedActor{
		Version:  specVersion,
		Template: kernel.MustEncode(a.Template.Frame),
		Submit:   a.Spec.Raw,
	}
	var large []largeInput
	roots := slices.Clone(a.Spec.Refs[a.Spec.Args:])
	for i, o := range inputsOf(a) {
		if !isStored(o) {
			roots = append(roots, o)
			continue
		}
		if i < int(a.Spec.Args) && slices.Contains(a.Spec.Refs[:i], o) {
			continue
		}
		oid, v := o.ID, o.Value()
		stored := &mobulav1.StoredCode{Size: v.Size, Value: v.Encoded}
		if i < int(a.Spec.Args) {
			stored.ObjectId, m.Arguments = oid[:], append(m.Arguments, stored)
		} else {
			m.Code = stored
		}
		large, roots = append(large, largeInput{object: o, id: oid, value: v, stored: stored}), append(roots, v.Refs...)
	}
	// Only this node knows an alias. Its id is unique, and is encoded as plain bytes in every format.
	for _, pair := range se.addObjects(m, roots) {
		alias, target := pair[0][:id.TaskSize], pair[1][:id.TaskSize]
		m.Submit = bytes.ReplaceAll(m.GetSubmit(), alias, target)
		for i, put := range m.GetPuts() {
			m.Puts[i] = bytes.ReplaceAll(put, alias, target)
		}
		for _, input := range large {
			s := input.stored
			s.Value = bytes.ReplaceAll(s.GetValue(), alias, target)
			s.Aliases = slices.Concat(s.GetAliases(), alias, target)
		}
	}
	return m, large, nil
}

// addObjects adds objects, and those whose refs are inside their small values, to a spec. It returns the aliases of
// actors among them, each with the handle that it stands for.
func (se *specEncoder) addObjects(m *mobulav1.DetachedActor, roots []*ownership.Object) (aliases [][2]id.Object) {
	seen := make(map[*ownership.Object]bool)
	var owners remoteobjects.ObjectGroups
	self := peerref.Ref{Node: se.ID, Address: se.Config.NetworkAddress, Epoch: se.Config.Epoch}
	var add func(o *ownership.Object)
	add = func(o *ownership.Object) {
		if seen[o] {
			return
		}
		seen[o] = true
		if target := se.actors.Get(o.ID.Task()); target != nil && target.ID != o.ID.Task() {
			aliases = append(aliases, [2]id.Object{o.ID, target.Handle.ID})
			add(target.Handle)
			return
		}
		// A borrowed object with a value may be a handle too.
		if !se.isInline(o) || remoteobjects.BorrowState(o) != nil && o.ID.Index() == 0 {
			m.Borrowed = append(m.Borrowed, o.ID[:]...)
			owners.Add(cmp.Or(se.remote.OwnerElsewhere(o), self), o.ID)
			se.lineage.Write(o) // The spec keeps the ref, as another node would.
		}
		if se.isInline(o) {
			for _, inside := range o.Value().Refs { // They must exist before the value is decoded.
				add(inside)
			}
			m.Puts = append(m.Puts, kernel.MustEncode(&mobulav1.Put{ObjectId: o.ID[:], Value: se.overflow.Encoded(o)}))
		}
	}
	for _, o := range roots {
		add(o)
	}
	m.Owners = owners.Messages
	return aliases
}
