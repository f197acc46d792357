package service

import "github.com/mobula-dev/mobula/nodemanager/ownership"

// A borrowed handle belongs to the job that has brought it to this node. Other jobs may use it for longer.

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

// otherJobOf returns a running job other than j that uses a handle, directly or through an alias. It returns nil if
// there is none.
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
