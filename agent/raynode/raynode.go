// Package raynode runs a node in the way that Ray's start scripts expect. It implements "ray start", "ray stop" and
// "ray status".
//
// Such a node differs from one of "mobula up" in these ways:
//
//   - It keeps nothing across starts. Each start has a new directory, and a head creates a new cluster with a new
//     certificate authority. The exception is a head that was given a storage directory.
//   - Members join with a shared secret, which is Ray's authentication token.
//   - A member waits for a head that is not up yet. If it loses its head, it stops its work, waits again, and joins as
//     a new node.
package raynode

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/agent/transport"
	"github.com/mobula-dev/mobula/internal/backoff"
)

// The first and the longest delay between two attempts to reach a head.
const retryFirst, retryLimit = 50 * time.Millisecond, time.Second

// Config configures Run.
type Config struct {
	// Node configures the node, whose directory must come from NewDir or HeadStorage. A head needs its SharedSecret.
	// Run finds that of a member each time the member joins.
	Node agent.Config
	// Password is the secret of a member that finds no token, or whose token the head refuses. It may be empty.
	Password string
	// JoinTimeout is how long a member waits for its head at the start, and RejoinTimeout how long after it has lost
	// its head. If RejoinTimeout is 0, the member does not join again.
	JoinTimeout, RejoinTimeout time.Duration
	// DrainTimeout is how long SIGTERM drains the node before it stops. With 0, the node stops without a drain.
	DrainTimeout time.Duration
	// Ready is called once, when the node first serves. If it fails, the node stops.
	Ready func(*agent.Agent) error
}

// Run runs a node in this process. It returns nil if the node was asked to stop: by a signal, by Stop, through its API,
// or by ctx. A process may call it once.
func Run(ctx context.Context, cfg Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cfg.Node.Shutdown = func(string) { cancel() }
	underNohup := signal.Ignored(syscall.SIGHUP)
	defer agent.DrainOnSignal(&cfg.Node, cfg.DrainTimeout, func(os.Signal) { cancel() })()
	if underNohup {
		signal.Ignore(syscall.SIGHUP)
	}
	if err := claim(cfg.Node.Dir); err != nil {
		return err
	}
	followAllocation(&cfg.Node)
	cfg.Node.JoinTimeout = cfg.JoinTimeout
	start := func(ctx context.Context, epoch agent.Config) (*agent.Agent, error) {
		cfg.Node = epoch
		cfg.Node.JoinTimeout = 0 // open waits instead, because each new head may have a new secret.
		node, err := open(ctx, cfg, epoch.JoinTimeout)
		return node, advise(err)
	}
	return cluster.Runner{Node: cfg.Node, RejoinTimeout: cfg.RejoinTimeout, Open: start, Ready: cfg.Ready}.Run(ctx)
}

func open(ctx context.Context, cfg Config, wait time.Duration) (node *agent.Agent, err error) {
	if cfg.Node.Join == nil {
		return agent.Open(ctx, cfg.Node)
	}
	address := cfg.Node.Join.Address
	waiting := func() {
		cfg.Node.Logger.Info("waiting for the head", "address", address, "timeout", cluster.DescribeTimeout(wait))
	}
	err = untilHeadAnswers(ctx, address, wait, waiting, func() error {
		if err := transport.PingHead(ctx, address); err != nil {
			return err
		}
		// A head that shares the home directory creates the token before it answers.
		secret, err := FindSecret(cfg.Password)
		if err != nil {
			return err
		}
		cfg.Node.SharedSecret = &secret.SharedSecret
		node, err = agent.Open(ctx, cfg.Node)
		if errors.Is(err, transport.ErrWrongSecret) && cfg.Password != "" && cfg.Password != secret.Value {
			// The head has found no token, and has taken the password. Another job may have created the token since.
			cfg.Node.SharedSecret = &agent.SharedSecret{Value: cfg.Password}
			node, err = agent.Open(ctx, cfg.Node)
		}
		return err
	})
	return node, err
}

// CheckHead asks once whether a head answers at an address. It needs no secret.
func CheckHead(ctx context.Context, address string) error {
	return AwaitHead(ctx, address, 0, func() {})
}

// AwaitHead waits until a head answers at an address. If the first attempt fails, it calls waiting.
func AwaitHead(ctx context.Context, address string, timeout time.Duration, waiting func()) error {
	return advise(untilHeadAnswers(ctx, address, timeout, waiting, func() error {
		return transport.PingHead(ctx, address)
	}))
}

// untilHeadAnswers repeats an attempt while it fails for lack of a head, until the timeout has passed.
func untilHeadAnswers(
	ctx context.Context, address string, timeout time.Duration, waiting func(), attempt func() error,
) error {
	waiting = sync.OnceFunc(waiting)
	deadline, retry := time.Now().Add(timeout), backoff.New(retryFirst, retryLimit)
	for {
		err := attempt()
		if !headIsAbsent(err) {
			return err
		}
		if time.Now().Before(deadline) {
			if waiting(); retry.Wait(ctx) {
				continue
			}
		}
		if errors.Is(err, syscall.ECONNREFUSED) { // The usual advice names a flag of "mobula up".
			err = errors.New(`nothing is listening there: start the head with "ray start --head"`)
		}
		if timeout == 0 {
			return fmt.Errorf("no head answers at %s: %w", address, err)
		}
		return fmt.Errorf("no head has answered at %s for %v: %w", address, timeout, err)
	}
}

// headIsAbsent reports whether an error may mean that the head has yet to start, or has just stopped.
func headIsAbsent(err error) bool {
	if answer, ok := errors.AsType[*agent.APIError](err); ok {
		return answer.Code == codes.Unavailable || answer.Code == codes.DeadlineExceeded
	}
	_, unreachable := errors.AsType[*transport.DialError](err)
	_, otherProgram := errors.AsType[tls.RecordHeaderError](err)
	return unreachable && !otherProgram
}

// advise adds what a user of Ray's commands can do about an error.
func advise(err error) error {
	if taken, ok := errors.AsType[*transport.PortTakenError](err); ok {
		return fmt.Errorf(`port %d is taken: stop the node that has it with "ray stop", or choose another port`,
			taken.Port)
	}
	for _, known := range []struct {
		err    error
		advice string
	}{
		{transport.ErrWrongSecret, tokenAdvice},
		{transport.ErrSecretRequired, "Unset RAY_AUTH_MODE. " + tokenAdvice},
		{transport.ErrHeadIsOpen, "Start the head with the token, or set RAY_AUTH_MODE=disabled here too"},
		{
			transport.ErrTokensOnly,
			`Name the head of "ray start --head". A cluster of "mobula up" is joined with "mobula join"`,
		},
	} {
		if errors.Is(err, known.err) {
			return fmt.Errorf("%w. %s", err, known.advice)
		}
	}
	return err
}
