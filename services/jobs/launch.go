package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/httproute"
	"github.com/mobula-dev/mobula/internal/raytoken"
	"github.com/mobula-dev/mobula/services/jobs/internal/supervisor"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// startsMax is how many supervisors of a movable submission may fail before they are placed. Nothing has run then, so
// they use no retry.
const startsMax = 5

// errTurnLost says that another submission goes first.
var errTurnLost = errors.New("the submission has lost its turn")

// ownerVariables are taken from the owner's environment, because the node withholds them from workers or sets them for
// workers.
var ownerVariables = []string{"PYTHONHOME", "PYTHONPATH", "VIRTUAL_ENV", "NODE_OPTIONS", "GOMAXPROCS"}

// launch waits in the queue, and places the supervisor of one attempt.
type launch struct {
	run     *run
	record  submission.Record
	conn    *connection
	created int // how many supervisors it has created
}

// start returns nil if conn has a supervisor that may run the entrypoint. Otherwise it returns the attempt's last
// event.
func (l *launch) start() submission.Event {
	r, s := l.run, l.run.service
	if r.packages.err != nil {
		return l.failure(r.packages.err)
	}
	if s.waitMax > 0 {
		defer time.AfterFunc(s.waitMax, func() {
			r.giveUp(timeoutError(
				fmt.Sprintf("The job did not start within %v. No node may have its resources and labels free.",
					s.waitMax),
			))
		}).Stop()
	}
	for failures := 0; ; {
		placed, err := l.takeTurn()
		if err == nil {
			return l.commit(placed)
		}
		l.conn.kill()
		if errors.Is(err, errTurnLost) {
			continue
		}
		if failures++; failures == startsMax || !l.record.Movable() || errors.Is(err, errPackageLost) ||
			!sleep(r.pending, time.Duration(failures)*time.Second) {
			return l.failure(err)
		}
		s.queue.putBack(r.entry)
	}
}

// failure returns the event for an attempt whose supervisor was not placed.
func (l *launch) failure(err error) submission.Event {
	var e submission.Aborted
	switch timeout, expired := errors.AsType[timeoutError](context.Cause(l.run.pending)); {
	case expired:
		e = l.run.aborted(submission.StartTimeout, "%v", timeout)
	case l.run.packages.err != nil || errors.Is(err, errPackageLost):
		e = l.run.aborted(submission.SetupFailure, "runtime_env setup failed: %v", err)
	default:
		return l.run.aborted(submission.StartFailure, "The job could not be started: %v", err)
	}
	e.Permanent = true
	return e
}

// takeTurn waits for a turn, creates a supervisor, and sends it the packages.
func (l *launch) takeTurn() (placed submission.Supervisor, err error) {
	r, s, c := l.run, l.run.service, l.conn
	var turn context.Context
	select {
	case <-r.pending.Done():
	case turn = <-r.entry.turns:
	}
	if err := r.pending.Err(); err != nil {
		return placed, err
	}
	var token string
	if c.tokenID, token, err = s.host.Tokens.Issue(httproute.Submit, "submission "+l.record.ID()); err != nil {
		return placed, err
	}
	if err := c.open(r.pending); err != nil {
		return placed, err
	}
	starting, cancelStart := c.within(r.pending)
	defer cancelStart()
	defer context.AfterFunc(turn, cancelStart)()
	options := placement(l.record)
	if l.created++; c.detached() {
		placed.Name, placed.Token = l.record.SupervisorName(l.created), c.tokenID
		options = append(options, mobula.Detached(), mobula.Name(placed.Name), mobula.Namespace(supervisorNames))
	}
	c.actor = supervisor.Create(c.session, l.spec(starting, token), options...)
	if err := c.actor.WaitReady(starting); err != nil && turn.Err() == nil {
		return placed, err
	}
	if !s.queue.claim(turn, r.entry) {
		return placed, errTurnLost
	}
	sending, cancel := context.WithTimeout(starting, max(startTimeout, s.waitMax))
	defer cancel()
	if err := r.packages.send(sending, l.record, c.actor); err != nil || !l.record.Movable() {
		return placed, err
	}
	return l.locate(sending, placed)
}

// locate adds the ids and the process to the description of a supervisor.
func (l *launch) locate(ctx context.Context, placed submission.Supervisor) (submission.Supervisor, error) {
	s := l.run.service
	process, err := l.conn.actor.Describe(ctx)
	placed.Actor, placed.Job, placed.PID, placed.Host = l.conn.actor.ID(), process.Job, process.PID, s.self
	if err != nil || process.Node == s.self.Node {
		return placed, err
	}
	node, err := getNode(ctx, s.host.Control, process.Node)
	placed.Host = submission.Owner{Node: process.Node, Epoch: node.GetRef().GetEpoch()}
	return placed, err
}

// commit records the supervisor of a movable submission. A new owner that finds no supervisor thus knows that the
// attempt has not started.
func (l *launch) commit(placed submission.Supervisor) submission.Event {
	if !l.record.Movable() {
		return nil
	}
	next, owned := l.run.recordEvent(l.record, submission.Placed{Supervisor: placed})
	if !owned || next.Supervisor == nil {
		return l.failure(errors.New("it was stopped or taken over"))
	}
	if l.record = next; placed.Token != "" {
		l.run.persist(func(ctx context.Context) error { return l.run.service.host.Tokens.Share(ctx, placed.Token) })
	}
	return nil
}

func (l *launch) spec(ctx context.Context, token string) supervisor.Spec {
	request := l.record.Request
	spec := supervisor.Spec{
		ID:         l.record.ID(),
		Entrypoint: request.Entrypoint,
		Metadata:   request.Metadata,
		Dir:        l.run.service.startDir,
		Port:       l.port(ctx),
		Env: map[string]string{
			raytoken.Variable: token, "MOBULA_PRIORITY": strconv.Itoa(request.Priority()), "MOBULA_RECONNECT": "0",
			"MOBULA_SUBMISSION_UID": l.record.UID, "MOBULA_SUBMISSION_ATTEMPT": strconv.Itoa(l.record.Attempt()),
		},
	}
	spec.RuntimeEnv, _ = json.Marshal(request.RuntimeEnv) // It was decoded from JSON.
	for _, name := range ownerVariables {
		spec.Env[name] = os.Getenv(name)
	}
	return spec
}

// port returns where the entrypoint can use its token.
func (l *launch) port(ctx context.Context) supervisor.Port {
	host := l.run.service.host
	if !strings.HasPrefix(host.URL, "http://") { // A certificate rarely names an IP address.
		return supervisor.Port{}
	}
	port := supervisor.Port{URL: host.URL, OwnerIP: "127.0.0.1", AllAddresses: host.AllAddresses}
	if l.record.Request.HasDemand() { // The entrypoint may run on another machine.
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		nodes, _ := listNodes(ctx, host.Control) // Without its record, the owner has no address for other machines.
		port.OwnerIP = addressOf(nodes[l.record.Owner.Node])
	}
	return port
}

// placement returns the options of a submission's supervisor.
func placement(record submission.Record) []mobula.Option {
	request := record.Request
	options := []mobula.Option{
		mobula.CPU(request.CPUs), mobula.GPU(request.GPUs), mobula.Memory(int64(math.Ceil(request.Memory))),
	}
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
