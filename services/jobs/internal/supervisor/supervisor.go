// Package supervisor is the actor that runs the entrypoint of one submission.
//
// As an actor, the supervisor holds the entrypoint's resources, and its node kills all its subprocesses when it or the
// node dies. It is the only actor of its job, so it has its worker process to itself. That worker is the mobula
// program.
//
// The supervisor keeps the submission's files in a private directory, which it deletes when the entrypoint has exited:
//
//	packages/   the archives that the owner has sent
//	work/       the unpacked working directory, in which the entrypoint starts
//	scratch/    where the entrypoint starts if it has no directory on this machine
//	modules/N/  the unpacked modules
//	drivers     a line "JOB PID" for each program that has called init; the clients append it
package supervisor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

const (
	// driversInterval is how often the file of the drivers is read.
	driversInterval = 200 * time.Millisecond
	// outputBytes is the most output in one report. In base64, it is below the size at which a value goes into the
	// object store.
	outputBytes = 64 << 10
	// drainTimeout is how long output is awaited after all subprocesses have exited. Only a process that got the pipe
	// by another way can still hold it open.
	drainTimeout = time.Second
)

// Spec says what a supervisor runs.
type Spec struct {
	// ID is the submission's id.
	ID string
	// Entrypoint and Metadata are those of the request. RuntimeEnv is its runtime environment as JSON.
	Entrypoint string
	Metadata   map[string]string
	RuntimeEnv []byte
	// Dir is where the entrypoint starts if it has no working directory, and the supervisor's machine has Dir.
	Dir string
	// Env is added to the environment of the supervisor's worker. An empty value removes a variable.
	Env map[string]string
	// Port is the owner's HTTP port.
	Port Port
}

// Process describes the worker of a supervisor.
type Process struct {
	// Node and Job are ids in hexadecimal.
	Node, Job string
	// PID is the process id.
	PID int
}

// Started describes an entrypoint that has started.
type Started struct {
	// Node is its node, in hexadecimal.
	Node string
	// Grace is how long it gets to exit after a request to stop.
	Grace time.Duration
}

// Driver is a program that has called init.
type Driver struct {
	// Job is its job in hexadecimal, and PID its process id.
	Job, PID string
}

// End says how a run has finished.
type End struct {
	// Code is the exit code, as in submission.Record. It applies only if Failure is empty.
	Code int
	// Failure and Message say why the entrypoint has not started.
	Failure, Message string
	// AtMS is the time, in Unix milliseconds.
	AtMS int64
}

// supervisor is the actor's state.
type supervisor struct {
	spec     Spec
	process  Process
	nodeDir  string
	journal  *journal
	start    sync.Once
	root     string // the private directory
	stopping context.Context
	stop     context.CancelFunc
}

func newSupervisor(ctx context.Context, spec Spec) (*supervisor, error) {
	task, _ := mobula.Task(ctx)
	s := &supervisor{
		spec:    spec,
		journal: newJournal(keptBytes),
		nodeDir: filepath.Dir(strings.TrimPrefix(mobula.NodeAddress(ctx), "unix:")),
	}
	s.process = Process{Node: task.NodeID, Job: task.JobID, PID: os.Getpid()}
	s.stopping, s.stop = context.WithCancel(context.Background())
	parent := filepath.Join(s.nodeDir, "runtime", ".submissions") // The node empties "runtime" when it starts.
	removeAbandoned(parent)
	s.root = filepath.Join(parent, strconv.Itoa(os.Getpid()))
	adoptOrphans()
	return s, errors.Join(os.RemoveAll(s.root), os.MkdirAll(filepath.Join(s.root, "packages"), 0o700))
}

// removeAbandoned removes the directories of supervisors that were killed. Each is named after its supervisor's
// process.
func removeAbandoned(parent string) {
	entries, _ := os.ReadDir(parent) // It does not exist before the first submission.
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil && syscall.Kill(pid, 0) != nil {
			_ = os.RemoveAll(filepath.Join(parent, e.Name())) // The next supervisor tries again.
		}
	}
}

// receive appends a part of a package.
func (s *supervisor) receive(name string, part []byte) error {
	f, err := os.OpenFile(s.packagePath(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(part)
	return errors.Join(err, f.Close())
}

func (s *supervisor) packagePath(name string) string { return filepath.Join(s.root, "packages", name) }

// poll starts the run unless it has been started, and returns its next report. The run continues while no owner polls.
func (s *supervisor) poll(c Cursor) (Report, error) {
	s.start.Do(func() { go s.run() }) // The goroutine stops with the process at the latest.
	ctx, cancel := context.WithTimeout(context.Background(), PollWait)
	defer cancel()
	return s.journal.read(ctx, c)
}

// run sets up the environment, runs the entrypoint, and writes what happens into the journal.
func (s *supervisor) run() {
	end := s.runWithOutput()
	// If the entrypoint has left something that cannot be removed, the next supervisor tries again.
	_ = os.RemoveAll(s.root)
	end.AtMS = time.Now().UnixMilli()
	s.journal.note(Report{End: &end})
}

// runWithOutput returns after all output is in the journal.
func (s *supervisor) runWithOutput() End {
	source, output, err := os.Pipe()
	if err != nil {
		return End{
			Failure: string(submission.CommandStartError),
			Message: "The entrypoint could not be started: " + err.Error(),
		}
	}
	exited := make(chan struct{})
	var copying sync.WaitGroup
	copying.Go(func() { copyOutput(source, exited, s.journal) })
	end := s.runEntrypoint(output)
	close(exited)
	_ = output.Close()                                       // A pipe has nothing to flush.
	_ = source.SetReadDeadline(time.Now().Add(drainTimeout)) // Pipes have deadlines on all supported systems.
	copying.Wait()
	_ = source.Close() // It was only read.
	return end
}

// copyOutput logs what arrives in a pipe. The time for which a slow reader of the journal delays it does not count
// against drainTimeout.
func copyOutput(source *os.File, exited <-chan struct{}, log *journal) {
	var text textFilter
	buffer := make([]byte, outputBytes)
	for {
		n, err := source.Read(buffer)
		// If this process has stalled, the deadline has passed before Read has looked.
		if errors.Is(err, os.ErrDeadlineExceeded) {
			n = readWithoutWaiting(source, buffer)
		}
		if n <= 0 {
			log.write(text.rest())
			return
		}
		log.write(text.convert(buffer[:n]))
		select {
		case <-exited:
			_ = source.SetReadDeadline(time.Now().Add(drainTimeout))
		default:
		}
	}
}

// readWithoutWaiting reads what is in a pipe, whatever its deadline. The result is not positive if the pipe is empty.
func readWithoutWaiting(pipe *os.File, buffer []byte) (n int) {
	if raw, err := pipe.SyscallConn(); err == nil {
		// A file that has deadlines never blocks.
		_ = raw.Control(func(fd uintptr) { n, _ = syscall.Read(int(fd), buffer) })
	}
	return n
}

func (s *supervisor) runEntrypoint(output *os.File) End {
	c, err := s.prepare(output)
	if err != nil {
		return End{Failure: string(submission.SetupFailure), Message: fmt.Sprintf("runtime_env setup failed: %v", err)}
	}
	tree, err := c.start(s.stopping)
	if err != nil {
		return End{
			Failure: string(submission.CommandStartError),
			Message: "The entrypoint could not be started: " + err.Error(),
		}
	}
	exited := make(chan struct{})
	var watching sync.WaitGroup
	s.journal.note(Report{Started: &Started{Node: s.process.Node, Grace: c.grace}})
	watching.Go(func() { s.watchDrivers(exited) })
	code := tree.wait(s.stopping)
	close(exited)
	watching.Wait()
	return End{Code: code}
}

// watchDrivers reports the last driver whenever that changes, and once more after the entrypoint has exited.
func (s *supervisor) watchDrivers(exited <-chan struct{}) {
	tick := time.NewTicker(driversInterval)
	defer tick.Stop()
	var known Driver
	for running := true; running; {
		select {
		case <-tick.C:
		case <-exited:
			running = false
		}
		if d, ok := lastDriver(filepath.Join(s.root, "drivers")); ok && d != known {
			known = d
			s.journal.note(Report{Driver: &d})
		}
	}
}

// lastDriver reads the last line of the file of the drivers.
func lastDriver(path string) (Driver, bool) {
	text, _ := os.ReadFile(path) // It does not exist before the first driver.
	words := strings.Fields(string(text))
	if len(words) < 2 || !strings.HasSuffix(string(text), "\n") {
		return Driver{}, false
	}
	d := Driver{Job: words[len(words)-2], PID: words[len(words)-1]}
	return d, len(d.Job) == 32 && len(d.PID) <= 10
}
