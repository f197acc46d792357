package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/interpreter"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// ownerlessActor is the decoded spec of a restorable actor (a mobulav1.DetachedActor).
type ownerlessActor struct {
	hello      mobulav1.Hello
	template   mobulav1.Template
	submit     []byte
	puts       []*mobulav1.Put
	borrowed   []id.Object
	owners     map[id.Object]peerref.Ref // of the borrowed objects; empty before format 3
	code       *mobulav1.StoredCode      // nil unless the code is stored in parts
	arguments  []*mobulav1.StoredCode    // those that are stored in parts; empty before format 4
	incomplete bool                      // the spec has only the code; only formats 2 and 3 have such specs
	executable *os.File                  // nil unless the job is a Go program
}

// environment returns the texts of the actor's runtime environments.
func (o *ownerlessActor) environment() string { return environmentOf(&o.hello, &o.template) }

// largeInputs returns the code and the arguments that are stored in parts.
func (o *ownerlessActor) largeInputs() []*mobulav1.StoredCode {
	if o.code == nil {
		return o.arguments
	}
	return append([]*mobulav1.StoredCode{o.code}, o.arguments...)
}

// group returns the id of the actor's placement group, or nil.
func (o *ownerlessActor) group() []byte {
	return o.template.GetOptions().GetSchedulingStrategy().GetPlacementGroup().GetPlacementGroupId()
}

// decodeOwnerless decodes the spec of a restorable actor.
func decodeOwnerless(encoded []byte) (*ownerlessActor, error) {
	o := new(ownerlessActor)
	if err := o.decode(encoded); err != nil {
		return nil, err
	}
	return o, nil
}

func (o *ownerlessActor) decode(encoded []byte) error {
	m := new(mobulav1.DetachedActor)
	err := m.UnmarshalVT(encoded)
	if m.GetVersion() > specVersion {
		return fmt.Errorf("its spec has format %d, and this node reads formats up to %d",
			m.GetVersion(), specVersion)
	}
	o.code, o.incomplete = m.GetCode(), m.GetCode() != nil && len(m.GetTemplate()) == 0
	o.arguments = m.GetArguments()
	for _, input := range o.largeInputs() {
		if len(input.GetAliases())%(2*id.TaskSize) != 0 {
			return errors.New("the aliases of its code or of an argument are malformed")
		}
	}
	for _, argument := range o.arguments {
		_, malformed := id.ObjectFromBytes(argument.GetObjectId())
		err = errors.Join(err, malformed)
	}
	err = errors.Join(err, o.hello.UnmarshalVT(m.GetHello()), o.template.UnmarshalVT(m.GetTemplate()))
	for _, put := range m.GetPuts() {
		p := new(mobulav1.Put)
		err = errors.Join(err, p.UnmarshalVT(put))
		_, malformed := id.ObjectFromBytes(p.GetObjectId())
		o.puts, err = append(o.puts, p), errors.Join(err, malformed)
	}
	borrowed, malformed := id.Objects(m.GetBorrowed())
	if err := errors.Join(err, malformed); err != nil {
		return err
	}
	o.submit, o.borrowed, o.owners = m.GetSubmit(), slices.Collect(borrowed), remoteobjects.PeersByObject(m.GetOwners())
	return nil
}

// separate removes the handles of actors from the puts, and the remaining puts from the borrowed objects.
func (o *ownerlessActor) separate(handles map[id.Object]*mobulav1.ActorRecord) {
	o.puts = slices.DeleteFunc(o.puts, func(p *mobulav1.Put) bool { return handles[id.Object(p.GetObjectId())] != nil })
	for _, p := range o.puts {
		o.borrowed = slices.DeleteFunc(o.borrowed, func(oid id.Object) bool {
			return oid == id.Object(p.GetObjectId())
		})
	}
}

// renameArguments gives arguments of the constructor new ids. A ref inside an argument keeps its id.
func (o *ownerlessActor) renameArguments(renamed map[id.Object]id.Object) {
	m := new(mobulav1.Submit)
	if len(renamed) == 0 || m.UnmarshalVT(o.submit) != nil { // The restart reports a malformed spec.
		return
	}
	for _, argument := range m.GetRefArgs() {
		old, _ := id.ObjectFromBytes(argument.GetObjectId()) // No argument has a malformed id.
		if oid, ok := renamed[old]; ok {
			argument.ObjectId = oid[:]
		}
	}
	o.submit = kernel.MustEncode(m)
}

// grant adds the result of InheritActor to the spec. trial says that the spec is replacing the actor's own.
func (o *ownerlessActor) grant(r *mobulav1.CommandResult, trial bool) {
	m := grantedRestart(r)
	if trial {
		m.TrialIncarnation = r.GetIncarnation()
	}
	o.submit = kernel.AppendToSpec(o.submit, m)
}

// grantedRestart returns what the result of InheritActor adds to the actor's spec: how many of its restarts do not
// count against its limit, and whether it starts without a checkpoint.
func grantedRestart(r *mobulav1.CommandResult) *mobulav1.Submit {
	m := &mobulav1.Submit{Spared: r.GetSpared()}
	if !r.GetHasCheckpoint() {
		m.StartsWithoutCheckpoint = r.GetIncarnation()
	}
	return m
}

// checkInterpreter returns an error if this node has no interpreter for a restorable actor. The caller must not hold
// the lock.
func (o *ownerlessActor) checkInterpreter(ctx context.Context, start interpreter.Starter) error {
	args, vars := o.hello.GetWorkerArgs(), o.hello.GetWorkerEnv()
	if len(args) == 0 {
		return nil
	}
	_, err := os.Stat(args[0])
	switch language := o.hello.GetLanguage(); {
	case err == nil:
	case language == mobulav1.Language_LANGUAGE_TYPESCRIPT:
		_, err = exec.LookPath(workers.FindProgram(vars, true, workers.NodeVariable, "node"))
	case language == mobulav1.Language_LANGUAGE_PYTHON:
		ofJob, _ := runtimeenv.Parse(vars[runtimeenv.EnvVariable]) // The restart reports a malformed environment.
		own, _ := runtimeenv.Parse(o.template.GetOptions().GetRuntimeEnv())
		choice := interpreter.Choice{
			Driver:     args[0],
			Version:    o.hello.GetLanguageVersion(),
			AnyVersion: ofJob.HasInterpreter() || own.HasInterpreter(),
		}
		_, err = choice.Choose(ctx, start, func() []string {
			return append(os.Environ(), "PYTHONPATH="+vars["PYTHONPATH"])
		})
	}
	return err
}
