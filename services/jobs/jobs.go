// Package jobs runs submissions, and serves Ray's Jobs API for them on a node's HTTP port. docs/jobs.md describes it for users, and
// docs/adr has the design.
//
// The node that accepts a submission is its owner. For each submission, the owner opens a driver's session, and creates one actor in it: the
// supervisor, which runs the entrypoint and streams its output back. The owner writes that output into its log directory, and the
// submission's progress into a record in the control plane.
//
// Any node with an HTTP port answers for any submission. It reads the record, reads the log with ReadLog, and requests a stop by changing
// the record. If it finds an unfinished record whose owner is lost, it records the failure. Every change of a record is an event of package
// submission, and is written with compare-and-set.
package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"sync"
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
	unfinishedMax = 1000
	// supervisorsMax limits the supervisors of one owner. Further submissions stay pending. Each supervisor is a worker, and a node has at
	// most 512 workers, so half of them are left for tasks.
	supervisorsMax = 256
	// finishedMax and finishedBytesMax limit the records of finished submissions in the cluster. The oldest are deleted.
	finishedMax, finishedBytesMax = 1000, 16 << 20
	// startTimeout is how long a submission may wait while no node could run it. envStartTimeout replaces it with a limit on the whole wait.
	startTimeout    = 15 * time.Minute
	envStartTimeout = "RAY_JOB_START_TIMEOUT_SECONDS"
	// maintenanceInterval is how often an owner looks for stop requests from other nodes, and deletes old records.
	maintenanceInterval = time.Second
	// burstMin is after how many finished submissions an idle owner returns its unused memory to the system.
	burstMin = 50
	// callTimeout limits an operation on the control plane, and closeTimeout the recording of the failures when the node stops.
	callTimeout, closeTimeout = 30 * time.Second, 2 * time.Second
)

// errBusy says that the owner has unfinishedMax submissions.
var errBusy = fmt.Errorf("this node has %d unfinished submissions: wait until some have finished", unfinishedMax)

// Takeover turns this process into a supervisor's worker, if it was started as a worker. It does not return then. A program that serves this
// package's routes must call it first thing in main.
func Takeover() {
	if os.Getenv(takeover.EnvRole) == string(takeover.KindWorker) {
		supervisor.Register()
		mobula.Takeover()
	}
}

// Opener returns the function that starts the service. An entrypoint without a working directory starts in dir, if its machine has it.
func Opener(dir string) httproute.Open {
	return func(host httproute.Host) (httproute.Service, error) { return open(host, dir) }
}

// service owns the submissions that this node has accepted, and answers for those of all nodes.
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

	running       context.Context // is canceled when the node stops
	stop          context.CancelFunc
	recording     context.Context // is canceled closeTimeout later
	stopRecording context.CancelFunc
	background    sync.WaitGroup

	mu       sync.Mutex      // guards the fields below
	runs     map[string]*run // by UID. A run is here from before its record exists until after its record is final.
	arrivals uint64          // how many submissions have arrived
	finished int             // how many submissions have finished since the last maintenance
}

func open(host httproute.Host, startDir string) (*service, error) {
	s := &service{
		host: host, log: host.Logger, self: ownerOf(host.Ref), startDir: startDir,
		store: newStore(host.Control), packages: newPackageStore(filepath.Join(host.Dir, "runtime", ".packages")),
		node: mobulav1.NewNodeServiceClient(host.Conn), runs: make(map[string]*run),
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
	return s, nil
}

// Close kills the entrypoints of this node's submissions, and records them as failed. If the control plane does not answer in time, the next
// reader of the records does that.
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
	r := newRun(s, submission.New(request, rand.Text(), s.self, time.Now().UnixMilli()))
	s.mu.Lock()
	s.arrivals++
	arrival := s.arrivals
	if request.HasDemand() || len(s.runs) >= supervisorsMax { // Any other submission starts at once, and saves the write of Placed.
		r.record.Arrival = arrival
	}
	full := len(s.runs) >= unfinishedMax
	if !full {
		s.runs[r.record.UID] = r
	}
	s.mu.Unlock()
	if full {
		return errBusy
	}
	ctx, cancel := context.WithTimeout(s.running, callTimeout)
	defer cancel()
	if err := s.store.create(ctx, r.record); err != nil {
		s.forget(r) // If the record was written all the same, its next reader finds that it has no run.
		return err
	}
	r.openPackages()
	r.entry = s.queue.add(request.Place(arrival))
	s.background.Go(func() {
		defer s.forget(r)
		r.execute()
	})
	return nil
}

// forget removes a run that has nothing more to record.
func (s *service) forget(r *run) {
	s.mu.Lock()
	delete(s.runs, r.record.UID)
	s.finished++
	s.mu.Unlock()
	r.requestStop()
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

// failLost records the failure of the unfinished submissions whose owner is lost, and reports whether there were any.
func (s *service) failLost(ctx context.Context, all ...submission.Stored) (changed bool, err error) {
	nodes := sync.OnceValues(func() (map[string]*mobulav1.NodeRecord, error) { return listNodes(ctx, s.host.Control) })
	for _, stored := range all {
		if stored.Status.Final() || s.runOf(stored.Record) != nil {
			continue
		}
		lost := submission.Aborted{AtMS: time.Now().UnixMilli(), Type: submission.SupervisorDied, Message: ownerLostMessage(stored.Owner)}
		switch {
		case stored.Owner == s.self: // If the run has finished meanwhile, the record is final and ignores the event.
			lost.Type, lost.Message = submission.StartFailure, "The job was not started, because the control plane did not confirm its record in time."
		case stored.Owner.Node != s.self.Node:
			known, err := nodes()
			if err != nil {
				return changed, err
			}
			if isAlive(stored.Owner, known[stored.Owner.Node]) {
				continue
			}
			lost.AtMS = cmp.Or(known[stored.Owner.Node].GetEndedUnixNs()/int64(time.Millisecond), lost.AtMS)
		}
		if _, err := s.store.update(ctx, stored.Record, lost); err != nil && !errors.Is(err, errNotFound) {
			return changed, err
		}
		changed = true
	}
	return changed, nil
}

func ownerOf(ref *mobulav1.NodeRef) submission.Owner {
	return submission.Owner{Node: hex.EncodeToString(ref.GetNodeId()), Epoch: ref.GetEpoch()}
}

// isAlive reports whether an owner still runs. node is the record with its id, or nil. An owner may accept a submission just before its new
// epoch is registered.
func isAlive(owner submission.Owner, node *mobulav1.NodeRecord) bool {
	epoch := node.GetRef().GetEpoch()
	return node != nil && (epoch < owner.Epoch || epoch == owner.Epoch && node.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD)
}

func ownerLostMessage(owner submission.Owner) string {
	return fmt.Sprintf("The job was lost with node %s, which had accepted it.", owner.Node)
}

// maintain runs until the node stops. It calls the control plane only while this node has submissions.
func (s *service) maintain() {
	tick := time.NewTicker(maintenanceInterval)
	defer tick.Stop()
	for burst := 0; ; {
		select {
		case <-s.running.Done():
			return
		case <-tick.C:
		}
		s.mu.Lock()
		runs, finished := maps.Clone(s.runs), s.finished
		s.finished = 0
		s.mu.Unlock()
		ctx, cancel := context.WithTimeout(s.running, callTimeout)
		err := errors.Join(s.findStopRequests(ctx, runs), s.expireInfeasible(ctx, runs, time.Now()))
		if finished > 0 {
			err = errors.Join(err, s.prune(ctx))
		}
		cancel()
		if err != nil && s.running.Err() == nil {
			s.log.Warn("cannot maintain the records of submissions", "error", err)
		}
		if burst += finished; burst >= burstMin && finished == 0 && len(runs) == 0 {
			burst = 0
			debug.FreeOSMemory() // An idle Go program keeps the garbage of a burst for minutes.
		}
	}
}

// findStopRequests stops the runs whose records another node has changed to say so.
func (s *service) findStopRequests(ctx context.Context, runs map[string]*run) error {
	if len(runs) == 0 {
		return nil
	}
	revisions, err := s.store.revisions(ctx)
	if err != nil {
		return err
	}
	for _, r := range runs {
		if revision := revisions[r.record.ID()]; revision == 0 || revision == r.seenRevision {
			continue
		}
		stored, err := s.store.get(ctx, r.record.ID())
		if err != nil && !errors.Is(err, errNotFound) {
			return err
		}
		if r.seenRevision = stored.Revision; stored.UID == r.record.UID && (stored.StopRequested || stored.Status.Final()) {
			r.requestStop()
		}
	}
	return nil
}

// prune deletes the oldest records beyond the limits.
func (s *service) prune(ctx context.Context) error {
	all, err := s.list(ctx)
	if err != nil {
		return err
	}
	return s.store.delete(ctx, submission.Excess(all, finishedMax, finishedBytesMax)...)
}
