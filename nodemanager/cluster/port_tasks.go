package cluster

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// taskPort implements kernel.TaskPort. It only passes each call to the components that it concerns.
type taskPort struct{ *Components }

func (c taskPort) Entered(t *kernel.Task) { forward.CountReceived(t) }

func (c taskPort) AdoptResult(t *kernel.Task, index uint32, o *ownership.Object) bool {
	return c.Remote.Table.AdoptResult(t, index, o)
}

func (c taskPort) Forward(t *kernel.Task) bool {
	return c.Forwarding.Speculator.OnScheduled(t) || c.Forwarding.Spillback.ForwardByStrategy(t)
}

func (c taskPort) ForwardReady(t *kernel.Task) bool {
	return c.Forwarding.Spillback.ForwardByPreference(t)
}

func (c taskPort) Forwarded(l *kernel.Link) []*lifecycle.Task { return forward.TasksAt(l) }

func (c taskPort) CancelBorrowed(o *ownership.Object, m *mobulav1.Cancel) {
	c.Remote.Table.Cancel(o, m)
}

func (c taskPort) ReturnResult(t *kernel.Task, o *ownership.Object, failure []byte) bool {
	return c.Remote.Table.ReturnResult(t, o, failure)
}

func (c taskPort) Finished(t *kernel.Task, failure []byte, ran int64) {
	if t.ForwardedHere() {
		forward.CountFinished(t)
	}
	switch {
	case t.Resultless():
		return
	case failure != nil:
		c.Forwarding.Reconstruction.TaskFailed(t, failure)
	default:
		c.Forwarding.Arbiter.OnFinished(t, ran)
	}
	c.Forwarding.Reconstruction.TaskFinished(t)
	c.Remote.Lineage.TaskFinished(t)
}

func (c taskPort) AttemptWon(t *kernel.Task) { c.Forwarding.Arbiter.Keep(t) }

func (c taskPort) AttemptFailed(t *kernel.Task, e lifecycle.Effect) {
	c.Forwarding.Committer.Discard(t)
	c.Forwarding.Arbiter.OnFailed(t, e)
}

func (c taskPort) Commit(t *kernel.Task, values []*ownership.Value, finish func()) {
	c.Forwarding.Committer.Commit(t, values, finish)
}

func (c taskPort) CountedInRecord(t *kernel.Task) bool { return remoteobjects.CountedInRecord(t) }

func (c taskPort) AdoptItem(o *ownership.Object) bool { return c.Remote.Table.AdoptItem(o) }

func (c taskPort) AdmitItem(s *kernel.Session, x *kernel.Item, encoded []byte) (*ownership.Value, error) {
	return c.Forwarding.Reconstruction.AdmitItem(s, x, encoded)
}

func (c taskPort) ReplaceItem(s *kernel.Session, x *kernel.Item, encoded []byte) error {
	return c.Forwarding.Reconstruction.ReplaceItem(s, x, encoded)
}
