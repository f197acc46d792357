package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
)

// A borrowed handle is held over one link of one job. The actor may outlive that link, the peer and the job. This node then searches for
// the actor by its id, and holds the handle over a new link.

// search separates a borrowed object from a link, and looks for an actor with that handle on behalf of job j. If there is no such actor, the object is lost.
func (ow *ownerTransfers) search(o *ownership.Object, j *job, lost *link, cause *mobulav1.ErrorValue) {
	ow.peering.searchHandle(ow, o, j, lost, cause)
}

func (ow *ownerTransfers) startSearch(o *ownership.Object, j *job, lost *link, cause *mobulav1.ErrorValue) {
	b, ok := o.Producer.(*borrowedObject)
	if !ok {
		return
	}
	b.state.Apply(ownertransfer.DetachedOwnerLost)
	ow.suspend(o, b)
	if b.job != j && (b.job == lost.job || b.job.Ended()) {
		ow.moveHandle(o, b, j)
	}
	x := ow.activate(lost, cause, o)
	ow.resolver.reresolve(o, j, lost.node, func() { ow.failUnowned(x) })
}

// searchForAnyJob is search on behalf of a running job that uses a handle. It does nothing if there is none.
func (ow *ownerTransfers) searchForAnyJob(o *ownership.Object, lost *link, cause *mobulav1.ErrorValue) {
	if j := ow.otherJobOf(o, nil); j != nil {
		ow.search(o, j, lost, cause)
	}
}

// moveHandle makes a borrowed handle part of another job, so that it does not end with its first job.
func (ow *ownerTransfers) moveHandle(o *ownership.Object, b *borrowedObject, to *job) {
	if v := o.Value(); v != nil {
		ow.overflow.reassign(v, b.job, to)
	}
	b.moveTo(to)
	o.SharedAcrossJobs = true
	if a := ow.remoteActors.ofHandle(o); a != nil {
		a.job, a.tmpl.job = to, to
	}
}

// handOver is called before a job ends on this node. The handles that other jobs use become part of those jobs.
func (ow *ownerTransfers) handOver(j *job) {
	if ow.loop.closing() {
		return
	}
	for _, l := range j.links {
		for _, oid := range ow.remote.objectsAt(l) {
			o := ow.remote.get(oid).object
			b, ok := o.Producer.(*borrowedObject)
			if !ok || !o.Live() || b.job != j || b.found == nil && ow.remoteActors.ofHandle(o) == nil {
				continue
			}
			if next := ow.otherJobOf(o, j); next != nil {
				ow.moveHandle(o, b, next)
			}
		}
	}
}

// otherJobOf returns a running job other than j that uses a handle, directly or through an alias. It returns nil if there is none.
func (ow *ownerTransfers) otherJobOf(o *ownership.Object, j *job) *job {
	users := []*job{jobOf(o)}
	holders, _ := o.Holders()
	for _, number := range holders {
		if s := ow.loop.session(number); s != nil {
			users = append(users, s.job)
		}
	}
	if a := ow.remoteActors.ofHandle(o); a != nil {
		for _, alias := range a.alias.of {
			users = append(users, alias.job)
		}
	}
	for _, user := range users {
		if user != j && !user.Ended() && !user.isNodeJob() {
			return user
		}
	}
	return nil
}

// restoreHandle provides an object that the constructor of a durable actor refers to and whose value was not stored. lost stands for the
// node with which that actor has died.
func (ow *ownerTransfers) restoreHandle(x *ownerTransfer, oid id.Object, lost *link) {
	o := ow.dir.Lookup(oid)
	if o == nil {
		o = &newBorrowedObject(lost.job, false).object
		if err := ow.dir.Create(o, oid); err != nil {
			panic("invariant: " + err.Error())
		}
		defer ow.dir.Drop(o) // Create has added a hold for a producer, and this node has none.
	}
	ow.dir.Hold(o, x.submitter.id)
	o.SharedAcrossJobs = true
	if borrowState(o) != nil && ow.remote.get(oid) == nil && !ownerLost(o) && (o.Value() == nil || !o.Value().Stored) {
		ow.search(o, lost.job, lost, x.cause)
	}
}
