// Package recorder sends a node's commands to the control plane, and reads the control plane's records.
//
// Invariants:
//   - Commands reach the control plane in the order in which they were queued, with one batch in flight at a time.
//   - A batch is retried until it is answered or the node closes. Each command has a sequence number, so the control
//     plane applies it only once.
//   - A command that Record has queued is never dropped. Note drops its command if the queue is full.
//   - Each batch names the node's epoch, so the control plane refuses it after the node's death. Nothing is sent after
//     the lease has expired.
//   - A malformed command fails alone. A text that only people read is shortened, so that it cannot make its command
//     malformed.
//
// Locking: the recorder has no lock of its own. The node's lock guards the queue, so commands are queued in the order
// of the events that cause them. Flush, Apply, List and Run block, and must be called without that lock. All other
// methods need it.
package recorder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
)

const (
	// A batch is complete when it has batchCommands commands or batchBytes bytes. Its last command may add a key's
	// value of 1 MiB, and the control plane accepts 3 MiB.
	batchCommands, batchBytes = 1024, 1 << 20
	// queueMax is the queue length at which Note drops commands. Record ignores it, because the tasks and queries that
	// cause its commands are bounded themselves.
	queueMax = 64 << 10
	// attemptTimeout bounds one attempt to send a batch.
	attemptTimeout = 5 * time.Second
	// The delay between attempts starts at retryDelay, and doubles up to retryDelayMax.
	retryDelay, retryDelayMax = 20 * time.Millisecond, 2 * time.Second
)

// Loop is the node's event loop. Lock and Unlock take and release the node's lock.
type Loop interface {
	sync.Locker
	// Event runs f under the node's lock, and then applies the effects that f has caused.
	Event(f func())
}

// Sender is the epoch of a node for which a recorder sends commands.
type Sender struct {
	// Ref identifies the epoch.
	Ref *mobulav1.NodeRef
	// LeaseIsOver reports whether the epoch's lease has expired. It is called without the node's lock.
	LeaseIsOver func() bool
}

// Recorder is the queue of a node's commands for the control plane.
type Recorder struct {
	ctx      context.Context // cancelled when the node closes
	client   mobulav1.ControlPlaneServiceClient
	clientID [16]byte
	sender   Sender
	log      *slog.Logger
	wake     chan struct{} // tells Run that the queue has commands

	loop      Loop // its lock guards the fields below
	queue     []entry
	queued    uint64 // the sequence number of the last command that was queued
	committed uint64 // the sequence number of the last command whose outcome is known
	waiters   []flushWaiter
	dropped   uint64 // the number of commands that Note has dropped since the last warning
	lastError string // why the last attempt to send the current batch failed; empty if none has failed
	diskFull  bool   // that failure was a full disk
	reported  string // the kind of the last command whose refusal was logged as a warning
}

// entry is a queued command and its callback, which may be nil.
type entry struct {
	command *mobulav1.Command
	done    func(*mobulav1.CommandResult, *mobulav1.ErrorValue)
}

// flushWaiter is a call of Flush that waits for all commands up to a sequence number.
type flushWaiter struct {
	through uint64
	reached chan struct{}
}

// New returns a recorder that works until ctx is cancelled. It sends nothing until Run is called.
func New(
	ctx context.Context, client mobulav1.ControlPlaneServiceClient, sender Sender, loop Loop, log *slog.Logger,
) *Recorder {
	r := &Recorder{ctx: ctx, client: client, sender: sender, log: log, wake: make(chan struct{}, 1), loop: loop}
	_, _ = rand.Read(r.clientID[:]) // never fails: crypto/rand stops the process instead
	return r
}

// Record queues a command. If done is not nil, it is called under the node's lock with the command's result. If the
// batch failed or the node is dead, done receives an error instead, which says whether the command may have been
// applied.
func (r *Recorder) Record(c *mobulav1.Command, done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)) {
	r.queued++
	c.Sequence = r.queued
	shortenTexts(c)
	r.queue = append(r.queue, entry{command: c, done: done})
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// Note queues a command that only informs the control plane's listings. It drops the command if the queue is full.
func (r *Recorder) Note(c *mobulav1.Command) {
	if len(r.queue) >= queueMax {
		r.dropped++
		return
	}
	r.Record(c, nil)
}

// Last returns the command at the end of the queue, to which the caller may add entries. It returns nil if the queue is
// empty.
func (r *Recorder) Last() *mobulav1.Command {
	if len(r.queue) == 0 {
		return nil
	}
	return r.queue[len(r.queue)-1].command
}

// Queued returns the sequence number of the last command that was queued.
func (r *Recorder) Queued() uint64 { return r.queued }

// Committed returns the sequence number of the last command whose outcome is known.
func (r *Recorder) Committed() uint64 { return r.committed }

// Available reports whether the control plane answers and the queue has room.
func (r *Recorder) Available() bool { return r.lastError == "" && len(r.queue) < queueMax }

// DiskFull reports whether commands wait because the control plane's disk is full.
func (r *Recorder) DiskFull() bool { return r.diskFull }

// TimeoutError returns the error for an operation that timed out while it waited for the control plane.
func (r *Recorder) TimeoutError() *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: "the control plane did not answer in time",
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
	if r.lastError != "" {
		e.Message += ": " + r.lastError
	}
	return e
}

// Flush waits until the outcome of every command that was queued before the call is known. If ctx is done first, the
// error also says why the last attempt has failed.
func (r *Recorder) Flush(ctx context.Context) error {
	r.loop.Lock()
	if r.committed == r.queued {
		r.loop.Unlock()
		return nil
	}
	w := flushWaiter{through: r.queued, reached: make(chan struct{})}
	r.waiters = append(r.waiters, w)
	r.loop.Unlock()
	select {
	case <-w.reached:
		return nil
	case <-ctx.Done():
		r.loop.Lock()
		defer r.loop.Unlock()
		if r.lastError != "" {
			return fmt.Errorf("%w: %s", ctx.Err(), r.lastError)
		}
		return ctx.Err()
	}
}

// Apply queues a command on a key and waits for its outcome. It writes the key's new version to reply, or an error if
// the command fails or ctx is done first.
func (r *Recorder) Apply(ctx context.Context, c *mobulav1.Command, reply *mobulav1.Reply) {
	type outcome struct {
		result *mobulav1.CommandResult
		failed *mobulav1.ErrorValue
	}
	ch := make(chan outcome, 1)
	r.loop.Lock()
	r.Record(c, func(result *mobulav1.CommandResult, failed *mobulav1.ErrorValue) { ch <- outcome{result, failed} })
	r.loop.Unlock()
	select {
	case o := <-ch:
		switch {
		case o.failed != nil:
			reply.Error = o.failed
		case o.result.GetCode() == mobulav1.ResultCode_RESULT_CODE_OK:
			reply.Entries = []*mobulav1.KeyValueEntry{{Version: o.result.GetVersion()}}
		default:
			reply.Error = &mobulav1.ErrorValue{
				Kind:      errorKind(o.result.GetCode()),
				Message:   o.result.GetMessage(),
				Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			}
		}
	case <-ctx.Done():
		r.loop.Lock()
		defer r.loop.Unlock()
		reply.Error = r.TimeoutError()
	}
}

// List calls visit with each page of the control plane's records that have the prefix. A job id that is not empty
// selects that job's records. List does not wait for queued commands.
func (r *Recorder) List(
	ctx context.Context, prefix *mobulav1.RecordKey, job []byte, visit func([]*mobulav1.Record),
) error {
	req := &mobulav1.ListRecordsRequest{Prefix: prefix, JobId: job}
	for {
		page, err := r.client.ListRecords(ctx, req)
		if err != nil {
			return status.Errorf(status.Code(err), "control plane: %s", status.Convert(err).Message())
		}
		visit(page.GetRecords())
		if req.PageToken = page.GetNextPageToken(); len(req.PageToken) == 0 {
			return nil
		}
	}
}

// Run sends the queued commands until the node closes. Only one goroutine may call it.
func (r *Recorder) Run() {
	for {
		select {
		case <-r.wake:
		case <-r.ctx.Done():
			return
		}
		for batch := r.takeBatch(); len(batch) > 0; batch = r.takeBatch() {
			r.deliver(batch)
		}
	}
}

// deliver sends a batch, and reports its outcome. One malformed command makes the control plane refuse the whole batch,
// so the halves of a refused batch are sent by themselves.
func (r *Recorder) deliver(batch []entry) {
	results, failed := r.send(batch)
	if failed.GetKind() == mobulav1.ErrorKind_ERROR_KIND_INTERNAL && len(batch) > 1 {
		r.deliver(batch[:len(batch)/2])
		r.deliver(batch[len(batch)/2:])
		return
	}
	r.loop.Event(func() { r.finish(batch, results, failed) })
}

// takeBatch removes the next batch from the queue. It takes the node's lock.
func (r *Recorder) takeBatch() []entry {
	r.loop.Lock()
	defer r.loop.Unlock()
	count, size := 0, 0
	for count < min(len(r.queue), batchCommands) && size < batchBytes {
		size += r.queue[count].command.SizeVT()
		count++
	}
	batch := r.queue[:count:count]
	r.queue = r.queue[count:]
	return batch
}

// send retries a batch until the control plane answers it, the lease expires or the node closes. It runs without the
// node's lock.
func (r *Recorder) send(batch []entry) ([]*mobulav1.CommandResult, *mobulav1.ErrorValue) {
	m := &mobulav1.Batch{ClientId: r.clientID[:], Sender: r.sender.Ref, Acked: batch[0].command.GetSequence() - 1}
	for _, e := range batch {
		m.Commands = append(m.Commands, e.command)
	}
	retry := backoff.New(retryDelay, retryDelayMax)
	for {
		if r.sender.LeaseIsOver() {
			return nil, unavailable("the node's lease has expired", mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED)
		}
		ctx, cancel := context.WithTimeout(backoff.StopWhen(r.ctx, r.sender.LeaseIsOver), attemptTimeout)
		resp, err := r.client.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: m})
		cancel()
		switch {
		case err == nil && len(resp.GetResult().GetResults()) == len(batch):
			return resp.GetResult().GetResults(), nil
		case err == nil:
			err = errors.New("the number of results differs from the number of commands")
		case r.ctx.Err() != nil:
			return nil, unavailable("the node is shutting down", mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED)
		case retryable(err):
			r.log.Warn("control plane does not answer; trying again", "error", err, "commands", len(batch))
			r.loop.Lock()
			r.lastError, r.diskFull = status.Convert(err).Message(), isDiskFull(err)
			r.loop.Unlock()
			retry.Wait(r.ctx)
			continue
		}
		if len(batch) == 1 {
			r.log.Error("control plane refused a command", "command", kindOf(batch[0].command), "error", err)
		}
		return nil, &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INTERNAL, Message: "control plane: " + err.Error(),
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}
	}
}

// finish delivers the outcome of a batch to its callbacks, and then wakes the calls of Flush that waited for it.
func (r *Recorder) finish(batch []entry, results []*mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
	r.lastError, r.diskFull = "", false
	if r.dropped > 0 {
		r.log.Warn("the queue for the control plane was full, so its listings are incomplete", "dropped", r.dropped)
		r.dropped = 0
	}
	for i, e := range batch {
		var result *mobulav1.CommandResult
		if failed == nil {
			result = results[i]
		}
		switch {
		case e.done != nil && result.GetCode() == mobulav1.ResultCode_RESULT_CODE_SENDER_DEAD:
			// The refusal says nothing about the record.
			e.done(nil, unavailable("the control plane refuses this node's commands: "+result.GetMessage(),
				mobulav1.Execution_EXECUTION_NOT_EXECUTED))
		case e.done != nil:
			e.done(result, failed)
		case result != nil && result.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
			r.logRefusal(e.command, result)
		}
	}
	r.committed = batch[len(batch)-1].command.GetSequence()
	r.waiters = slices.DeleteFunc(r.waiters, func(w flushWaiter) bool {
		if w.through > r.committed {
			return false
		}
		close(w.reached)
		return true
	})
}

// logRefusal logs the refusal of a command that has no callback. Most refusals only mean that the record has already
// changed. A limit means that the record is missing, which is a warning unless it repeats the last one.
func (r *Recorder) logRefusal(c *mobulav1.Command, result *mobulav1.CommandResult) {
	level, kind := slog.LevelDebug, kindOf(c)
	if result.GetCode() == mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED && kind != r.reported {
		level, r.reported = slog.LevelWarn, kind
	}
	r.log.Log(r.ctx, level, "control plane refused a command", "command", kind, "code", result.GetCode(), "message",
		result.GetMessage())
}

func unavailable(message string, x mobulav1.Execution) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: message, Execution: x}
}

func kindOf(c *mobulav1.Command) string { return fmt.Sprintf("%T", c.GetKind()) }

func isDiskFull(err error) bool {
	for _, detail := range status.Convert(err).Details() {
		if e, ok := detail.(*mobulav1.ErrorValue); ok && e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_OUT_OF_DISK {
			return true
		}
	}
	return false
}

// retryable reports whether the same batch may succeed later.
func retryable(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Aborted, codes.ResourceExhausted,
		codes.Canceled, codes.Unknown:
		return true
	default:
		return false
	}
}

// errorKind maps the code of a refused command to the error that a client sees.
func errorKind(c mobulav1.ResultCode) mobulav1.ErrorKind {
	switch c {
	case mobulav1.ResultCode_RESULT_CODE_NOT_FOUND:
		return mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND
	case mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, mobulav1.ResultCode_RESULT_CODE_CONFLICT:
		return mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS
	case mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED:
		return mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL
	default:
		return mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT
	}
}
