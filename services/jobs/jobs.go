// Package jobs runs submissions, and serves Ray's Jobs API for them on a node's HTTP port. docs/clusters/jobs.md
// describes it for users, and docs/adr has the design.
//
// The node that accepts a submission is its first owner. For each attempt, the owner opens a driver's session, and
// creates one actor in it: the supervisor, which runs the entrypoint (launch.go). The owner polls the supervisor
// (monitor.go). It writes the output into its log directory, and the submission's progress into a record in the control
// plane.
//
// Any node with an HTTP port answers for any submission. It reads the record, reads the log with ReadLog, and requests
// a stop by changing the record. If an owner is lost, such a node ends the attempts that ran there (lost.go), and takes
// over the unfinished submissions (adopter.go). Every change of a record is an event of package submission, and is
// written with compare-and-set.
package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// unfinishedMax limits the unfinished submissions of one owner. Further submissions are refused.
	unfinishedMax = 1000 // limits.md: unfinishedSubmissions
	// supervisorsMax limits the supervisors of one owner. Further submissions stay pending. Each supervisor is a
	// worker, and a node has at most 512 workers, so half of them are left for tasks.
	supervisorsMax = 256 // limits.md: runningSubmissions
	// finishedMax and finishedBytesMax limit the records of finished submissions in the cluster. The oldest are
	// deleted.
	finishedMax      = 1000     // limits.md: finishedSubmissions
	finishedBytesMax = 16 << 20 // limits.md: finishedSubmissionBytes
	// startTimeout is how long a submission may wait while no node could run it. envStartTimeout replaces it with a
	// limit on the whole wait.
	startTimeout    = 15 * time.Minute // limits.md: submissionStart
	envStartTimeout = "RAY_JOB_START_TIMEOUT_SECONDS"
	// maintenanceInterval is how often a node looks for stop requests and lost owners, and deletes old records.
	maintenanceInterval = time.Second
	// burstMin is after how many finished submissions an idle owner returns its unused memory to the system.
	burstMin = 50
	// callTimeout limits an operation on the control plane, and closeTimeout the recording of the failures when the
	// node stops.
	callTimeout, closeTimeout = 30 * time.Second, 2 * time.Second
)

// errBusy says that the owner has unfinishedMax submissions.
var errBusy = fmt.Errorf("this node has %d unfinished submissions: wait until some have finished", unfinishedMax)

// Takeover turns this process into a supervisor's worker, if it was started as a worker. It does not return then. A
// program that serves this package's routes must call it first thing in main.
func Takeover() {
	if os.Getenv(takeover.EnvRole) == string(takeover.KindWorker) {
		supervisor.Register()
		mobula.Takeover()
	}
}

// Opener returns the function that starts the service. An entrypoint without a working directory starts in dir, if its
// machine has it.
func Opener(dir string) httproute.Open {
	return func(host httproute.Host) (httproute.Service, error) { return open(host, dir) }
}

// service owns the submissions that this node has accepted or taken over, and answers for those of all nodes.
type service struct {
	host     httproute.Host
	log      *slog.Logger
	self     submission.Owner
	startDir string
	waitMax  time.Duration // the value of envStartTimeout, or 0
	store    *store
	packages *packageStore
	node     mobulav1.NodeServiceClient
	queue    queue
	arrivals atomic.Uint64 // how many submissions have arrived

	storedPackages *storedPackages

	running       context.Context // is canceled when the node stops
	stop          context.CancelFunc
	recording     context.Context // is canceled closeTimeout later
	stopRecording context.CancelFunc
	background    sync.WaitGroup

	mu sync.Mutex // guards the fields below
	// By UID. A run is here from before its record exists until after its record is final or taken over.
	runs     map[string]*run
	finished int // how many submissions have finished since the last maintenance
}

func open(host httproute.Host, startDir string) (*service, error) {
	s := &service{
		host:           host,
		log:            host.Logger,
		self:           ownerOf(host.Ref),
		startDir:       startDir,
		store:          newStore(host.Control),
		packages:       newPackageStore(filepath.Join(host.Dir, "runtime", ".packages")),
		node:           mobulav1.NewNodeServiceClient(host.Conn),
		runs:           make(map[string]*run),
		storedPackages: newStoredPackages(host.Control),
	}
	if text := os.Getenv(envStartTimeout); text != "" {
		seconds, err := strconv.ParseFloat(text, 64)
		if valid := err == nil && seconds > 0 && seconds < 1e9; !valid {
			return nil, fmt.Errorf("%s is %q, but must be a positive number of seconds", envStartTimeout, text)
		}
		s.waitMax = max(1, time.Duration(seconds*float64(time.Second)))
	}
	s.running, s.stop = context.WithCancel(context.Background())
	s.recording, s.stopRecording = context.WithCancel(context.Background())
	s.background.Go(s.maintain)
	sweeper := sweeper{host: host, packages: s.storedPackages, records: scanner{store: s.store}}
	s.background.Go(func() { sweeper.run(s.running) })
	return s, nil
}

// Close leaves the movable submissions to their next owner. It kills the other entrypoints, and records them as failed.
// If the control plane does not answer in time, the next reader of the records does that.
func (s *service) Close() error {
	s.stop()
	timer := time.AfterFunc(closeTimeout, s.stopRecording)
	s.background.Wait()
	timer.Stop()
	s.stopRecording()
	return nil
}

// submit records a checked request, and starts it in the background. It does not depend on the client's connection.
func (s *service) submit(request submission.Request) error {
	record, arrival := submission.New(request, rand.Text(), s.self, time.Now().UnixMilli()), s.arrivals.Add(1)
	s.mu.Lock()
	// Any other submission starts at once, and saves the write of Placed.
	if record.Movable() || len(s.runs) >= supervisorsMax {
		record.Version, record.Arrival = submission.FormatVersion, arrival
	}
	if len(s.runs) >= unfinishedMax {
		s.mu.Unlock()
		return errBusy
	}
	r := newRun(s, record)
	s.runs[record.UID] = r
	s.mu.Unlock()
	r.packages.open(s.packages, record)
	if err := s.create(record, r.packages); err != nil {
		s.forget(r) // If the record was written all the same, its next reader finds that it has no run.
		return err
	}
	s.start(r, arrival)
	return nil
}

// create writes a new record, and the packages of a movable one. If those cannot be stored, only a submission with
// retries is refused.
func (s *service) create(record submission.Record, packages *packageSet) error {
	ctx, cancel := context.WithTimeout(s.running, callTimeout)
	defer cancel()
	var unstored error
	if record.Movable() {
		if record.Packages, unstored = packages.digests(); unstored != nil && record.MayRetry() {
			return unstored
		}
	}
	if err := s.store.create(ctx, record); err != nil {
		return err
	}
	switch unstored = cmp.Or(unstored, packages.store(ctx, record)); {
	case unstored == nil:
	case !record.MayRetry():
		s.log.Warn("a submission fails if this node is lost before it starts", "submission",
			record.ID(), "reason", unstored)
	default:
		if stored, err := s.store.get(ctx, record.ID()); err == nil && stored.UID == record.UID {
			return errors.Join(unstored, s.store.delete(ctx, stored))
		}
		return unstored
	}
	return nil
}

// start executes a run in the background. Runs enter the queue in the order of the calls, except that a retry pauses
// first.
func (s *service) start(r *run, arrival uint64) {
	if r.record.Supervisor != nil {
		r.entry = s.queue.addPlaced()
	} else if r.record.Attempt() == 1 {
		r.entry = s.queue.add(r.record.Request.Place(arrival))
	}
	r.started.Store(true)
	s.background.Go(func() {
		defer s.forget(r)
		r.execute()
	})
}

// forget removes a run that has nothing more to record.
func (s *service) forget(r *run) {
	s.mu.Lock()
	delete(s.runs, r.record.UID)
	s.finished++
	s.mu.Unlock()
	r.packages.close()
	r.abandon()
	close(r.done)
}

// runOf returns the run of a record, or nil if this node has none.
func (s *service) runOf(record submission.Record) *run {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runs[record.UID]
}

// requestStop asks a submission to stop, and reports whether it was unfinished.
func (s *service) requestStop(ctx context.Context, record submission.Record) (bool, error) {
	record, err := s.store.update(ctx, record, submission.StopRequested{})
	if err != nil {
		return false, err
	}
	if r := s.runOf(record); r != nil {
		r.requestStop()
	}
	return !record.Status.Final(), nil
}

// get returns the record with an id.
func (s *service) get(ctx context.Context, id string) (submission.Stored, error) {
	stored, err := s.store.get(ctx, id)
	if err != nil {
		return stored, err
	}
	if changed, err := s.failLost(ctx, stored); err != nil || !changed {
		return stored, err
	}
	return s.store.get(ctx, id)
}

// list returns all records.
func (s *service) list(ctx context.Context) ([]submission.Stored, error) {
	all, err := s.store.list(ctx)
	if err != nil {
		return nil, err
	}
	if changed, err := s.failLost(ctx, all...); err != nil || !changed {
		return all, err
	}
	return s.store.list(ctx)
}

// maintain runs until the node stops.
func (s *service) maintain() {
	records, others := scanner{store: s.store}, adopter{service: s}
	for burst := 0; sleep(s.running, maintenanceInterval); {
		s.mu.Lock()
		runs, finished := maps.Clone(s.runs), s.finished
		s.finished = 0
		s.mu.Unlock()
		maps.DeleteFunc(runs, func(_ string, r *run) bool { return !r.started.Load() })
		ctx, cancel := context.WithTimeout(s.running, callTimeout)
		unfinished, _, err := records.scan(ctx)
		if err == nil {
			applyChanges(runs, unfinished)
			err = errors.Join(others.adoptAll(ctx, unfinished), s.expireInfeasible(ctx, runs, time.Now()))
		}
		if finished > 0 {
			err = errors.Join(err, s.prune(ctx))
		}
		cancel()
		if err != nil && s.running.Err() == nil && len(runs)+len(unfinished)+finished > 0 {
			s.log.Warn("cannot maintain the records of submissions", "error", err)
		}
		if burst += finished; burst >= burstMin && finished == 0 && len(runs) == 0 {
			burst = 0
			debug.FreeOSMemory() // An idle Go program keeps the garbage of a burst for minutes.
		}
	}
}

// applyChanges tells runs what other nodes have written into their records. The records must have been read after the
// runs have started.
func applyChanges(runs map[string]*run, unfinished []submission.Stored) {
	lost := maps.Clone(runs)
	for _, stored := range unfinished {
		if r := runs[stored.UID]; r != nil && r.record.Takeovers == stored.Takeovers {
			delete(lost, stored.UID)
			if stored.StopRequested {
				r.requestStop()
			}
		}
	}
	for _, r := range lost {
		r.abandon()
	}
}

// prune deletes the oldest records beyond the limits.
func (s *service) prune(ctx context.Context) error {
	all, err := s.list(ctx)
	if err != nil {
		return err
	}
	return s.store.delete(ctx, submission.Excess(all, finishedMax, finishedBytesMax)...)
}
