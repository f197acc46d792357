package kernel

// JobBudget counts what a job has queued on this node. While the budget is used up, only its workers get credit, from a
// reserve.
type JobBudget struct {
	Bytes         uint64     // the size of task specs and inline values
	Values        uint64     // the part of Bytes that is inline values
	Overflowing   int        // the inline values that were moved to the object store, or are queued for that
	Tasks         int        // unfinished tasks
	ForwardedHere int        // the unfinished tasks that other nodes have forwarded to this node
	MaxTasks      int        // the limit on Tasks
	Priority      int32      // the job's priority in the scheduler
	starved       []*Session // drivers and peers that wait for room in the budget

	starvedWorkers []*Session // workers that wait for room in the reserve
	Progress       JobProgress

	SpeculativeAttempts int32 // the job's default for the extra attempts of a task
}

// JobProgress counts the events by which view.LimitWarner tells a series of short waits from one long wait.
type JobProgress struct {
	Moved  uint64 // the inline values that were moved to the object store
	Grants uint64 // the requests and pulls that have got room in the object store
}

// CountGrant counts a request or a pull that has got room in the object store.
func (p *JobProgress) CountGrant() { p.Grants++ }

// frameWindow returns how many frames a client of the job may send ahead, and so by how many tasks it can exceed the
// job's limit.
func (b *JobBudget) frameWindow() int { return min(max(b.MaxTasks, creditCountMin), CreditCount) }

// MaxTasksWithReserve returns the number of unfinished tasks at which workers get no credit.
func (b *JobBudget) MaxTasksWithReserve() int { return 2*b.MaxTasks + b.frameWindow() }

// Charge adds the size of a spec to the job's budget.
func (j *Job) Charge(n int) { j.Budget.Bytes += uint64(n) }

// Refund reverses Charge.
func (j *Job) Refund(n int) { j.Budget.Bytes -= uint64(n) }

// ChargeValue is Charge for an inline value.
func (j *Job) ChargeValue(n int) {
	j.Charge(n)
	j.Budget.Values += uint64(n)
}

// RefundValue reverses ChargeValue.
func (j *Job) RefundValue(n int) {
	j.Refund(n)
	j.Budget.Values -= uint64(n)
}

// Count adds by to the number of unfinished tasks.
func (j *Job) Count(t *Task, by int) {
	j.Budget.Tasks += by
	if t.ForwardedHere() {
		j.Budget.ForwardedHere += by
	}
}

// full reports whether the job's budget is used up.
func (j *Job) full() bool { return j.Budget.Bytes >= j.MaxBytes || j.Budget.Tasks >= j.Budget.MaxTasks }

// reserveFull reports whether the reserve for the job's workers is used up too. Queued tasks may wait for a running
// task, which must therefore be able to put and to submit. The reserve is a second budget, so that values move to the
// store before they fill it. It begins above the credit with which the driver can exceed the first budget.
func (j *Job) reserveFull() bool {
	return j.Budget.Bytes >= 2*j.MaxBytes+CreditWindow || j.Budget.Tasks >= j.Budget.MaxTasksWithReserve()
}
