package kernel

import (
	"fmt"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// warningsMax limits how many different demands a job's driver is warned about.
const warningsMax = 100

// Warn is TellDriver for a warning that also becomes an event.
func (jt *JobTable) Warn(j *Job, lines ...string) {
	jt.events.addDriverWarning(j, lines)
	jt.TellDriver(j, lines...)
}

// WarnOnce is Warn for a warning that may recur. Warnings with the same first line are sent once.
func (jt *JobTable) WarnOnce(j *Job, lines ...string) {
	if j.firstWarning(lines[0]) {
		jt.Warn(j, lines...)
	}
}

// TellDriver logs a warning, and sends it to the job's driver if there is one. It is for what the list of events shows
// already.
func (jt *JobTable) TellDriver(j *Job, lines ...string) {
	jt.Log.Info("a driver is warned", "job", j.ID, "warning", strings.Join(lines, " "))
	if j.Driver != nil {
		jt.Loop.Send(j.Driver, mobulav1.FrameKind_FRAME_KIND_NOTICE,
			&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: lines})
	}
}

// WarnUnplaceable warns the driver of a task or placement group that waits because no node can run it.
func (jt *JobTable) WarnUnplaceable(t *scheduler.Task) {
	why := t.Class.Spec().UnmetConstraint
	if why == "" {
		why = jt.describeShortfall(t.Class.Spec().Shape)
	}
	if x, ok := t.Record.(*Reservation); ok {
		jt.WarnNoNode(x.Group.Job, "a placement group", why)
		return
	}
	jt.WarnNoNode(TaskOf(t).Template.Job, TaskOf(t).describeOrigin(), why)
}

// describeShortfall says which resources a shape needs, and how much of them the node has.
func (jt *JobTable) describeShortfall(shape *resource.Shape) string {
	l := jt.Sched.Ledger()
	has := make([]string, 0, shape.Len())
	enough := true
	for i := range shape.Len() {
		c, amount := shape.At(i)
		has, enough = append(has, l.Name(c)+" "+resource.Format(c, l.Total(c))), enough && amount <= l.Total(c)
	}
	if _, never := l.Infeasible(shape); never && enough {
		has = append(has, "but a fraction cannot be split between two devices")
	}
	return fmt.Sprintf("it needs %v, and this node has %s", shape, strings.Join(has, ", "))
}

// WarnNoNode warns a driver that no node can run the work that who names. It does so once for each reason.
func (jt *JobTable) WarnNoNode(j *Job, who, why string) {
	if j.firstWarning(why) {
		jt.Warn(j,
			fmt.Sprintf("%s waits, because no node can run it: %s.", who, why),
			"It is listed as infeasible, and will run when a suitable node joins. Otherwise cancel it, "+
				"request fewer resources, or start the node with more.")
	}
}

// WarnBlocked warns the driver of a task that waits for resources that actors or placement groups hold.
func (jt *JobTable) WarnBlocked(t *scheduler.Task) {
	w, ok := t.Record.(*Task)
	if !ok {
		return // It is a placement group, and its listing shows the reason.
	}
	var held []string
	for _, short := range jt.Sched.Explain(t, jt.Loop.Now()).Short {
		for _, h := range short.Holders {
			held = append(held, fmt.Sprintf("%s of %s by %s", resource.Format(short.Column, h.Amount), short.Resource,
				ClassName(h.Class)))
		}
	}
	why := fmt.Sprintf("it needs %v, and actors or placement groups hold that: %s", t.Class.Spec().Shape,
		strings.Join(held, ", "))
	if w.Template.Job.firstWarning(why) {
		jt.Warn(w.Template.Job, fmt.Sprintf("%s waits: %s.", w.describeOrigin(), why),
			"It will run when they release enough of it. The flags --cpus, --gpus, --memory and --resource, "+
				"or the options of init, give a node more.")
	}
}

// InfeasibleReason says why a task can never run.
func (jt *JobTable) InfeasibleReason(t *scheduler.Task) string {
	if short, ok := jt.Sched.Reason(t); ok {
		return short.String()
	}
	return "its job has ended"
}

// ClassName names the function or actor class that the tasks of a scheduler's class run.
func ClassName(c *scheduler.Class) string {
	if c.Spec().Env == GroupEnv {
		return "placement groups"
	}
	j, ok := c.Job().Record.(*Job)
	if !ok {
		return "another job"
	}
	for _, t := range j.Templates.ByKey {
		if uint64(t.Number) == c.Spec().Function {
			return t.Name
		}
	}
	return "a function of job " + j.ID.String()
}
