package service

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// recordBatch is how many commands go to the control plane in one batch, and recordBatchBytes how long they are together: one more may
	// have a key's value of 1 MiB, and the control plane takes 3 MiB.
	recordBatch, recordBatchBytes = 1024, 1 << 20
	// recordQueue is how many may wait before what is only for the record is dropped. What has consequences always waits its turn: it is
	// bounded by the tasks and queries that cause it.
	recordQueue = 64 << 10
	// recordTimeout bounds one try of a batch.
	recordTimeout = 5 * time.Second
	// recordRetry is the pause between tries, doubled up to recordRetryMax.
	recordRetry, recordRetryMax = 20 * time.Millisecond, 2 * time.Second
)

// recorder tells the control plane what happens, in order, in batches. Its queue is guarded by the node's mu; one goroutine sends.
// A batch is tried until it is answered: commands carry numbers, by which the control plane knows those that it has applied.
type recorder struct {
	client   mobulav1.ControlPlaneServiceClient
	clientID [16]byte
	sequence uint64 // of the last command that was queued
	answered uint64 // of the last command whose result is known
	overdue  uint64 // of the last command for which frames have waited in vain
	waiting  []barrier
	queue    []record
	dropped  uint64
	trouble  string // why the batch that is being tried was not answered yet; empty when nothing is wrong
	kick     chan struct{}
}

// record is one command and who waits for its result.
type record struct {
	command *mobulav1.Command
	// done is called under the node's lock; nil when nobody waits.
	done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)
}

// barrier is somebody who waits until the commands up to a number are answered.
type barrier struct {
	through uint64
	reached chan struct{}
}

func (r *recorder) init(client mobulav1.ControlPlaneServiceClient) {
	r.client = client
	_, _ = rand.Read(r.clientID[:]) // never fails: crypto/rand ends the process instead
	r.kick = make(chan struct{}, 1)
}

// note queues a command that is only for the record.
func (n *Node) note(c *mobulav1.Command) {
	if len(n.recorder.queue) >= recordQueue {
		n.recorder.dropped++
		return
	}
	n.record(c, nil)
}

// record queues a command.
func (n *Node) record(c *mobulav1.Command, done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)) {
	r := &n.recorder
	r.sequence++
	c.Sequence = r.sequence
	r.queue = append(r.queue, record{command: c, done: done})
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// recorded waits until the control plane knows all that has happened at this node before.
func (n *Node) recorded(ctx context.Context) error {
	n.mu.Lock()
	r := &n.recorder
	if r.answered == r.sequence {
		n.mu.Unlock()
		return nil
	}
	b := barrier{through: r.sequence, reached: make(chan struct{})}
	r.waiting = append(r.waiting, b)
	n.mu.Unlock()
	select {
	case <-b.reached:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// last returns the command at the end of the queue, to which more may be added; nil when there is none.
func (r *recorder) last() *mobulav1.Command {
	if len(r.queue) == 0 {
		return nil
	}
	return r.queue[len(r.queue)-1].command
}

// next takes the next batch off the queue.
func (r *recorder) next() []record {
	count, size := 0, 0
	for count < min(len(r.queue), recordBatch) && size < recordBatchBytes {
		size += r.queue[count].command.SizeVT()
		count++
	}
	batch := r.queue[:count:count]
	r.queue = r.queue[count:]
	return batch
}

// runRecorder sends what is queued until the node closes.
func (n *Node) runRecorder() {
	for {
		select {
		case <-n.recorder.kick:
		case <-n.ctx.Done():
			return
		}
		for {
			n.mu.Lock()
			batch := n.recorder.next()
			n.mu.Unlock()
			if len(batch) == 0 {
				break
			}
			n.sendRecords(batch)
		}
	}
}

// sendRecords sends one batch and hands out its results.
func (n *Node) sendRecords(batch []record) {
	m := &mobulav1.Batch{ClientId: n.recorder.clientID[:], Acked: batch[0].command.GetSequence() - 1}
	for _, r := range batch {
		m.Commands = append(m.Commands, r.command)
	}
	results, failed := n.applyCommands(m)
	n.locked(func() {
		n.recorder.trouble = ""
		if n.recorder.dropped > 0 {
			n.log.Warn("more happened than the control plane could take note of: its listings lack some of it", "dropped", n.recorder.dropped)
			n.recorder.dropped = 0
		}
		for i, r := range batch {
			var result *mobulav1.CommandResult
			if failed == nil {
				result = results[i]
			}
			switch {
			case r.done != nil:
				r.done(result, failed)
			case result != nil && result.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
				n.log.Debug("control plane refused a record", "command", fmt.Sprintf("%T", r.command.GetKind()), "code", result.GetCode(), "message", result.GetMessage())
			}
		}
		n.recorder.answered = batch[len(batch)-1].command.GetSequence()
		n.recorder.waiting = slices.DeleteFunc(n.recorder.waiting, func(b barrier) bool {
			if b.through > n.recorder.answered {
				return false
			}
			close(b.reached)
			return true
		})
	})
}

// applyCommands tries a batch until the control plane answers it or the node closes.
func (n *Node) applyCommands(m *mobulav1.Batch) ([]*mobulav1.CommandResult, *mobulav1.ErrorValue) {
	pause := recordRetry
	for {
		ctx, cancel := context.WithTimeout(n.ctx, recordTimeout)
		resp, err := n.recorder.client.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: m})
		cancel()
		switch {
		case err == nil && len(resp.GetResult().GetResults()) == len(m.GetCommands()):
			return resp.GetResult().GetResults(), nil
		case err == nil:
			err = errors.New("the control plane gave fewer results than it got commands")
		case n.ctx.Err() != nil:
			return nil, &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: "the node is shutting down",
				Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			}
		case retryable(err):
			n.log.Warn("control plane does not answer; trying again", "error", err, "commands", len(m.GetCommands()))
			n.mu.Lock()
			n.recorder.trouble = status.Convert(err).Message()
			n.mu.Unlock()
			select {
			case <-time.After(pause):
			case <-n.ctx.Done():
			}
			pause = min(2*pause, recordRetryMax)
			continue
		}
		n.log.Error("control plane refused a batch", "error", err)
		return nil, &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INTERNAL, Message: "control plane: " + err.Error(),
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}
	}
}

// unanswered is the outcome of what waited for the control plane in vain. It needs mu.
func (n *Node) unanswered() *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: "the control plane did not answer in time",
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
	if n.recorder.trouble != "" {
		e.Message += ": " + n.recorder.trouble
	}
	return e
}

// retryable reports whether the same batch may succeed later.
func retryable(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Aborted, codes.ResourceExhausted, codes.Canceled, codes.Unknown:
		return true
	default:
		return false
	}
}

// nodeRef names this life of the node.
func (n *Node) nodeRef() *mobulav1.NodeRef {
	return &mobulav1.NodeRef{NodeId: n.id[:], Epoch: n.cfg.Epoch}
}

// recordNode registers this life of the node.
func (n *Node) recordNode() {
	m := &mobulav1.RegisterNode{
		Ref: n.nodeRef(), Address: cmp.Or(n.cfg.NetworkAddress, n.cfg.Address), Hostname: n.cfg.Hostname, Build: n.cfg.Build, Pid: int32(n.cfg.PID),
	}
	l := n.sched.Ledger()
	for c := range l.Columns() {
		column := columnOf(c)
		m.Resources = append(m.Resources, &mobulav1.Quantity{Name: l.Name(column), Units: l.Total(column)})
	}
	slices.SortFunc(m.Resources, func(a, b *mobulav1.Quantity) int { return strings.Compare(a.GetName(), b.GetName()) })
	for _, name := range slices.Sorted(maps.Keys(n.labels)) {
		m.Labels = append(m.Labels, &mobulav1.NodeLabel{Name: name, Value: n.labels[name]})
	}
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: m}}, func(*mobulav1.CommandResult, *mobulav1.ErrorValue) { n.tellReserved() })
}

// signatureMax is the longest signature of a function that the control plane takes; a longer one is recorded without its last structures.
const signatureMax = 4 << 10

func (n *Node) recordJobStart(j *job, h *mobulav1.Hello) {
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_StartJob{StartJob: &mobulav1.StartJob{
		JobId: j.id[:], Namespace: j.namespace, Program: j.program, Language: j.language, Pid: h.GetPid(), Node: n.nodeRef(),
	}}}, nil)
	if len(j.functions) == 0 {
		return
	}
	functions := &mobulav1.PutFunctions{}
	for _, f := range h.GetFunctions() {
		signature := f.GetSignature()
		if len(signature) > signatureMax {
			signature = signature[:max(0, strings.LastIndexByte(signature[:signatureMax], '\n'))]
		}
		functions.Functions = append(functions.Functions, &mobulav1.FunctionRecord{
			JobId: j.id[:], Name: f.GetName(), Fingerprint: f.GetFingerprint(), Language: j.language, Signature: signature,
		})
	}
	slices.SortFunc(functions.Functions, func(a, b *mobulav1.FunctionRecord) int { return strings.Compare(a.GetName(), b.GetName()) })
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_PutFunctions{PutFunctions: functions}}, nil)
}

// recordJobEnd records how a job ended. The control plane ends its actors with it.
func (n *Node) recordJobEnd(j *job, cause error) {
	m := &mobulav1.FinishJob{
		JobId: j.id[:], Status: mobulav1.JobStatus_JOB_STATUS_SUCCEEDED, Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_EXITED, Message: "the driver ended in order"},
	}
	if cause != nil {
		m.Status = mobulav1.JobStatus_JOB_STATUS_FAILED
		m.Cause = &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED, Message: "driver lost: " + cause.Error(), Node: n.nodeRef()}
	}
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_FinishJob{FinishJob: m}}, nil)
}

// recordActor records that an actor is being made; done hears the answer.
func (n *Node) recordActor(a *actor, done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)) {
	o := a.tmpl.options
	m := &mobulav1.CreateActor{
		ActorId: a.id[:], JobId: a.job.id[:], Class: a.tmpl.frame.GetClass(), MaxRestarts: o.GetMaxRestarts(), Node: n.nodeRef(),
		Detached: a.Outlives(),
	}
	if a.name != "" {
		m.Name, m.Namespace, m.GetIfExists = a.name, a.namespace, o.GetGetIfExists()
	}
	c := &mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: m}}
	if done == nil {
		n.note(c)
		return
	}
	n.record(c, done)
}

func (n *Node) recordAlive(a *actor) {
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorAlive{MarkActorAlive: &mobulav1.MarkActorAlive{
		ActorId: a.id[:], Incarnation: a.Incarnation(), Node: n.nodeRef(), WorkerId: a.home.id[:], Pid: a.home.pid(),
	}}}
	if !n.lasting(a) {
		n.note(c)
		return
	}
	n.record(c, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) { n.fenceLasting(a, r) })
}

// recordDeath records the end of an incarnation; final when no other follows.
func (n *Node) recordDeath(a *actor, cause *mobulav1.ErrorValue, final bool) {
	if a.job.Ended() && !a.Outlives() {
		return // its record ended with the job
	}
	if a.bequeathed && n.bereft(a.job) || n.closed && n.cfg.Network != nil && a.detached() {
		return // an heir goes on with it, or the node where it lives; else it is buried with this one
	}
	kind := mobulav1.CauseKind_CAUSE_KIND_CRASHED
	if a.drained && !final {
		kind = mobulav1.CauseKind_CAUSE_KIND_DRAINED
	}
	a.drained = false
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: a.id[:], Incarnation: a.Incarnation(), NoRestart: final,
		Cause: &mobulav1.Cause{Kind: kind, Message: cause.GetMessage(), Node: n.nodeRef()},
	}}}
	if a.name == "" && !a.Outlives() {
		n.note(c)
		return
	}
	n.record(c, nil) // it frees a name, or ends what outlives its job
}

// runEffects carries out what the control plane wants of this node, until the node closes.
func (n *Node) runEffects() {
	pause := recordRetry
	for n.ctx.Err() == nil {
		err := n.watchEffects(func() { pause = recordRetry })
		if n.ctx.Err() != nil {
			return
		}
		if status.Code(err) != codes.FailedPrecondition { // not registered yet
			n.log.Debug("stream of effects ended; opening it again", "error", err)
		}
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
		}
		pause = min(2*pause, recordRetryMax)
	}
}

func (n *Node) watchEffects(progress func()) error {
	stream, err := n.recorder.client.WatchEffects(n.ctx, &mobulav1.WatchEffectsRequest{Node: n.nodeRef()})
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		progress()
		n.locked(func() {
			last := uint64(0)
			for _, e := range m.GetEffects() {
				n.carryOut(e)
				last = e.GetId()
			}
			n.record(&mobulav1.Command{Kind: &mobulav1.Command_AckEffects{AckEffects: &mobulav1.AckEffects{Node: n.nodeRef(), Through: last}}}, nil)
		})
	}
}

// carryOut does what an effect asks for; it may come more than once.
func (n *Node) carryOut(e *mobulav1.Effect) {
	switch k := e.GetKind().(type) {
	case *mobulav1.Effect_EndActor:
		if len(k.EndActor.GetActorId()) != 16 {
			return
		}
		if a := n.actors[[16]byte(k.EndActor.GetActorId())]; a != nil && a.Incarnation() == k.EndActor.GetIncarnation() {
			n.endActor(a, &mobulav1.ErrorValue{Message: fmt.Sprintf("actor %s was ended: %s", a, k.EndActor.GetReason())}, true)
		}
	case *mobulav1.Effect_EndJob:
		if len(k.EndJob.GetJobId()) != 16 {
			return
		}
		if j := n.jobs[[16]byte(k.EndJob.GetJobId())]; j != nil && j.driver != nil && j.home == nil { // a guest hears of it from the node of the driver, which knows what outlives that
			j.driver.conn.Fail(errors.New("the control plane ended the job"))
		}
	case *mobulav1.Effect_Drain:
		n.beginDrain(k.Drain.GetReason())
	}
}
