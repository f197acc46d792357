// Package stacks is the protocol by which a node reads the stacks of its workers, without root and without ptrace.
//
// A worker listens on an abstract Unix socket that is named after the worker. It answers each connection from a process
// of its own user with one Snapshot as JSON, and closes the connection. The socket is separate from the session,
// because a Python worker does not read its session while it runs a task. A worker that does not listen, such as one of
// an older version, is not affected at all.
package stacks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/peercred"
)

const (
	// ThreadsMax is how many threads a snapshot has at most.
	ThreadsMax = 1000
	// snapshotBytesMax limits the encoding of a snapshot.
	snapshotBytesMax = 16 << 20
	// writeTimeout is how long a worker waits for the node to read a snapshot.
	writeTimeout = 5 * time.Second
)

// ErrUnsupported means that the worker does not listen.
var ErrUnsupported = errors.New("the worker does not serve its stacks")

// Snapshot has the stacks of a process at one moment.
type Snapshot struct {
	Threads []Thread `json:"threads"`
	// Truncated is true if threads were left out.
	Truncated bool `json:"truncated"`
	// Cost is how long taking the snapshot kept user code from running.
	Cost time.Duration `json:"cost_ns"`
}

// Thread is the stack of a thread, a goroutine or a coroutine.
type Thread struct {
	Name string `json:"name"`
	// Task is the id of the task that the thread runs, in hexadecimal, and Function is that task's function. Both are
	// empty if there is none.
	Task     string `json:"task"`
	Function string `json:"function"`
	// Internal is true for a thread of the runtime that runs no user code.
	Internal bool `json:"internal"`
	// Frames are "function (file:line)", outermost first.
	Frames []string `json:"frames"`
}

func address(worker id.Worker) string { return "@mobula-stacks-" + worker.String() }

// Listen opens the socket of a worker. It fails on systems without abstract sockets.
func Listen(ctx context.Context, worker id.Worker) (net.Listener, error) {
	if !supported {
		return nil, errors.ErrUnsupported
	}
	return new(net.ListenConfig).Listen(ctx, "unix", address(worker))
}

// Serve answers connections, one at a time, until Accept fails. It then closes the listener.
func Serve(l net.Listener, take func() Snapshot) {
	defer l.Close() //nolint:errcheck // It may be closed already.
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		if peercred.Check(c, os.Geteuid()) == nil && c.SetWriteDeadline(time.Now().Add(writeTimeout)) == nil {
			_ = json.NewEncoder(c).Encode(take()) // The node reports an incomplete answer.
		}
		_ = c.Close() // The node reports an incomplete answer.
	}
}

// Read returns a snapshot of a worker. If the worker does not answer before ctx is done, the error is that of ctx.
func Read(ctx context.Context, worker id.Worker) (*Snapshot, error) {
	s := new(Snapshot)
	if err := ask(ctx, address(worker), nil, s); err != nil {
		return nil, err
	}
	return s, nil
}

// ask connects to a socket of a worker, sends the request unless it is nil, and decodes the answer.
func ask(ctx context.Context, address string, request, answer any) error {
	if !supported {
		return errors.New("stacks and profiles are not available on macOS or with the portable back end")
	}
	c, err := new(net.Dialer).DialContext(ctx, "unix", address)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT):
		return ErrUnsupported
	case errors.Is(err, syscall.EAGAIN) || errors.Is(err, context.DeadlineExceeded):
		// EAGAIN means that earlier connections fill the worker's listen backlog.
		<-ctx.Done()
		return ctx.Err()
	case err != nil:
		return err
	}
	defer c.Close() //nolint:errcheck // It is only read.
	if err := peercred.Check(c, os.Geteuid()); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = c.Close() })() // Closing interrupts the read.
	if request != nil {
		err = json.NewEncoder(c).Encode(request)
	}
	if err == nil {
		err = json.NewDecoder(io.LimitReader(c, snapshotBytesMax)).Decode(answer)
	}
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	default:
		return fmt.Errorf("read the answer: %w", err)
	}
}
