package record

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// carryOver adds to a new record what only an earlier record of the same job still has.
func (r *Record) carryOver(earlier *Record) {
	switch {
	case r.knowsLessThan(earlier):
		r.keepDetailsOf(earlier)
	case r.Complete && !earlier.Complete && len(r.stuckNotes()) == 0:
		// Waiting tasks disappear with their job, so the final record of a job that was stuck would otherwise not say
		// why.
		r.Notes = append(r.Notes, earlier.stuckNotes()...)
	}
}

// knowsLessThan reports whether the cluster has lost what it knew about a job, because a node was lost or restarted. A
// job that runs on after such a loss is recorded as the remaining nodes know it.
func (r *Record) knowsLessThan(earlier *Record) bool {
	var now, then mobulav1.GetProgressResponse
	if !r.response("GetProgress", &now) || !earlier.response("GetProgress", &then) ||
		submitted(&now) >= submitted(&then) {
		return false
	}
	return r.Complete || submitted(&now) == 0 || len(now.GetCoverage().GetMissing()) > 0
}

func submitted(progress *mobulav1.GetProgressResponse) (tasks uint64) {
	for _, job := range progress.GetJobs() {
		tasks += job.GetTotal().GetSubmitted()
	}
	return tasks
}

// keepDetailsOf replaces the calls of a record with those of an earlier one. Only the status of the job and of the
// nodes stays new.
func (r *Record) keepDetailsOf(earlier *Record) {
	isStatus := func(c Call) bool { return c.Method == "ListJobs" || c.Method == "ListNodes" }
	status := slices.DeleteFunc(r.Calls, func(c Call) bool { return !isStatus(c) })
	r.Calls = slices.Concat(status, slices.DeleteFunc(slices.Clone(earlier.Calls), isStatus))
	r.UpdatedUnixMs, r.Notes = earlier.UpdatedUnixMs, slices.Clone(earlier.Notes)
	note := "A node that knew about this job was lost or restarted, so the job's details are from " +
		earlier.clock() + "."
	if !slices.Contains(r.Notes, note) {
		r.Notes = append(r.Notes, note)
	}
}

// stuckNotes returns sentences about the work in a record that could never have run.
func (r *Record) stuckNotes() []string {
	const notesMax = 3
	var waiting mobulav1.GetWaitingResponse
	if !r.response("GetWaiting", &waiting) {
		return nil
	}
	var notes []string
	when := "At " + r.clock() + ", before the job finished,"
	for _, d := range waiting.GetDeadlocks() {
		if cycle := d.GetCycle(); len(cycle) > 0 {
			notes = append(notes, fmt.Sprintf("%s a task of %.200s was in a deadlock.", when, cycle[0].GetFunction()))
		}
	}
	for _, g := range waiting.GetGroups() {
		if g.GetReason() == mobulav1.WaitReason_WAIT_REASON_INFEASIBLE {
			notes = append(notes, fmt.Sprintf("%s no node could run %.200s (%.300s).", when,
				cmp.Or(g.GetFunction(), "a placement group"), g.GetDetail()))
		}
	}
	return first(notes, notesMax)
}

// response decodes the response to the first call of a method, and reports whether there is one.
func (r *Record) response(method string, into proto.Message) bool {
	i := slices.IndexFunc(r.Calls, func(c Call) bool { return c.Method == method })
	return i >= 0 && protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(r.Calls[i].Response, into) == nil
}

// clock returns the time of day at which the record was captured.
func (r *Record) clock() string { return time.UnixMilli(r.UpdatedUnixMs).UTC().Format("15:04:05 UTC") }
