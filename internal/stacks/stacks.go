// Package stacks is the protocol by which a node reads the stacks of its workers, without root and without ptrace.
//
// A worker listens on an abstract Unix socket that is named after the worker. It answers each connection from a process of its own user with
// one Snapshot as JSON, and closes the connection. The socket is separate from the session, because a Python worker does not read its session
// while it runs a task. A worker that does not listen, such as one of an older version, is not affected at all.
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
	// Task is the id of the task that the thread runs, in hexadecimal, and Function is that task's function. Both are empty if there is none.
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
		_ = c.Close() // Likewise.
	}
}

// Read returns a snapshot of a worker. If the worker does not answer before ctx is done, the error is that of ctx.
func Read(ctx context.Context, worker id.Worker) (*Snapshot, error) {
	if !supported {
		return nil, errors.New("stacks and profiles are not available on macOS or with the portable back end")
	}
	c, err := new(net.Dialer).DialContext(ctx, "unix", address(worker))
	switch {
	case errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT):
		return nil, ErrUnsupported
	case errors.Is(err, syscall.EAGAIN) || errors.Is(err, context.DeadlineExceeded): // With EAGAIN, earlier connections fill its backlog.
		<-ctx.Done()
		return nil, ctx.Err()
	case err != nil:
		return nil, err
	}
	defer c.Close() //nolint:errcheck // It is only read.
	if err := peercred.Check(c, os.Geteuid()); err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = c.Close() })() // Closing interrupts the read.
	s := new(Snapshot)
	if err := json.NewDecoder(io.LimitReader(c, snapshotBytesMax)).Decode(s); err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, fmt.Errorf("read the stacks: %w", err)
	}
	return s, nil
}
