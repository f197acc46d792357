package nodetest

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// ActorWorld starts a node with a driver d, and an actor that the worker wk has constructed.
func ActorWorld(t *testing.T, change ...func(*mobulav1.Template)) (w *World, d, wk *Peer, made Call) {
	t.Helper()
	w = Open(t)
	d = w.Driver()
	made = d.Submit(d.Template(AnActor, change...))
	wk = w.Worker()
	wk.Done(wk.Executes(made), "made")
	if got := d.Result(made, 0); got != "made" {
		t.Fatal(got)
	}
	return w, d, wk, made
}

// Crossing starts a node with a detached actor of d's job, and a driver of another job that has found the actor.
func Crossing(t *testing.T) (w *World, d, wk, other *Peer, made Call) {
	t.Helper()
	w, d, wk, made = ActorWorld(t, Named("n", false),
		Options(func(o *mobulav1.Options) { o.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED }))
	other = w.Driver()
	if other.LookUp("n").GetActor() == nil {
		t.Fatal("the actor is not found")
	}
	return w, d, wk, other, made
}

// LookUp finds an actor by its name.
func (p *Peer) LookUp(name string) *mobulav1.Reply {
	p.T.Helper()
	p.Last.Query++
	p.Send(&mobulav1.Query{Id: p.Last.Query, Kind: &mobulav1.Query_GetActor{GetActor: &mobulav1.GetActor{Name: name}}})
	return Expect[*mobulav1.Reply](p)
}

// Saves makes a worker save a checkpoint of an actor.
func (p *Peer) Saves(actor Call, state string) {
	p.T.Helper()
	o := p.Put(Value(state))
	p.Send(&mobulav1.Checkpoint{ActorId: actor.ID[:], ObjectId: o[:]})
	p.Release(o)
	p.Silence()
}

// Resumes creates an actor on a worker and returns the checkpoint that the worker was given.
func (p *Peer) Resumes(actor Call) string {
	p.T.Helper()
	e := p.Executes(actor)
	p.Done(e, "made")
	if e.GetCheckpoint() == nil {
		return ""
	}
	return Text(e.GetCheckpoint().GetValue())
}

// Keeping runs two calls of an actor on the second node, which stores their results, and returns the calls. The second
// call takes the first result as its argument.
func Keeping(t *testing.T, d *Peer, there *World, actor, method []func(*mobulav1.Template)) (made Call, calls [2]Call) {
	t.Helper()
	made = d.Submit(d.Template(AnActor, append(actor, Options(FarActor))...))
	far := there.Worker()
	far.Done(far.Executes(made), "made")
	d.Result(made, 0)
	m := d.Template(AMethod, method...)
	calls[0] = d.Submit(m, On(made))
	e := far.Executes(calls[0])
	g := far.Room(1 << 20)
	far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{Stored(g, 0)}})
	d.Result(calls[0], 0)
	calls[1] = d.Submit(m, On(made), Refs(calls[0].Object(0)))
	far.Shown(g)
	far.Send(&mobulav1.Done{Handle: far.Executes(calls[1]).GetHandle(), RunNs: 1, Results: [][]byte{Stored(g, 4096)}})
	d.Result(calls[1], 0)
	return made, calls
}
