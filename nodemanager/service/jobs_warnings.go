package service

import (
	"fmt"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// warningsMax limits how many different demands a job's driver is warned about.
const warningsMax = 100

// warnUnplaceable warns the driver of a task or placement group that waits because no node can run it.
func (jt *jobTable) warnUnplaceable(t *scheduler.Task) {
	why := t.Class.Spec().UnmetConstraint
	if why == "" {
		why = jt.describeShortfall(t.Class.Spec().Shape)
	}
	if x, ok := t.Record.(*reservation); ok {
		jt.warnNoNode(x.group.job, "a placement group", why)
		return
	}
	jt.warnNoNode(taskOf(t).tmpl.job, taskOf(t).describeOrigin(), why)
}

// warnNoNode sends that warning, once for each reason.
func (jt *jobTable) warnNoNode(j *job, who, why string) {
	if j.firstWarning(why) {
		jt.warn(j,
			fmt.Sprintf("%s waits, because no node can run it: %s.", who, why),
			"It is listed as infeasible, and will run when a suitable node joins. Otherwise cancel it, "+
				"request fewer resources, or start the node with more.")
	}
}

// warnBlocked warns the driver of a task that waits for resources that actors or placement groups hold.
func (jt *jobTable) warnBlocked(t *scheduler.Task) {
	w, ok := t.Record.(*task)
	if !ok {
		return // It is a placement group, and its listing shows the reason.
	}
	var held []string
	for _, short := range jt.sched.Explain(t, jt.loop.now()).Short {
		for _, h := range short.Holders {
			held = append(held, fmt.Sprintf("%s of %s by %s", resource.Format(short.Column, h.Amount), short.Resource,
				className(h.Class)))
		}
	}
	why := fmt.Sprintf("it needs %v, and actors or placement groups hold that: %s", t.Class.Spec().Shape,
		strings.Join(held, ", "))
	if w.tmpl.job.firstWarning(why) {
		jt.warn(w.tmpl.job, fmt.Sprintf("%s waits: %s.", w.describeOrigin(), why),
			"It will run when they release enough of it. The flags --cpus, --gpus, --memory and --resource, "+
				"or the options of init, give a node more.")
	}
}

// describeOrigin names a task and its call site, as the subject of a sentence.
func (t *task) describeOrigin() string {
	if site := t.from.callSite(t.first.CallSite); site != "" {
		return t.tmpl.name + ", submitted at " + site + ","
	}
	return t.tmpl.name
}

// firstWarning reports whether the driver should be warned about a demand, and notes that it has been.
func (j *job) firstWarning(why string) bool {
	if j.warned[why] || len(j.warned) == warningsMax {
		return false
	}
	if j.warned == nil {
		j.warned = make(map[string]bool)
	}
	j.warned[why] = true
	return true
}

// describeShortfall says which resources a shape needs, and how much of them the node has.
func (jt *jobTable) describeShortfall(shape *resource.Shape) string {
	l := jt.sched.Ledger()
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

// warn is tellDriver for a warning that also becomes an event.
func (jt *jobTable) warn(j *job, lines ...string) {
	jt.events.addDriverWarning(j, lines)
	jt.tellDriver(j, lines...)
}

// tellDriver logs a warning, and sends it to the job's driver if there is one. It is for what the list of events shows
// already.
func (jt *jobTable) tellDriver(j *job, lines ...string) {
	jt.log.Info("a driver is warned", "job", j.id, "warning", strings.Join(lines, " "))
	if j.driver != nil {
		jt.loop.send(j.driver, mobulav1.FrameKind_FRAME_KIND_NOTICE,
			&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: lines})
	}
}

// warnOnce is warn for a warning that may recur. Warnings with the same first line are sent once.
func (jt *jobTable) warnOnce(j *job, lines ...string) {
	if j.firstWarning(lines[0]) {
		jt.warn(j, lines...)
	}
}

// infeasibleReason says why a task can never run.
func (jt *jobTable) infeasibleReason(t *scheduler.Task) string {
	if short, ok := jt.sched.Reason(t); ok {
		return short.String()
	}
	return "its job has ended"
}

// className names the function or actor class that the tasks of a scheduler's class run.
func className(c *scheduler.Class) string {
	if c.Spec().Env == placementEnv {
		return "placement groups"
	}
	j, ok := c.Job().Record.(*job)
	if !ok {
		return "another job"
	}
	for _, t := range j.templates.byKey {
		if uint64(t.number) == c.Spec().Function {
			return t.name
		}
	}
	return "a function of job " + j.id.String()
}
