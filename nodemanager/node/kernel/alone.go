package kernel

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// alone returns the Cluster of a node that has no peers and keeps nothing after it stops. All its answers are zero.
func alone() Cluster {
	return Cluster{
		Objects:     noObjects{},
		Tasks:       noTasks{},
		Placement:   noPlacement{},
		Actors:      noActors{},
		Jobs:        noJobs{},
		Events:      noEvents{},
		Checkpoints: noCheckpoints{},
	}
}

type noObjects struct{}

func (noObjects) AnyRemote() bool                                    { return false }
func (noObjects) Source(id.Object) Source                            { return Source{} }
func (noObjects) Lender(*ownership.Object) *Link                     { return nil }
func (noObjects) ClosedLink(ownership.Session) *Link                 { return nil }
func (noObjects) Borrow(*Session, id.Object, bool) *ownership.Object { return nil }
func (noObjects) Request(*ownership.Object)                          {}
func (noObjects) ClearLoss(*ownership.Object)                        {}
func (noObjects) Pull(*ownership.Object, func()) bool                { return false }
func (noObjects) PullProgress(id.Object) (PullProgress, bool)        { return PullProgress{}, false }
func (noObjects) SendResult(*Session, *ownership.Object, uint64)     {}
func (noObjects) Replaced(_, _ *ownership.Object)                    {}
func (noObjects) Freed(*ownership.Object) bool                       { return false }
func (noObjects) EvictCache() bool                                   { return false }
func (noObjects) Receiving() bool                                    { return false }
func (noObjects) Transfers() Transfers                               { return Transfers{} }

type noTasks struct{}

func (noTasks) Entered(*Task)                                               {}
func (noTasks) AdoptResult(*Task, uint32, *ownership.Object) bool           { return false }
func (noTasks) Forward(*Task) bool                                          { return false }
func (noTasks) ForwardReady(*Task) bool                                     { return false }
func (noTasks) Forwarded(*Link) []*lifecycle.Task                           { return nil }
func (noTasks) CancelBorrowed(*ownership.Object, *mobulav1.Cancel)          {}
func (noTasks) ReturnResult(*Task, *ownership.Object, []byte) bool          { return false }
func (noTasks) AttemptWon(*Task)                                            {}
func (noTasks) AttemptFailed(*Task, lifecycle.Effect)                       {}
func (noTasks) Commit(*Task, []*ownership.Value, func())                    {}
func (noTasks) Finished(*Task, []byte, int64)                               {}
func (noTasks) CountedInRecord(*Task) bool                                  { return false }
func (noTasks) AdoptItem(*ownership.Object) bool                            { return false }
func (noTasks) AdmitItem(*Session, *Item, []byte) (*ownership.Value, error) { return nil, nil }
func (noTasks) ReplaceItem(*Session, *Item, []byte) error                   { return nil }

type noPlacement struct{}

func (noPlacement) AwaitsSpread(*Job) bool                                     { return false }
func (noPlacement) TemplateFreed(*Template)                                    {}
func (noPlacement) Candidates(*Template) Candidates                            { return Candidates{} }
func (noPlacement) GroupQuery(*Session, *mobulav1.Query, *mobulav1.Reply) bool { return false }
func (noPlacement) FindGroup(*Template, [16]byte) (*Group, bool)               { return nil, false }
func (noPlacement) RouteInGroup(*Template, *scheduler.Spec, *Group, int) *mobulav1.ErrorValue {
	return nil
}
func (noPlacement) CreatorEnded(*Group, bool)  {}
func (noPlacement) GroupInUse(*Group) bool     { return false }
func (noPlacement) GroupRemoved(*Group)        {}
func (noPlacement) GroupsNeedDriver(*Job) bool { return false }

type noActors struct{}

func (noActors) Arriving(id.Actor, uint32)                               {}
func (noActors) Added(*Actor)                                            {}
func (noActors) Scheduled(*Actor)                                        {}
func (noActors) Aliased(*Actor, *Actor) *Actor                           { return nil }
func (noActors) Callee(*Job, id.Actor, *ownership.Object, string) *Actor { return nil }
func (noActors) CallQueued(*Actor)                                       {}
func (noActors) Callees(func(*Actor) bool)                               {}
func (noActors) CalleesOf(*ownership.Object) []*Actor                    { return nil }
func (noActors) KillRemote(*Actor, *mobulav1.KillActor)                  {}
func (noActors) KillUpstream(*Session, *mobulav1.KillActor, id.Actor, *ownership.Object) bool {
	return false
}
func (noActors) CheckpointSaved(*Session, *Actor, *ownership.Object, *mobulav1.CheckpointVersion) {}

func (noActors) CreationFailed(*Actor, *mobulav1.ErrorValue) {}

func (noActors) Died(*Actor, *mobulav1.ErrorValue) bool { return false }

func (noActors) FindAtOwner(
	context.Context,
	*Session,
	*mobulav1.ActorRecord,
	*mobulav1.GetActor,
	*mobulav1.Reply,
) (bool, error) {
	return false, nil
}
func (noActors) Replace(*Actor, id.Actor, func(*mobulav1.ErrorValue)) bool { return false }
func (noActors) PrepareCalls(*Job, id.Actor)                               {}
func (noActors) RecordHandle(*Actor) bool                                  { return false }
func (noActors) ReplaceOrphan(*Job, id.Actor) bool                         { return false }

type noCheckpoints struct{}

func (noCheckpoints) CheckCallers(context.Context, id.Node, *mobulav1.CheckCallers) []*mobulav1.CallerStatus {
	return nil
}

func (noCheckpoints) DescribeRefs(*mobulav1.CheckpointState, []*ownership.Object) {}
func (noCheckpoints) ProvideRefs(*Session, *mobulav1.CheckpointState)             {}
func (noCheckpoints) AwaitSpec(context.Context, *Actor) error                     { return nil }
func (noCheckpoints) NeedsCopy(*mobulav1.CheckpointState) bool                    { return false }
func (noCheckpoints) LastCopies() int                                             { return 0 }

func (noCheckpoints) Copy(context.Context, id.Actor, id.Object, *mobulav1.CheckpointState) error {
	return nil
}

func (noCheckpoints) Load(context.Context, id.Actor, id.Object, *mobulav1.CheckpointState) error {
	return nil
}

type noJobs struct{}

func (noJobs) FetchCode(*Job, string, string, string) error                           { return nil }
func (noJobs) BorrowFromPrevious(context.Context, *Session, id.Object, *Session) Loan { return Loan{} }
func (noJobs) AwaitEarlierCalls(context.Context, *Session, id.Object)                 {}
func (noJobs) DriverGone(*Job)                                                        {}
func (noJobs) Ending(*Job)                                                            {}
func (noJobs) Ended(*Job)                                                             {}

type noEvents struct{}

func (noEvents) BeforeSubmit(*mobulav1.Submit) func()        { return nil }
func (noEvents) PeerFrame(*Session, *Inbound) error          { return nil }
func (noEvents) LinkClosing(*Session)                        {}
func (noEvents) LinkClosed(*Link, error)                     {}
func (noEvents) ObjectEffect(ownership.Effect)               {}
func (noEvents) StoreEffect(objectstore.Effect) bool         { return false }
func (noEvents) SchedulerEffect(scheduler.Effect) bool       { return false }
func (noEvents) ExecutorEffect(*Link, lifecycle.Effect) bool { return false }
func (noEvents) LifecycleEffect(lifecycle.Effect)            {}
func (noEvents) ControlEffect(*mobulav1.Effect)              {}
func (noEvents) EffectsApplied()                             {}
func (noEvents) Start()                                      {}
func (noEvents) PrepareDrain()                               {}
func (noEvents) Flush()                                      {}
func (noEvents) Close() error                                { return nil }
