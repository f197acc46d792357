package kernel

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// DefaultRetries is how often a task is retried after a system failure.
const DefaultRetries = 3

// defaultRetryDelay is the pause before a task is retried after an error of its own. Ray waits about as long.
const defaultRetryDelay = time.Second

const (
	// ReturnsMax is the largest number of results that is not a protocol violation. If a call has more results than
	// Limits.Returns, each result resolves to an error that says so.
	ReturnsMax = 1 << 20
	// DescriptionMax is the largest size of a class's description. A template must fit into one frame together with its
	// other fields.
	DescriptionMax = 768 << 10
)

// Template is what many calls have in common: the function, its code and its options. A client sends it once per
// session.
type Template struct {
	TemplateParts

	Job      *Job
	Key      string // the template's key in JobTemplates.ByKey
	Number   uint32 // the node's own number for the template, which workers see
	Uses     int    // the reference count; see execution.TemplateTable.Release
	Frame    *mobulav1.Template
	Kind     mobulav1.TemplateKind
	Name     string
	Language mobulav1.Language
	// The definition, held while the template is used; nil if the name says where the code is.
	Code    *ownership.Object
	Options *mobulav1.Options
	Returns uint32
	Retries int32
	// SpeculativeAttempts is how many extra attempts a task may have.
	SpeculativeAttempts int

	Refused *mobulav1.ErrorValue // set if the options cannot be honoured; every call then fails with this error
	// RefusedUntil is the event after which Refused is out of date.
	RefusedUntil RefusalEnd

	Class     *scheduler.Class // the scheduler's queue for its tasks; nil for a method
	Group     *Group           // the placement group in which its tasks run, or nil
	Assigned  map[string]int64 // the resources that its tasks are told they have; nil means one CPU
	Routing   Routing
	Lifecycle lifecycle.Spec
	Progress  *activity.Function // counts its tasks; nil before the first, and after the last use
}

// TemplateParts has the state that higher packages keep for a template.
type TemplateParts struct {
	Env       Part // of package workers
	Spillback Part // of package forward
}

// GroupID returns the id of the placement group in which a template's tasks run, or nil.
func (t *Template) GroupID() []byte {
	return t.Options.GetSchedulingStrategy().GetPlacementGroup().GetPlacementGroupId()
}

// Capacity returns how many calls an actor runs at the same time, in all of its concurrency groups.
func (t *Template) Capacity() int {
	most := max(1, int(t.Options.GetMaxConcurrency()))
	for _, limit := range t.Options.GetConcurrencyGroups() {
		most += int(limit)
	}
	return most
}

// Retriable reports whether a task is retried after a user's error that has these registered names.
func (t *Template) Retriable(errorNames []string) bool {
	o := t.Options
	if only := o.GetRetryExceptionNames(); len(only) > 0 {
		return slices.ContainsFunc(errorNames, func(name string) bool { return slices.Contains(only, name) })
	}
	return o.GetRetryExceptions()
}

// FirstRetryDelay returns the option retry_delay or its default, in nanoseconds.
func FirstRetryDelay(o *mobulav1.Options) int64 {
	if o == nil || o.RetryDelayNs == nil {
		return int64(defaultRetryDelay)
	}
	return o.GetRetryDelayNs()
}

// RefusalEnd is an event that may remove the cause of a template's refusal.
type RefusalEnd uint8

const (
	// NeverEnds means that the refusal is final.
	NeverEnds RefusalEnd = iota
	// GroupChanges means that the template's placement group gets its first record, or that its bundles move.
	GroupChanges
	// PeerAsksAgain means that the peer which has sent the template has new tasks of it.
	PeerAsksAgain
)

// Refuse makes all later submissions fail with e. The cause of e must be one that cannot pass.
func (t *Template) Refuse(e *mobulav1.ErrorValue) { t.RefuseUntil(NeverEnds, e) }

// RefuseUntil makes submissions fail with e until EndRefusal is called for that event.
func (t *Template) RefuseUntil(event RefusalEnd, e *mobulav1.ErrorValue) {
	t.Refused, t.RefusedUntil = e, event
}

// RefusedForGood reports whether no task of the template will ever run.
func (t *Template) RefusedForGood() bool { return t.Refused != nil && t.RefusedUntil == NeverEnds }

// EndRefusal drops a refusal that lasts until an event, and reports whether there was one. The caller must then check
// its cause again.
func (t *Template) EndRefusal(event RefusalEnd) bool {
	if t.RefusedUntil != event {
		return false
	}
	t.Refused, t.RefusedUntil = nil, NeverEnds
	return true
}

// CountIn makes the template's tasks count towards the progress of a function.
func (t *Template) CountIn(f *activity.Function) { t.Progress = f }

// CountedName returns the name under which the tasks of a template are counted.
func (t *Template) CountedName() string {
	if t.Progress == nil {
		return t.Name
	}
	return t.Progress.Name()
}

// Shrink frees the larger parts of a template after its last use. Listings of finished tasks still refer to the
// template, but do not need its frame or its counts.
func (t *Template) Shrink() {
	t.Key, t.Frame, t.Progress = "", &mobulav1.Template{Id: t.Number, Class: t.Frame.GetClass()}, nil
}

// Routing says on which nodes the tasks of a template may run.
type Routing struct {
	LocalOnly bool               // the tasks run on this node or not at all
	FromPeer  bool               // another node forwards the tasks to this node
	Undecided bool               // it is not known yet where the tasks will run
	Targets   []id.Node          // the other nodes that may run the tasks; empty means any node
	Anywhere  bool               // set while the preferred node cannot run the tasks, so that any node may run them
	Spread    bool               // the tasks go to all nodes in turn
	Classes   []*scheduler.Class // every class that the template has had

	StartError    *mobulav1.ErrorValue // set while this node counts as unable to start workers for the tasks
	GroupSearched bool                 // the control plane has no record of the tasks' placement group
}

// BeginDecision discards an earlier postponement, before the nodes of the tasks are chosen again.
func (r *Routing) BeginDecision() { r.Undecided = false }

// Postpone makes the tasks wait until it is known where they will run. why is the reason that users see.
func (r *Routing) Postpone(spec *scheduler.Spec, why string) {
	r.Undecided, spec.UnmetConstraint = true, why
}

// EndGroupSearch notes that the search for the tasks' placement group is over.
func (r *Routing) EndGroupSearch() { r.GroupSearched = true }
