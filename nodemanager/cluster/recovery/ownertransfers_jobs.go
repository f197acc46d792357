package recovery

import (
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// A borrowed handle belongs to the job that has brought it to this node. Other jobs may use it for longer.

// moveHandle makes a borrowed handle part of another job, so that it does not end with its first job.
func (ow *OwnerTransfers) moveHandle(o *ownership.Object, b *remoteobjects.Borrowed, to *kernel.Job) {
	if v := o.Value(); v != nil {
		ow.overflow.Reassign(v, b.Job(), to)
	}
	b.MoveTo(to)
	o.SharedAcrossJobs = true
	if a := ow.remoteActors.OfHandle(o); a != nil {
		a.Job, a.Template.Job = to, to
	}
}

// HandOver is called before a job ends on this node. The handles that other jobs use become part of those jobs.
func (ow *OwnerTransfers) HandOver(j *kernel.Job) {
	if ow.Loop.Closing() {
		return
	}
	for _, l := range j.Links {
		for _, oid := range ow.remote.ObjectsAt(l) {
			o := ow.remote.Get(oid).Object
			b, ok := o.Producer.(*remoteobjects.Borrowed)
			if !ok || !o.Live() || b.Job() != j || b.Found() == nil && ow.remoteActors.OfHandle(o) == nil {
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
func (ow *OwnerTransfers) otherJobOf(o *ownership.Object, j *kernel.Job) *kernel.Job {
	users := []*kernel.Job{kernel.JobOf(o)}
	holders, _ := o.Holders()
	for _, number := range holders {
		if s := ow.Loop.Session(number); s != nil {
			users = append(users, s.Job)
		}
	}
	if a := ow.remoteActors.OfHandle(o); a != nil {
		for _, alias := range a.Alias.Of {
			users = append(users, alias.Job)
		}
	}
	for _, user := range users {
		if user != j && !user.Ended() && !user.IsNodeJob() {
			return user
		}
	}
	return nil
}
