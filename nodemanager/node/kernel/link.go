package kernel

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// JobHasEnded is the reason in the Goodbye of a link whose job has ended.
const JobHasEnded = "the job has ended"

// Link is one job's channel on the connection to a peer. Each node acts as a client of the other, and has a session for
// the other. The node knows only who the peer is. How to find, reach and outlive it is the cluster's concern.
type Link struct {
	lifecycle.Executor // the peer, as an executor of tasks and a host of actors

	Node    id.Node
	Address string // where the peer accepts connections
	epoch   uint64 // of the peer; 0 while this node still waits for the Welcome
	ID      []byte // chosen by the node that opened the link
	Job     *Job
	Session *Session // nil before the link is open, and after it has closed

	Draining    bool   // the peer is draining
	Quiet       bool   // the peer has confirmed that it sends no more work to this draining node
	PeerDead    bool   // the link was closed because the peer was declared dead
	SaidGoodbye bool   // the peer has closed the link on purpose
	JobEnded    bool   // it has done so because the job has ended there
	OmittedRefs []byte // the ids that the value in the peer's next frame does not list

	Transport  Part // of package peers
	Owners     Part // of package remoteobjects
	Forwarding Part // of package forward
}

// Identify records where the peer is, and the id of the link. The peer can then be an executor.
func (l *Link) Identify(address string, linkID []byte) {
	l.Address, l.ID = address, linkID
	l.InitRemote()
	l.Record = l
}

// LearnEpoch records which run of the peer is at the other end.
func (l *Link) LearnEpoch(epoch uint64) { l.epoch = epoch }

// Name identifies the peer in messages.
func (l *Link) Name() string { return fmt.Sprintf("node %v", l.Node) }

// Ref names the peer.
func (l *Link) Ref() peerref.Ref {
	return peerref.Ref{Node: l.Node, Address: l.Address, Epoch: l.epoch}
}

// OnOpened gives the link its session and its job.
func (l *Link) OnOpened(s *Session, j *Job) { l.Session, l.Job = s, j }

// NoteDraining notes that the peer is draining.
func (l *Link) NoteDraining() { l.Draining = true }

// AddOmittedRefs notes more ids that the value in the peer's next frame does not list.
func (l *Link) AddOmittedRefs(ids []byte) { l.OmittedRefs = append(l.OmittedRefs, ids...) }

// ForgetOmittedRefs is called after that frame.
func (l *Link) ForgetOmittedRefs() { l.OmittedRefs = nil }

// OnClosed separates the link from its session, and removes it from its job.
func (l *Link) OnClosed() {
	if l.SaidGoodbye, l.JobEnded = l.Session.Goodbye, l.Session.jobEnded; l.SaidGoodbye {
		l.SetShutDown()
	}
	l.Job.Unlink(l)
	l.Session = nil
}

// Lost returns the cause of failure for work and objects that depended on a closed link.
func (l *Link) Lost(err error) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: l.Name() + " has disconnected", Node: l.Node.String(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
	if err != nil {
		e.Message = fmt.Sprintf("%s was lost: %v", l.Name(), err)
	}
	if l.Draining {
		e.Message, e.Hint = e.GetMessage()+"; it was drained", errorreason.FinishDrain
	}
	return e
}

// PeerQuery returns the query that carries a request to a peer.
func PeerQuery(m *mobulav1.PeerRequest) *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_Peer{Peer: m}}
}
