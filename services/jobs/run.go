package jobs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// messageBytesMax limits the message of a failure.
	messageBytesMax = 8 << 10
	// attemptPauseFirst and attemptPauseMax are the shortest and the longest pause before a retry.
	attemptPauseFirst, attemptPauseMax = time.Second, time.Minute
)

// run is one owner's part of one submission. One goroutine executes it.
type run struct {
	service  *service
	record   submission.Record // as it was created or taken over; the current state is in the store
	packages *packageSet
	entry    *entry        // its place in the queue, or nil between two attempts
	started  atomic.Bool   // its record exists
	done     chan struct{} // is closed when the run has nothing more to record

	owning   context.Context // is canceled by abandon, and when the node stops
	abandon  context.CancelFunc
	stopping context.Context // is canceled by requestStop
	stop     context.CancelFunc
	// is canceled by giveUp, by requestStop and with owning. That has no effect on a supervisor that is placed.
	pending context.Context
	giveUp  context.CancelCauseFunc

	lastFeasible time.Time // when expireInfeasible has last seen a node that is large enough; only it uses the field
}

func newRun(s *service, record submission.Record) *run {
	r := &run{service: s, record: record, done: make(chan struct{}), packages: &packageSet{stored: s.storedPackages}}
	r.owning, r.abandon = context.WithCancel(s.running)
	r.stopping, r.stop = context.WithCancel(context.Background())
	r.pending, r.giveUp = context.WithCancelCause(r.owning)
	return r
}

// requestStop stops the run. Its record must have the request already.
func (r *run) requestStop() {
	r.stop()
	r.giveUp(nil)
}

// execute runs attempts until the status is final, or until this node is no longer the owner.
func (r *run) execute() {
	for record, owned := r.record, true; owned; {
		if r.entry == nil {
			sleep(r.pending, backoff.Delay(attemptPauseFirst, attemptPauseMax, len(record.Earlier)))
			r.entry = r.service.queue.add(record.Request.Place(record.Arrival))
		}
		record, owned = r.attempt(record)
	}
}

// attempt runs the current attempt of a record, and returns what recordEvent returns for its end. The log is complete
// and the token is revoked before that event. The supervisor is killed only after it, so that the next owner can still
// ask for the exit code.
func (r *run) attempt(record submission.Record) (_ submission.Record, owned bool) {
	s := r.service
	output := newLogWriter(s.host.CreateLog(record.NewLog().Name))
	c := &connection{run: r}
	defer c.close()
	var end submission.Event
	if record.Supervisor == nil {
		l := &launch{run: r, record: record, conn: c}
		end = l.start()
		record = l.record
	}
	if end == nil {
		r.packages.close() // A retry uses the copies in the control plane.
		end = (&monitor{run: r, record: record, conn: c, output: output}).follow()
	}
	s.queue.remove(r.entry)
	r.entry = nil
	if err := output.close(); err != nil {
		s.log.Warn("the log of a submission is incomplete", "submission", record.ID(), "error", err)
	}
	if _, exited := end.(submission.Exited); !exited && record.Movable() && r.owning.Err() != nil {
		return record, false // The next owner continues.
	}
	if !c.detached() {
		c.close()
	}
	r.persist(func(ctx context.Context) error { return s.revokeToken(ctx, record) })
	next, owned := r.recordEvent(record, end)
	if next.Status.Final() || next.Attempt() > record.Attempt() {
		c.kill()
	}
	return next, owned
}

// recordEvent applies an event in the term of a record. It returns the stored record, and whether this run must
// continue it.
func (r *run) recordEvent(record submission.Record, event submission.Event) (_ submission.Record, owned bool) {
	r.persist(func(ctx context.Context) error {
		next, err := r.service.store.update(ctx, record, record.InTerm(event))
		if err == nil {
			record, owned = next, next.Takeovers == record.Takeovers && !next.Status.Final()
		}
		return err
	})
	if !owned {
		r.abandon()
	}
	return record, owned
}

// persist repeats a write to the control plane until the node stops, which a node does when it has lost its control
// plane.
func (r *run) persist(write func(context.Context) error) {
	s := r.service
	for pause := backoff.New(retryFirst, 10*retryMax); ; {
		ctx, cancel := context.WithTimeout(s.recording, callTimeout)
		err := write(ctx)
		cancel()
		if err == nil || errors.Is(err, errNotFound) || errors.Is(err, errUnreadable) {
			return
		}
		s.log.Warn("cannot record the progress of a submission", "submission", r.record.ID(), "error", err)
		if !pause.Wait(s.recording) {
			return
		}
	}
}

// aborted returns the event for a run that has no exit code. If the node is stopping, that is the reason, whatever
// error it has caused.
func (r *run) aborted(errorType submission.ErrorType, format string, args ...any) submission.Aborted {
	message := fmt.Sprintf(format, args...)
	if r.service.running.Err() != nil {
		errorType, message = submission.SupervisorDied, fmt.Sprintf(
			"The job was killed because node %s, which had accepted it, was shut down.", r.record.Owner.Node,
		)
	}
	return submission.Aborted{
		AtMS:    time.Now().UnixMilli(),
		Type:    errorType,
		Message: strings.ToValidUTF8(message[:min(len(message), messageBytesMax)], ""),
	}
}

// connect opens the session of the supervisor's job. The HTTP port opens shortly before the node accepts drivers, so it
// waits for that.
func (r *run) connect(ctx context.Context) (session context.Context, closeSession func(), err error) {
	supervisor.Register()
	pending, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for pause := backoff.New(retryFirst, retryMax); ; {
		session, closeSession, err := mobula.Init(r.service.running, mobula.WithPriority(r.record.Request.Priority()),
			mobula.WithAddress(r.service.host.Dir), mobula.WithNamespace(keyspace.Supervisors+r.record.ID()),
			mobula.WithOutput(nil), mobula.WithReconnect(false))
		if early := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED); !early ||
			!pause.Wait(pending) {
			return session, closeSession, err
		}
	}
}

// sleep waits for a time, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
