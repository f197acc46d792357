package kernel

import (
	"context"
	"errors"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// This file declares all that a node asks of its cluster. Package cluster implements it, and alone.go has the answers
// of a node without a cluster.
//
// Every method is called under the node's lock and must not block, unless its comment says that it runs without the
// lock. A method may call back into the node before it returns. A zero result always means that the cluster has
// nothing to add, and the node then does the work itself.

// Cluster is the rest of a node: its links to peers, and all that outlives the node.
type Cluster struct {
	Objects   ObjectPort
	Tasks     TaskPort
	Placement PlacementPort
	Actors    ActorPort
	Jobs      JobPort
	Events    EventPort

	Checkpoints CheckpointPort
}

// ObjectPort is about the objects that a peer owns or stores.
type ObjectPort interface {
	// AnyRemote reports whether any object has a Source. Callers use it to skip work.
	AnyRemote() bool
	// Source returns the peer that owns the object with an id, or that has its bytes.
	Source(oid id.Object) Source
	// Lender returns the link over which this node keeps a hold on an object in addition to its Source, or nil.
	Lender(o *ownership.Object) *Link
	// ClosedLink returns the closed link of a session whose holds stay until they are renewed, or nil.
	ClosedLink(s ownership.Session) *Link
	// Borrow returns the object that the peer of a session has named, and creates it if this node does not know it.
	// lent says that the object is an argument of a forwarded task, whose value the peer sends without a request.
	Borrow(s *Session, oid id.Object, lent bool) *ownership.Object
	// Request asks the owner of a pending object for its outcome, if that owner is a peer.
	Request(o *ownership.Object)
	// ClearLoss makes a borrowed object pending again, after it has failed as lost.
	ClearLoss(o *ownership.Object)
	// Pull fetches the bytes of an object that has a Source. If it returns true, it calls then when the pull is over.
	Pull(o *ownership.Object, then func()) (waits bool)
	// PullProgress describes the pull of an object's value for operators, and reports whether there is such a pull.
	PullProgress(oid id.Object) (PullProgress, bool)
	// SendResult sends an outcome to a peer. sequence is that of a forwarded task, or 0 for a borrowed object.
	SendResult(s *Session, o *ownership.Object, sequence uint64)
	// Replaced reports that the holders of an object have moved to a new object with the same id.
	Replaced(old, successor *ownership.Object)
	// Freed reports that nobody holds an object any more. The node frees its stored bytes unless they are cached.
	Freed(o *ownership.Object) (cached bool)
	// EvictCache frees the cached copies, and reports whether there were any.
	EvictCache() bool
	// Receiving reports whether a pull is filling memory that can be spilled or freed afterwards.
	Receiving() bool
	// Transfers describes the node's traffic for operators.
	Transfers() Transfers
}

// Source says where a remote object comes from. It is the zero value for a local object.
type Source struct {
	Link      *Link
	Object    *ownership.Object    // the object that is remote; a later object may have the same id
	Held      bool                 // this node has a hold at the peer
	PullError *mobulav1.ErrorValue // why the pull has failed; set only while its waiters are called
}

// Transfers describes the values that a node exchanges with its peers.
type Transfers struct {
	SentBytes, ReceivedBytes uint64 // since the node started
	AwaitingRoom             []*Job // the job of each pull, if any pull waits for room in the store
}

// PullProgress describes a pull that has not finished.
type PullProgress struct {
	ArrivedBytes, SizeBytes uint64
	Source                  id.Node       // the latest source; the zero value while the pull waits for its first one
	Elapsed                 time.Duration // since the pull got its first source; 0 until then
}

// Borrowed is the producer of an object that a peer owns.
type Borrowed interface {
	// Job returns the job whose budget the value counts against.
	Job() *Job
	// OwnerLost reports whether the object waits for a new owner.
	OwnerLost() bool
	// Stopped reports whether a client of this node has cancelled the object's task or killed its actor.
	Stopped() bool
	// Found returns what a lookup has said about the actor whose handle the object is, or nil.
	Found() *mobulav1.ActorFound
	// Detached reports whether a lookup has found that the object is the handle of a detached actor.
	Detached() bool
	// TakenOver reports whether the owner is gone, and this node serves its own copy of the value.
	TakenOver() bool
}

// TaskPort is about the tasks that come from a peer, go to a peer, or may have to run again after a peer is lost.
type TaskPort interface {
	// Entered reports a new task that a peer has sent.
	Entered(t *Task)
	// AdoptResult may make an existing object a result of a new task, and reports whether it did.
	AdoptResult(t *Task, index uint32, o *ownership.Object) bool
	// Forward may send a task to a peer instead of this node's queue, and reports whether it has taken the task.
	Forward(t *Task) bool
	// ForwardReady is Forward for a scheduled task whose last argument has just been resolved.
	ForwardReady(t *Task) bool
	// Forwarded returns the tasks that are assigned to the peer of a link.
	Forwarded(l *Link) []*lifecycle.Task
	// CancelBorrowed passes the cancellation of a pending borrowed object to its owner.
	CancelBorrowed(o *ownership.Object, m *mobulav1.Cancel)
	// ReturnResult may give a result of a failed task back to the task's owner, and reports whether it did.
	ReturnResult(t *Task, o *ownership.Object, failure []byte) bool
	// Finished reports a task whose results are resolved, while it still has its spec and its arguments. failure is
	// its encoded error, or nil. ran is how long it has run, or 0 if it did not run to completion.
	Finished(t *Task, failure []byte, ran int64)
	// AttemptWon reports that a worker has returned the results of one of two attempts, before they are resolved.
	AttemptWon(t *Task)
	// AttemptFailed reports that a task which may have other attempts has failed, before its results are resolved.
	AttemptFailed(t *Task, e lifecycle.Effect)
	// Commit resolves the results of a task for which MustCommit holds, once its owner has accepted them, and then
	// calls finish. If the owner refuses, it fails the task, or calls finish if the task has failed already.
	Commit(t *Task, values []*ownership.Value, finish func())
	// CountedInRecord reports whether the control plane must count a retry of a task before that retry starts.
	CountedInRecord(t *Task) bool
	// AdoptItem may turn a borrowed object into the item of a stream that has its id, and reports whether it did.
	AdoptItem(o *ownership.Object) bool
	// AdmitItem decodes the value of a new item that a peer has sent.
	AdmitItem(s *Session, x *Item, encoded []byte) (*ownership.Value, error)
	// ReplaceItem resolves a lost item, which a reconstruction has yielded again.
	ReplaceItem(s *Session, x *Item, encoded []byte) error
}

// PlacementPort is about the nodes on which templates and placement groups run.
type PlacementPort interface {
	// AwaitsSpread reports whether a job must be connected to other nodes before its tasks are spread over them.
	AwaitsSpread(j *Job) bool
	// TemplateFreed reports that a template is no longer used.
	TemplateFreed(t *Template)
	// Candidates describes the peers that could run the tasks of a template, for operators.
	Candidates(t *Template) Candidates
	// GroupQuery may answer a client's query about placement groups. If it returns true, it sends r.
	GroupQuery(s *Session, q *mobulav1.Query, r *mobulav1.Reply) (answered bool)
	// FindGroup returns a group that this node does not know yet, or says that the template must wait for a search.
	FindGroup(t *Template, group [16]byte) (p *Group, searching bool)
	// RouteInGroup chooses the nodes of a template in a group that has a GroupPlan or is managed elsewhere.
	RouteInGroup(t *Template, spec *scheduler.Spec, p *Group, bundle int) *mobulav1.ErrorValue
	// CreatorEnded reports that the creator of a group with a GroupPlan has exited, or has left it as an orphan.
	CreatorEnded(p *Group, orphaned bool)
	// GroupInUse reports whether another node may have work in a group. It runs without the lock.
	GroupInUse(p *Group) bool
	// GroupRemoved reports that this node removes a group.
	GroupRemoved(p *Group)
	// GroupsNeedDriver reports whether any node has groups that are removed when the driver of a job exits.
	GroupsNeedDriver(j *Job) bool
}

// Candidates is what a node has learned about the peers that could run the tasks of a template.
type Candidates struct {
	Nodes     []id.Node // the peers that the control plane has named last
	NoneCan   bool      // the control plane knows no node that could ever run the tasks
	WorkAhead string    // the work that goes first on a peer, in words
}

// GroupPlan is the search for the nodes of a placement group that this node manages in a cluster.
type GroupPlan interface {
	// Pending says why the group is pending, and whether no set of the live nodes could hold it.
	Pending() (reason string, infeasible bool)
	// SettledNode returns the node of a bundle, if the search no longer changes it.
	SettledNode(bundle int) (node id.Node, settled bool)
}

// ActorPort is about the actors that involve another node, or that outlive this one.
type ActorPort interface {
	// Arriving reports that a peer has sent the constructor of an incarnation, before its task is entered.
	Arriving(aid id.Actor, incarnation uint32)
	// Added reports a new actor, before its constructor is scheduled.
	Added(a *Actor)
	// Scheduled reports that a new actor of this node has its name, and that its constructor is scheduled.
	Scheduled(a *Actor)
	// Aliased reports that a new actor stands for target, which has its name. It returns the Callee of target.
	Aliased(a, target *Actor) *Actor
	// Callee returns the record at which a job's calls of an actor must be queued. handle may be nil.
	Callee(j *Job, aid id.Actor, handle *ownership.Object, class string) *Actor
	// CallQueued reports that a call waits at the record of a remote actor.
	CallQueued(a *Actor)
	// Callees yields the records at which calls of remote actors wait, in no particular order.
	Callees(yield func(*Actor) bool)
	// CalleesOf returns those of them that have a handle.
	CalleesOf(handle *ownership.Object) []*Actor
	// KillRemote sends a client's kill to the node that runs an actor.
	KillRemote(a *Actor, m *mobulav1.KillActor)
	// KillUpstream passes a kill on towards the actor's owner. If it returns true, the kill is not for this node.
	KillUpstream(s *Session, m *mobulav1.KillActor, aid id.Actor, handle *ownership.Object) bool
	// CheckpointSaved reports that a session has brought a new checkpoint of an actor.
	CheckpointSaved(s *Session, a *Actor, o *ownership.Object, version *mobulav1.CheckpointVersion)
	// Replace gives the actor with an id the code of the creation a. If it returns true, it later calls then with an
	// error, or with nil once that code runs.
	Replace(a *Actor, target id.Actor, then func(*mobulav1.ErrorValue)) (begun bool)
	// CreationFailed reports that the constructor of an actor has failed with e, before the actor dies of that.
	CreationFailed(a *Actor, e *mobulav1.ErrorValue)
	// Died reports the final death of an actor. The node records that death unless the cluster has taken care of it.
	Died(a *Actor, death *mobulav1.ErrorValue) (recorded bool)
	// FindAtOwner asks the nodes in an actor's record for its handle, and gives a session a hold on it. asked is false
	// if there was no peer to ask. It runs without the lock.
	FindAtOwner(
		ctx context.Context, s *Session, a *mobulav1.ActorRecord, q *mobulav1.GetActor, r *mobulav1.Reply,
	) (asked bool, err error)
	// PrepareCalls finds the node of an actor that a client of a job has just looked up. It runs without the lock.
	PrepareCalls(j *Job, aid id.Actor)
	// RecordHandle writes the record from which a holder restarts an actor of this node, and reports whether that is
	// committed.
	RecordHandle(a *Actor) (committed bool)
	// ReplaceOrphan asks other nodes to kill an actor if it is an orphan of a job. It runs without the lock.
	ReplaceOrphan(j *Job, holder id.Actor) (replaced bool)
}

// CheckpointPort is about what a committed checkpoint needs beyond its record.
type CheckpointPort interface {
	// CheckCallers asks another node which calls of its processes it may still retry. It returns nil if that node
	// does not answer. It runs without the lock.
	CheckCallers(ctx context.Context, node id.Node, m *mobulav1.CheckCallers) []*mobulav1.CallerStatus
	// DescribeRefs adds to a state what another node needs to get the objects whose refs are in it.
	DescribeRefs(state *mobulav1.CheckpointState, refs []*ownership.Object)
	// ProvideRefs gives a session a hold on each of those objects.
	ProvideRefs(s *Session, state *mobulav1.CheckpointState)
	// AwaitSpec returns nil once another node could run the constructor of a detached actor. It runs without the lock.
	AwaitSpec(ctx context.Context, a *Actor) error
	// Copy writes the bytes of a large state, which an object has, to the disks of this node and of a majority of the
	// servers. It adds their digest and their places to the state. It runs without the lock.
	Copy(ctx context.Context, aid id.Actor, oid id.Object, state *mobulav1.CheckpointState) error
	// Load puts those bytes into the object store under a new id. It runs without the lock.
	Load(ctx context.Context, aid id.Actor, oid id.Object, state *mobulav1.CheckpointState) error
	// NeedsCopy reports whether a state must be committed again, so that it is not lost with this node.
	NeedsCopy(state *mobulav1.CheckpointState) bool
	// LastCopies returns how many files of actors would have too few copies without this draining node.
	LastCopies() int
}

// ErrNoCopy is wrapped by an error of CheckpointPort.Load if no live node has the state.
var ErrNoCopy = errors.New("no live node has a copy")

// JobPort is about the jobs that are on several nodes, and the drivers that move between nodes.
type JobPort interface {
	// FetchCode copies what the workers of a remote job need from the driver's node. environment is their runtime
	// environment. program and directory are paths on that node, or empty. It runs without the lock.
	FetchCode(j *Job, environment, program, directory string) error
	// BorrowFromPrevious gives holder a hold on an object of the previous session of a driver, if that session's node
	// lends the object. It runs without the lock.
	BorrowFromPrevious(ctx context.Context, s *Session, oid id.Object, holder *Session) Loan
	// AwaitEarlierCalls returns when a driver's calls of an actor cannot overtake those of its previous session. It
	// runs without the lock.
	AwaitEarlierCalls(ctx context.Context, s *Session, handle id.Object)
	// DriverGone reports that the driver of a job has exited on this node, and that the job is still open.
	DriverGone(j *Job)
	// Ending reports that a job is about to end on this node. It still has its actors.
	Ending(j *Job)
	// Ended reports that the actors of a job have stopped. Its links must be closed.
	Ended(j *Job)
}

// Loan is the answer of the node of a driver's previous session.
type Loan struct {
	Lent    bool
	IsActor bool                 // the object is the handle of an actor
	Failure *mobulav1.ErrorValue // set if the hold was lost on its way
}

// EventPort gets the frames and the effects that concern the cluster, and follows the node's life.
type EventPort interface {
	// BeforeSubmit returns what must be done without the lock before a peer's submission is handled, or nil. After that
	// step, it returns nil for the same submission.
	BeforeSubmit(m *mobulav1.Submit) (step func())
	// PeerFrame handles a frame of a peer. It passes the frames that clients send too back to the node.
	PeerFrame(s *Session, f *Inbound) error
	// LinkClosing keeps or drops the holds of a peer whose session has closed.
	LinkClosing(s *Session)
	// LinkClosed follows LinkClosing, once the objects that only the peer held are freed.
	LinkClosed(l *Link, err error)
	// ObjectEffect applies an effect of the directory that follows from a hold at a peer or of a peer.
	ObjectEffect(e ownership.Effect)
	// StoreEffect applies an effect of the store if it concerns pulled values, and reports whether it did.
	StoreEffect(e objectstore.Effect) (handled bool)
	// SchedulerEffect gets an effect about tasks that wait or cannot run here, and reports whether it has dealt with
	// them.
	SchedulerEffect(e scheduler.Effect) (handled bool)
	// ExecutorEffect gets an effect of the lifecycle machine whose executor is a peer, before the node does.
	ExecutorEffect(l *Link, e lifecycle.Effect) (handled bool)
	// LifecycleEffect gets an effect about a retry, a route or the state of an actor, after the node has applied it.
	LifecycleEffect(e lifecycle.Effect)
	// ControlEffect applies an effect of the control plane that the node cannot apply by itself.
	ControlEffect(e *mobulav1.Effect)
	// EffectsApplied reports that no effect is left, so the results of the current event have been sent.
	EffectsApplied()
	// Start starts the cluster's goroutines, before the node registers.
	Start()
	// PrepareDrain is called before each check of a draining node. It runs without the lock.
	PrepareDrain()
	// Flush waits briefly for the records that must outlive a closing node. It runs without the lock.
	Flush()
	// Close closes the connections to peers, after the node's goroutines have stopped. It runs without the lock.
	Close() error
}
