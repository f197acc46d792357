package service

import (
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// defaultRetries is how often a task is retried after a system failure.
const defaultRetries = 3

// defaultRetryDelay is the pause before a task is retried after an error of its own. Ray waits about as long.
const defaultRetryDelay = time.Second

// firstRetryDelay returns the option retry_delay or its default, in nanoseconds.
func firstRetryDelay(o *mobulav1.Options) int64 {
	if o == nil || o.RetryDelayNs == nil {
		return int64(defaultRetryDelay)
	}
	return o.GetRetryDelayNs()
}

// durationMax is the longest time limit or retry delay. It keeps sums of times far from overflowing.
const durationMax = int64(365 * 24 * time.Hour) // limits.md: timeLimit

const (
	// returnsMax is the largest number of results that is not a protocol violation. If a call has more results than
	// limits.returns, each result resolves to an error that says so.
	returnsMax = 1 << 20
	// descriptionMax is the largest size of a class's description. A template must fit into one frame together with its
	// other fields.
	descriptionMax = 768 << 10
)

// template is what many calls have in common: the function, its code and its options. A client sends it once per
// session.
type template struct {
	job      *job
	key      string // the template's key in job.templates
	number   uint32 // the node's own number for the template, which workers see
	uses     int    // the reference count; see templateTable.release
	frame    *mobulav1.Template
	kind     mobulav1.TemplateKind
	name     string
	language mobulav1.Language
	// The definition, held while the template is used; nil if the name says where the code is.
	code    *ownership.Object
	options *mobulav1.Options
	returns uint32
	retries int32
	refused *mobulav1.ErrorValue // set if the options cannot be honoured; every call then fails with this error

	class     *scheduler.Class // the scheduler's queue for its tasks; nil for a method
	env       *environment     // the runtime environment of its workers; nil if nothing must be set up
	group     *placementGroup  // the placement group in which its tasks run, or nil
	assigned  map[string]int64 // the resources that its tasks are told they have; nil means one CPU
	routing   templateRouting
	lifecycle lifecycle.Spec
	progress  *activity.Function // counts its tasks; nil before the first, and after the last use
}

// templateRouting says on which nodes the tasks of a template may run.
type templateRouting struct {
	localOnly  bool                 // the tasks run on this node or not at all
	fromPeer   bool                 // another node forwards the tasks to this node
	undecided  bool                 // it is not known yet where the tasks will run
	targets    []id.Node            // the other nodes that may run the tasks; empty means any node
	anywhere   bool                 // the preferred node is gone or unreachable, so any node may run the tasks
	noNode     *mobulav1.ErrorValue // set if the only node that could run the tasks is gone
	spread     bool                 // the tasks go to all nodes in turn
	spreadTurn int                  // the node that got the last task
	selection  selectionBackoff
	preference preference
	outage     targetOutage
	classes    []*scheduler.Class // every class that the template has had

	nextIdleSearch int64 // the earliest time at which overdue tasks cause another search for an idle node
	unbatched      int   // how many tasks peers have returned; as many of the next tasks are not forwarded in batches

	startError    *mobulav1.ErrorValue // set while this node counts as unable to start workers for the tasks
	refusals      refusalExpiry
	groupSearched bool // the control plane has no record of the tasks' placement group
}

// retriable reports whether a task is retried after a user's error that has these registered names.
func (t *template) retriable(errorNames []string) bool {
	o := t.options
	if only := o.GetRetryExceptionNames(); len(only) > 0 {
		return slices.ContainsFunc(errorNames, func(name string) bool { return slices.Contains(only, name) })
	}
	return o.GetRetryExceptions()
}

// refuse makes later submissions fail with e.
func (t *template) refuse(e *mobulav1.ErrorValue) { t.refused = e }

// countIn makes the template's tasks count towards the progress of a function.
func (t *template) countIn(f *activity.Function) { t.progress = f }

// shrink frees the larger parts of a template after its last use. Listings of finished tasks still refer to the
// template, but do not need its frame or its counts.
func (t *template) shrink() {
	t.key, t.frame, t.progress = "", &mobulav1.Template{Id: t.number, Class: t.frame.GetClass()}, nil
}

// beginDecision discards an earlier postponement, before the nodes of the tasks are chosen again.
func (r *templateRouting) beginDecision() { r.undecided = false }

// postpone makes the tasks wait until it is known where they will run. why is the reason that users see.
func (r *templateRouting) postpone(spec *scheduler.Spec, why string) {
	r.undecided, spec.UnmetConstraint = true, why
}

// endGroupSearch notes that the search for the tasks' placement group is over.
func (r *templateRouting) endGroupSearch() { r.groupSearched = true }

// targetOnly makes node the only other node that may run the tasks.
func (r *templateRouting) targetOnly(node id.Node) { r.targets = []id.Node{node} }

// addTarget adds a node to those that may run the tasks.
func (r *templateRouting) addTarget(node id.Node) {
	if !slices.Contains(r.targets, node) {
		r.targets = append(r.targets, node)
	}
}

// clearTargets lets any node run the tasks.
func (r *templateRouting) clearTargets() { r.targets = nil }
