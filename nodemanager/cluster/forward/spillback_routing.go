package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// The nodes on which a template's tasks may run can be decided, or can change, after the tasks were submitted. That
// happens when a placement group gets its resources, when the job is connected to the nodes for the SPREAD strategy,
// and when a target node is gone. Until the decision, the tasks wait in a class that the scheduler cannot serve.

// reclassify computes the scheduler class of a template again, and moves the template's queued tasks to it.
func (sb *Spillback) reclassify(t *kernel.Template) {
	if t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD || t.Refused != nil {
		return
	}
	old := t.Class
	if e := sb.templates.ClassifyAgain(t); e != nil && old != nil {
		for _, w := range sb.jobs.Unfinished(t.Job, func(c *scheduler.Class) bool { return c == old }) {
			if w.Executor() == nil {
				sb.tasks.Fail(w, e)
			}
		}
		return
	}
	if old == nil || old == t.Class {
		return
	}
	for _, s := range t.Job.Sched.Tasks(func(c *scheduler.Class) bool { return c == old }) {
		if sb.Sched.Cancel(s, sb.Loop.Now()) {
			sb.tasks.Schedule(kernel.TaskOf(s))
		}
	}
}

// reroute is reclassify for a template whose placement group has changed. The tasks that wait here or on peers then
// move at once.
func (sb *Spillback) reroute(t *kernel.Template) {
	t.EndRefusal(kernel.GroupChanges)
	sb.reclassify(t)
	if !t.Routing.FromPeer {
		sb.forwardNext(t)
		return
	}
	for _, l := range t.Job.Links {
		if l.Session != nil {
			sb.ReportCapacity(l.Session, t, true)
		}
	}
}
