package reconstruction

import (
	"errors"
	"fmt"
)

// budgetShare is the divisor of a job's byte budget that gives each of the two budgets of Job.
const budgetShare = 4

// Job has two budgets of one job: that for retained specs, and that for the lineage records which the caller writes for
// ownership transfer. They are separate, so that many kept refs cannot prevent a reconstruction. The zero value is
// ready to use.
type Job struct {
	specBytes   int
	recordBytes int
	retentions  uint64     // how often lineage was retained
	tracked     []*Task    // the tasks that are not Untracked, or have items that are not
	observe     func(edge) // set by tests, to see which rows of the table are used
}

// Bytes returns how much of both budgets is in use.
func (j *Job) Bytes() int { return j.specBytes + j.recordBytes }

// RecordBytes returns how much of their budget the lineage records use.
func (j *Job) RecordBytes() int { return j.recordBytes }

// BudgetOf returns the size of each budget of a job whose whole byte budget is jobBytes.
func BudgetOf(jobBytes uint64) int { return int(jobBytes / budgetShare) }

// HasRoomForRecord reports whether a lineage record of size bytes fits into its budget.
func (j *Job) HasRoomForRecord(size int, jobBytes uint64) bool {
	return j.recordBytes+size <= BudgetOf(jobBytes)
}

// ChargeRecord adds a lineage record of size bytes to the budget.
func (j *Job) ChargeRecord(size int) { j.recordBytes += size }

// RefundRecord reverses ChargeRecord.
func (j *Job) RefundRecord(size int) { j.recordBytes -= size }

// track adds a task to the tracked tasks or removes it, according to its state.
func (j *Job) track(t *Task) {
	switch {
	case t.slot == 0 && !t.idle():
		j.tracked = append(j.tracked, t)
		t.slot = len(j.tracked)
	case t.slot != 0 && t.idle():
		last := len(j.tracked) - 1
		j.tracked[last].slot, j.tracked[t.slot-1] = t.slot, j.tracked[last]
		j.tracked[last], t.slot = nil, 0
		j.tracked = j.tracked[:last]
	}
}

// CheckJob verifies the invariants of the job and its tasks, and returns an error if one is broken. It calls more for
// every task that has lineage, a reconstruction, or remote or awaited items, so that the caller can compare the task
// with its own records. Check is for tests, because it takes time in proportion to their number.
func CheckJob(j *Job, more func(*Task) error) error {
	specBytes := 0
	calls := make(map[*Actor]int)
	for _, t := range j.tracked {
		if err := errors.Join(t.check(j), more(t)); err != nil {
			return fmt.Errorf("task in state %v: %w", t.state, err)
		}
		specBytes += len(t.lineage.Spec)
		if a := t.lineage.Actor; a != nil {
			if calls[a]++; calls[a] > a.calls { // the actor may count more, because other jobs can call it too
				return fmt.Errorf("an actor counts only %d calls with lineage", a.calls)
			}
		}
	}
	if specBytes != j.specBytes {
		return fmt.Errorf("%d bytes are charged for specs, but %d are retained", j.specBytes, specBytes)
	}
	if j.recordBytes < 0 {
		return fmt.Errorf("%d bytes are charged for lineage records", j.recordBytes)
	}
	return nil
}

// check verifies the invariants of a task that job j tracks.
func (t *Task) check(j *Job) error {
	switch {
	case t.job != j || t.idle() || t.slot == 0 || j.tracked[t.slot-1] != t:
		return errors.New("the job should not track it")
	case t.state > Released:
		return errors.New("that is not a state of a task")
	case t.state.hasLineage() != (t.order != 0), !t.state.hasLineage() && t.lineage.Spec != nil:
		return errors.New("its lineage does not match its state")
	case t.state != Due && (t.state == Reconstructing || t.state == Released) != (t.reconstruction != nil):
		return errors.New("its reconstruction does not match its state")
	case t.lineage.Retries < -1, t.state == Due && t.lineage.Retries == 0:
		return fmt.Errorf("it has %d retries left", t.lineage.Retries)
	case len(t.awaited) > t.nonLocalItems:
		return fmt.Errorf("%d items are awaited, but only %d are not local", len(t.awaited), t.nonLocalItems)
	}
	for _, x := range t.awaited {
		if x.state != Awaited || x.cause == nil {
			return fmt.Errorf("it awaits an item in state %v, with the cause %v", x.state, x.cause)
		}
	}
	return nil
}
