package record

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// lookEvery is how often the recorder lists the jobs.
	lookEvery = 2 * time.Second
	// intervalMax is the longest time between two records of a running job. The interval starts at lookEvery and
	// doubles. The records of a running job that is younger than this are brief.
	intervalMax = 16 * time.Second
	// recentJobs is how many of the newest jobs are listed, in order to find those that started and finished between
	// two looks.
	recentJobs = 100
	// warnEvery is how often a lasting failure is logged.
	warnEvery = 10 * time.Minute
	// finalTimeout limits the records that Close writes. A Go program kills its own node after ten seconds.
	finalTimeout = 7 * time.Second
)

// Recorder keeps the record of each job of a cluster up to date, until the job has finished.
type Recorder struct {
	source  Source
	dir     Dir
	log     *slog.Logger
	opened  time.Time
	cancel  context.CancelFunc
	running sync.WaitGroup

	// Only the recorder's goroutine uses the fields below, and Close after that goroutine has returned.
	jobs    map[id.Job]*progress // the jobs of the latest list
	warned  time.Time            // when a failure was last logged
	closing bool                 // the node is shutting down
	node    []byte               // the node's id, once it is closing
}

// progress is what the recorder has done for one job.
type progress struct {
	complete bool // the final record is written
	finished bool // the job had finished at the latest attempt
	due      time.Time
	interval time.Duration
}

// Start records jobs in dir until Close. It ignores the jobs that have already finished, because the node no longer has
// their details. But if such a job has an incomplete record, that record gets the job's final status.
func Start(source Source, dir Dir, log *slog.Logger) (*Recorder, error) {
	if err := dir.Create(); err != nil {
		return nil, fmt.Errorf("prepare the history directory: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &Recorder{source: source, dir: dir, log: log, opened: time.Now(), cancel: cancel}
	r.running.Go(func() { r.run(ctx) })
	return r, nil
}

// Close writes the records a last time. A failure is logged, because it should not fail the node's shutdown.
func (r *Recorder) Close() {
	r.cancel()
	r.running.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), finalTimeout)
	defer cancel()
	for _, p := range r.jobs {
		p.due = time.Time{}
	}
	node, err := r.source.nodeID(ctx)
	r.closing, r.node = true, node
	if err := errors.Join(err, r.look(ctx)); err != nil {
		r.log.Warn("cannot write the final job records", "dir", r.dir, "error", err)
	}
}

func (r *Recorder) run(ctx context.Context) {
	ticker := time.NewTicker(lookEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if err := r.look(ctx); err != nil && ctx.Err() == nil && time.Since(r.warned) > warnEvery {
			r.warned = time.Now()
			r.log.Warn("cannot write job records; trying again", "dir", r.dir, "error", err)
		}
	}
}

// look writes the records that are due.
func (r *Recorder) look(ctx context.Context) error {
	jobs, err := r.list(ctx)
	if err != nil {
		return err
	}
	known := make(map[id.Job]*progress, len(jobs))
	var failure error
	for _, job := range jobs {
		p := r.jobs[JobID(job)]
		if p == nil {
			p = &progress{
				complete: Finished(job) && job.GetRecord().GetStartedUnixNs() < r.opened.UnixNano() &&
					!r.hasIncompleteRecord(job),
			}
		}
		known[JobID(job)] = p
		if job.GetInternal() {
			p.complete = true // Mobula's own jobs get no record.
		}
		if p.complete || p.finished == Finished(job) && time.Now().Before(p.due) {
			continue
		}
		p.interval = min(max(2*p.interval, lookEvery), intervalMax)
		p.finished, p.due = Finished(job), time.Now().Add(p.interval-lookEvery/2)
		if err := r.write(ctx, job, p); failure == nil {
			failure = err
		}
	}
	r.jobs = known
	return failure
}

func (r *Recorder) hasIncompleteRecord(job *mobulav1.JobInfo) bool {
	h, err := r.dir.LoadHeader(JobID(job))
	return err == nil && !h.Complete
}

// list returns the newest jobs. If an older job may need a record, it returns all jobs.
func (r *Recorder) list(ctx context.Context) ([]*mobulav1.JobInfo, error) {
	recent, err := r.source.Jobs(ctx, recentJobs)
	if err != nil || len(recent) < recentJobs {
		return recent, err
	}
	listed := make(map[id.Job]bool, len(recent))
	for _, job := range recent {
		listed[JobID(job)] = true
	}
	needsAll := r.jobs[JobID(recent[len(recent)-1])] == nil // Older jobs may be new to the recorder too.
	for job, p := range r.jobs {
		needsAll = needsAll || !p.complete && !listed[job]
	}
	if !needsAll {
		return recent, nil
	}
	return r.source.AllJobs(ctx)
}

// write captures a job and saves its record.
func (r *Recorder) write(ctx context.Context, job *mobulav1.JobInfo, p *progress) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	previous, _ := r.dir.Load(JobID(job)) // A missing or damaged record is replaced.
	if previous != nil && previous.Complete {
		p.complete = true // Another node shares the directory, or the job had dropped out of the list.
		return nil
	}
	record, err := r.capture(ctx, job, previous)
	if err != nil {
		return err
	}
	if errors.Is(ctx.Err(), context.Canceled) { // Close captures the job again.
		return ctx.Err()
	}
	if err := r.dir.Save(JobID(job), record); err != nil {
		return err
	}
	p.complete = record.Complete
	return nil
}

// capture captures a job. If the node is shutting down while the job runs, the record says so.
func (r *Recorder) capture(ctx context.Context, job *mobulav1.JobInfo, previous *Record) (*Record, error) {
	if Finished(job) || !r.closing {
		young := time.Since(time.Unix(0, job.GetRecord().GetStartedUnixNs())) < intervalMax
		return r.source.capture(ctx, job, previous, young && !Finished(job))
	}
	note := "The node that recorded this job was shut down while the job still ran on other nodes."
	hasDriver := job.GetRecord().GetPid() != 0
	if len(r.node) > 0 && bytes.Equal(job.GetRecord().GetNode().GetNodeId(), r.node) {
		note, job = "The job's node was shut down, and this record shows the job just before that.",
			stoppedWithNode(job, hasDriver)
	}
	record, err := r.source.Capture(ctx, job, previous)
	if err != nil {
		return nil, err
	}
	record.Notes = append(record.Notes, note)
	// The job's detached actors may restart with the node, and are then recorded again.
	record.Complete = record.Complete && hasDriver
	return record, nil
}

// stoppedWithNode returns the row that a job has once its driver's node has shut down. The node cannot be asked for it
// by then.
func stoppedWithNode(job *mobulav1.JobInfo, hasDriver bool) *mobulav1.JobInfo {
	job = proto.CloneOf(job)
	j := job.GetRecord()
	j.Status, j.EndedUnixNs = mobulav1.JobStatus_JOB_STATUS_FAILED, time.Now().UnixNano()
	j.Cause = &mobulav1.Cause{
		Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: "the driver's node was shut down", Node: j.GetNode(),
	}
	if !hasDriver {
		j.Status, j.Cause.Message = mobulav1.JobStatus_JOB_STATUS_STOPPED,
			"its node was shut down while only its detached actors ran"
	}
	return job
}
