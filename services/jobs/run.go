package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/raytoken"
	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// partBytes is how much of a package is sent in one call. Such a part stays out of the object store, which may be full.
	partBytes = 96 << 10
	// stopMargin is how long a supervisor may take to stop beyond the entrypoint's grace. After that, its job is closed, which kills it.
	stopMargin = 15 * time.Second
	// messageBytesMax limits the message of a failure.
	messageBytesMax = 8 << 10
)

// ownerVariables are taken from the owner's environment, because the node withholds them from workers or sets them for workers.
var ownerVariables = []string{"PYTHONHOME", "PYTHONPATH", "VIRTUAL_ENV", "NODE_OPTIONS", "GOMAXPROCS"}

// run is the owner's part of one submission. One goroutine executes it.
type run struct {
	service *service
	record  submission.Record // as it was created; the current state is in the store
	done    chan struct{}     // is closed when the run has nothing more to record

	stopping    context.Context // is canceled by requestStop
	requestStop context.CancelFunc
	grace       atomic.Int64 // the entrypoint's time to exit after a stop, once it has started

	entry   *entry          // its place in the queue
	pending context.Context // is canceled by giveUp and by requestStop. That has no effect once the supervisor has its packages.
	giveUp  context.CancelCauseFunc

	lastFeasible time.Time // when expireInfeasible has last seen a node that is large enough; only it uses the field
	seenRevision uint64    // the revision that findStopRequests has read last; only it uses the field

	packages   map[string]*os.File // by name. An open file stays readable when its package expires.
	packageErr error
	output     *logWriter
}

func newRun(s *service, record submission.Record) *run {
	r := &run{service: s, record: record, done: make(chan struct{}), packages: make(map[string]*os.File)}
	r.stopping, r.requestStop = context.WithCancel(context.Background())
	r.pending, r.giveUp = context.WithCancelCause(r.stopping)
	return r
}

// openPackages opens the packages of the runtime environment. A missing package fails the submission, as it does in Ray.
func (r *run) openPackages() {
	env, _ := r.record.Request.RuntimeEnv.Parse() // The request has been checked.
	for _, name := range env.Packages() {
		f, err := r.service.packages.open(name)
		if err != nil {
			r.packageErr = err
			return
		}
		r.packages[name] = f
	}
}

func (r *run) closePackages() {
	for name, f := range r.packages {
		_ = f.Close() // It was only read.
		delete(r.packages, name)
	}
}

// execute runs the submission. The log is complete and the token is revoked before the status becomes final.
func (r *run) execute() {
	s := r.service
	r.output = newLogWriter(s.host.CreateLog(logName(r.record)))
	end := r.supervise()
	s.queue.remove(r.entry)
	r.closePackages()
	if err := r.output.close(); err != nil {
		s.log.Warn("the log of a submission is incomplete", "submission", r.record.ID(), "error", err)
	}
	r.recordEvent(end)
}

// recordEvent applies an event to the record. It keeps trying until the node stops, which a node does when it has lost its control plane.
func (r *run) recordEvent(event submission.Event) {
	s := r.service
	for pause := backoff.New(retryFirst, 10*retryMax); ; {
		ctx, cancel := context.WithTimeout(s.recording, callTimeout)
		_, err := s.store.update(ctx, r.record, event)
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

// aborted returns the event for a run that has no exit code. If the node is stopping, that is the reason, whatever error it has caused.
func (r *run) aborted(errorType submission.ErrorType, format string, args ...any) submission.Event {
	message := fmt.Sprintf(format, args...)
	if r.service.running.Err() != nil {
		errorType, message = submission.SupervisorDied, fmt.Sprintf("The job was killed because node %s, which had accepted it, was shut down.", r.record.Owner.Node)
	}
	return submission.Aborted{AtMS: time.Now().UnixMilli(), Type: errorType, Message: strings.ToValidUTF8(message[:min(len(message), messageBytesMax)], "")}
}

// supervise waits in the queue, runs the submission, and returns the final event.
func (r *run) supervise() submission.Event {
	s := r.service
	if r.packageErr != nil {
		return r.aborted(submission.SetupFailure, "runtime_env setup failed: %v", r.packageErr)
	}
	defer context.AfterFunc(s.running, func() { r.giveUp(nil) })()
	if s.waitMax > 0 {
		defer r.giveUpAfter(s.waitMax).Stop()
	}
	for {
		select {
		case <-r.pending.Done():
			return r.notStarted(r.pending.Err())
		case turn := <-r.entry.turns:
			if end := r.takeTurn(turn); end != nil {
				return end
			}
		}
	}
}

// giveUpAfter fails the submission unless its supervisor has started within a time.
func (r *run) giveUpAfter(limit time.Duration) *time.Timer {
	return time.AfterFunc(limit, func() {
		r.giveUp(timeoutError(fmt.Sprintf("The job did not start within %v. No node may have its resources and labels free.", limit)))
	})
}

// notStarted returns the event for a run whose supervisor has not started.
func (r *run) notStarted(err error) submission.Event {
	if timeout, ok := errors.AsType[timeoutError](context.Cause(r.pending)); ok {
		return r.aborted(submission.StartTimeout, "%v", timeout)
	}
	return r.aborted(submission.StartFailure, "The job could not be started: %v", err)
}

// takeTurn starts a supervisor, follows it, and returns the final event. If the turn is lost first, nothing has run, and it returns nil.
func (r *run) takeTurn(turn context.Context) submission.Event {
	s := r.service
	tokenID, token, err := s.host.Tokens.Issue(httproute.Submit, "submission "+r.record.ID())
	if err != nil {
		return r.notStarted(err)
	}
	defer s.host.Tokens.Release(tokenID)
	session, closeSession, err := r.connect()
	if err != nil {
		return r.notStarted(err)
	}
	defer closeSession() // This kills the supervisor, and whatever it has left.
	starting, cancelStart := context.WithCancel(session)
	defer cancelStart()
	defer context.AfterFunc(r.pending, cancelStart)()
	defer context.AfterFunc(turn, cancelStart)()
	actor := supervisor.Create(session, r.spec(starting, token), placement(r.record)...)
	if err := actor.WaitReady(starting); err != nil && turn.Err() == nil {
		return r.notStarted(err)
	}
	if !s.queue.claim(turn, r.entry) {
		return nil
	}
	sending, cancel := context.WithTimeout(starting, max(startTimeout, s.waitMax))
	defer cancel()
	if err := r.sendPackages(sending, actor); err != nil {
		return r.notStarted(err)
	}
	return r.follow(session, actor)
}

// connect opens the session of the supervisor's job. The HTTP port opens shortly before the node accepts drivers, so it waits for that.
func (r *run) connect() (session context.Context, closeSession func(), err error) {
	supervisor.Register()
	pending, cancel := context.WithTimeout(r.pending, startTimeout)
	defer cancel()
	for pause := backoff.New(retryFirst, retryMax); ; {
		session, closeSession, err := mobula.Init(r.service.running, mobula.WithPriority(r.record.Request.Priority()),
			mobula.WithAddress(r.service.host.Dir), mobula.WithNamespace(keyspace.Supervisors+r.record.ID()), mobula.WithOutput(nil))
		if early := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED); !early || !pause.Wait(pending) {
			return session, closeSession, err
		}
	}
}

func (r *run) spec(ctx context.Context, token string) supervisor.Spec {
	request := r.record.Request
	spec := supervisor.Spec{
		ID: r.record.ID(), Entrypoint: request.Entrypoint, Metadata: request.Metadata, Dir: r.service.startDir, Port: r.port(ctx),
		Env: map[string]string{raytoken.Variable: token, "MOBULA_PRIORITY": strconv.Itoa(request.Priority())},
	}
	spec.RuntimeEnv, _ = json.Marshal(request.RuntimeEnv) // It was decoded from JSON.
	for _, name := range ownerVariables {
		spec.Env[name] = os.Getenv(name)
	}
	return spec
}

// port returns where the entrypoint can use its token.
func (r *run) port(ctx context.Context) supervisor.Port {
	host := r.service.host
	if !strings.HasPrefix(host.URL, "http://") { // A certificate rarely names an IP address.
		return supervisor.Port{}
	}
	port := supervisor.Port{URL: host.URL, OwnerIP: "127.0.0.1", AllAddresses: host.AllAddresses}
	if r.record.Request.HasDemand() { // The entrypoint may run on another machine.
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		nodes, _ := listNodes(ctx, host.Control) // Without its record, the owner has no address for other machines.
		port.OwnerIP = addressOf(nodes[r.record.Owner.Node])
	}
	return port
}

// placement returns the options of a submission's supervisor.
func placement(record submission.Record) []mobula.Option {
	request := record.Request
	options := []mobula.Option{mobula.CPU(request.CPUs), mobula.GPU(request.GPUs), mobula.Memory(int64(math.Ceil(request.Memory)))}
	for name, quantity := range request.Resources {
		options = append(options, mobula.Resource(name, quantity))
	}
	for label, expression := range request.LabelSelector {
		options = append(options, mobula.LabelSelector(label, expression))
	}
	if !request.HasDemand() {
		options = append(options, mobula.OnNode(record.Owner.Node))
	}
	return options
}

func (r *run) sendPackages(ctx context.Context, actor supervisor.Handle) error {
	defer r.closePackages()
	for name, f := range r.packages {
		for part := make([]byte, partBytes); ; {
			n, err := f.Read(part)
			if errors.Is(err, io.EOF) {
				break
			}
			if err == nil {
				err = actor.Receive(ctx, name, part[:n])
			}
			if err != nil {
				return fmt.Errorf("send the package %s to the entrypoint's node: %w", name, err)
			}
		}
	}
	return nil
}

// follow has the supervisor run the entrypoint, and handles its reports until the last one.
func (r *run) follow(session context.Context, actor supervisor.Handle) submission.Event {
	ctx, cancel := context.WithCancel(session)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()
	reports := actor.Run(ctx)
	helpers.Go(func() { r.forwardStop(ctx, cancel, actor) })
	progress := newProgress()
	defer progress.close()
	helpers.Go(func() { progress.record(r) })
	for report, err := range reports.All(ctx) {
		switch {
		case err != nil:
			return r.aborted(submission.SupervisorDied, "The job's supervisor or its node was lost: %v", err)
		case report.Started != nil:
			r.grace.Store(int64(report.Started.Grace))
			progress.started(report.Started.Node)
		case report.Driver != nil:
			progress.driverConnected(*report.Driver)
		case report.End == nil:
			r.output.write(report.Output)
		case report.End.Failure != "":
			return r.aborted(submission.ErrorType(report.End.Failure), "%s", report.End.Message)
		default:
			return submission.Exited{AtMS: time.Now().UnixMilli(), Code: report.End.Code, LastLines: r.output.lastLines()}
		}
	}
	return r.aborted(submission.SupervisorDied, "The job's supervisor has stopped without an exit code.")
}

// forwardStop passes a stop request on to the supervisor, and gives up on a supervisor that does not finish in time.
func (r *run) forwardStop(ctx context.Context, giveUp func(), actor supervisor.Handle) {
	select {
	case <-ctx.Done():
		return
	case <-r.stopping.Done():
	}
	actor.Stop(ctx)
	select {
	case <-ctx.Done():
	case <-time.After(time.Duration(r.grace.Load()) + stopMargin):
		giveUp()
	}
}
