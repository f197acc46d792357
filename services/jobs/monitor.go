package jobs

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// stopMargin is how long a supervisor may take to stop beyond the entrypoint's grace. After that, it is killed.
	stopMargin = 15 * time.Second
	// pollTimeout limits a call to a detached supervisor. The owner then checks whether the supervisor has exited, and
	// calls again.
	pollTimeout = 3 * supervisor.PollWait
	// shutdownLag is how long a node that shuts down may take to kill a supervisor after it has closed the session of
	// the entrypoint's driver.
	shutdownLag = time.Second
)

// monitor follows the supervisor of one attempt, which this owner or an earlier one has placed.
type monitor struct {
	run    *run
	record submission.Record
	conn   *connection
	output *logWriter

	progress *progress
	cursor   supervisor.Cursor
	last     *supervisor.Report // is nil before the first report
	grace    atomic.Int64       // the entrypoint's time to exit after a stop, once it has started
}

// follow returns the attempt's last event. Unless the run is stopped or abandoned, it returns only when the entrypoint
// no longer runs.
func (m *monitor) follow() submission.Event {
	ctx, cancel := context.WithCancel(m.run.owning)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()
	helpers.Go(func() { m.limitStop(ctx, cancel) })
	m.progress, m.cursor = newProgress(), supervisor.Cursor{Takeovers: m.record.Takeovers, Changes: -1}
	defer m.progress.close()
	helpers.Go(func() { m.progress.record(m.run, m.record) })
	end, err := m.read(ctx, m.conn.session == nil)
	cause := err
	for pause := backoff.New(retryFirst, retryMax); err != nil; {
		if e, ok := errors.AsType[*mobula.Error](err); !m.conn.detached() || ok && e.Kind == mobula.SessionClosed {
			m.conn.close()
		}
		if !m.record.Movable() || hasExited(ctx, m.run.service.host, *m.record.Supervisor) || !pause.Wait(ctx) {
			return m.run.aborted(submission.SupervisorDied, "The job's supervisor or its node was lost: %v", cause)
		}
		before := m.last
		if end, err = m.read(ctx, true); m.last != before {
			cause = err
		}
	}
	if end.Failure != "" {
		return m.run.aborted(submission.ErrorType(end.Failure), "%s", end.Message)
	}
	return submission.Exited{AtMS: end.AtMS, Code: end.Code, LastLines: m.output.lastLines()}
}

// read handles reports until the last one, or until a call fails. Meanwhile it passes a stop request on to the
// supervisor.
func (m *monitor) read(ctx context.Context, lookUp bool) (*supervisor.End, error) {
	if lookUp && !m.conn.detached() {
		return nil, errors.New("its session is closed")
	}
	if lookUp {
		if err := m.conn.find(ctx, m.record.Supervisor.Name); err != nil {
			return nil, err
		}
	}
	ctx, cancel := m.conn.within(ctx)
	defer cancel()
	actor := m.conn.actor
	defer context.AfterFunc(m.run.stopping, func() { actor.Stop(ctx) })()
	for m.last == nil || m.last.End == nil {
		if err := m.poll(ctx); err != nil {
			return nil, err
		}
	}
	if end := m.last.End; end.Code == 0 && end.Failure == "" || !m.record.MayRetry() || m.record.Request.RetryErrors() {
		return end, nil
	}
	// A program fails when its node shuts down. That is the loss of a node, so the failure counts only if the
	// supervisor still answers.
	sleep(m.run.pending, shutdownLag)
	err := m.poll(ctx)
	return m.last.End, err
}

// poll handles one report.
func (m *monitor) poll(ctx context.Context) error {
	if m.conn.detached() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pollTimeout)
		defer cancel()
	}
	report, err := m.conn.actor.Poll(ctx, m.cursor)
	if err != nil {
		return err
	}
	m.output.write(report.Output)
	if log := m.record.NewLog(); m.last == nil && log != m.record.LogOf(m.record.Attempt()) {
		log.Base = report.Offset
		m.run.recordEvent(m.record, submission.LogCopied{Log: log})
	}
	if report.Changes != m.cursor.Changes && report.Started != nil {
		m.grace.Store(int64(report.Started.Grace))
		m.progress.update(report)
	}
	m.last, m.cursor.Offset, m.cursor.Changes = &report, report.Offset+int64(len(report.Output)), report.Changes
	return nil
}

// limitStop gives up on a supervisor that does not finish in time after a stop request.
func (m *monitor) limitStop(ctx context.Context, giveUp func()) {
	select {
	case <-ctx.Done():
	case <-m.run.stopping.Done():
		// A new owner learns the grace during the margin.
		if sleep(ctx, stopMargin) && sleep(ctx, time.Duration(m.grace.Load())) {
			giveUp()
		}
	}
}
