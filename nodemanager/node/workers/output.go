package workers

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

const (
	// WorkerLog is the kind of the log files of workers.
	WorkerLog = "worker"
	// SetupLog is the kind of the log files of the processes that set up runtime environments.
	SetupLog = "runtime_env_setup"
)

// logDelay is how long a line of output waits for more lines before it is sent to the driver.
const logDelay = 50 * time.Millisecond

// logBatch is the number of lines at which they are sent without waiting for logDelay.
const logBatch = 256

// Output forwards the output of workers to their drivers, in batches.
//
// Invariant: a driver gets lines in the order in which the node read them, and gets a worker's last lines before the
// errors that the worker's exit causes.
type Output struct {
	*kernel.Shared
	workers *Table

	buffer    logBuffer
	unwritten unwrittenOutput
}

// unwrittenMax is how many bytes of unacknowledged output the node keeps. Beyond that, it forgets the oldest.
const unwrittenMax = 4 << 20

// unwrittenOutput holds the notices that were sent to the driver that owns the node, until the driver acknowledges that
// it has written them. A driver may exit at any moment, and with os.Exit it loses what it has received and not written.
type unwrittenOutput struct {
	texts   []string // oldest first
	bytes   int      // the total length of texts
	removed uint64   // the number of notices before texts[0]
	late    bool     // the driver has left, and texts has only what the workers have printed since then
}

func (u *unwrittenOutput) add(text string) {
	u.texts, u.bytes = append(u.texts, text), u.bytes+len(text)
	for u.bytes > unwrittenMax {
		u.removeThrough(u.removed + 1)
	}
}

// removeThrough forgets the first count notices of the session.
func (u *unwrittenOutput) removeThrough(count uint64) {
	for ; u.removed < count && len(u.texts) > 0; u.removed++ {
		u.bytes -= len(u.texts[0])
		u.texts[0], u.texts = "", u.texts[1:]
	}
}

// takeAll removes and returns all notices. It is called when the driver has left.
func (u *unwrittenOutput) takeAll() string {
	text := strings.Join(u.texts, "")
	u.texts, u.bytes, u.late = nil, 0, true
	return text
}

// logBuffer collects the lines that have not been sent yet.
type logBuffer struct {
	mu    sync.Mutex // guards the fields below; taken after the node's lock
	runs  []logRun   // in the order of their arrival
	count int
	armed bool
}

// logRun is a sequence of lines from one source.
type logRun struct {
	source logSource
	lines  []string
}

// logChunk is how many lines fit into one frame. A line has at most 16 KiB.
const logChunk = 32

// logSource is the standard output or the standard error of one worker.
type logSource struct {
	worker id.Worker
	stream workerpool.Stream
}

// onLine receives one line from the worker pool. It does not need the node's lock.
func (op *Output) onLine(w id.Worker, stream workerpool.Stream, line []byte) {
	b := &op.buffer
	b.mu.Lock()
	defer b.mu.Unlock()
	source := logSource{worker: w, stream: stream}
	if len(b.runs) == 0 || b.runs[len(b.runs)-1].source != source {
		b.runs = append(b.runs, logRun{source: source})
	}
	last := &b.runs[len(b.runs)-1]
	// A protobuf string must be valid UTF-8.
	last.lines = append(last.lines, strings.ToValidUTF8(string(line), "\uFFFD"))
	b.count++
	switch {
	case b.count == logBatch:
		time.AfterFunc(0, op.flush)
	case !b.armed:
		b.armed = true
		time.AfterFunc(logDelay, op.flush)
	}
}

// flush takes the node's lock and calls Deliver.
func (op *Output) flush() { op.Loop.Locked(op.Deliver) }

// Deliver sends the collected lines to the drivers that want them.
func (op *Output) Deliver() {
	op.take(func(driver *kernel.Session, notice *mobulav1.Notice) {
		kept := op.writesFor(driver)
		if !kept || !op.unwritten.late {
			op.Loop.Send(driver, mobulav1.FrameKind_FRAME_KIND_NOTICE, notice)
		}
		if kept {
			op.unwritten.add(wire.NoticeText(notice))
		}
	})
}

// writesFor reports whether the node writes the output that a session's client has not written when it exits.
func (op *Output) writesFor(s *kernel.Session) bool {
	return op.Config.FinalOutput != nil && s.Job.OwnsNode && s.Job.Driver == s
}

// OnWritten handles a driver's acknowledgement that it has written count notices of output in all.
func (op *Output) OnWritten(s *kernel.Session, count uint64) {
	if op.writesFor(s) {
		op.unwritten.removeThrough(count)
	}
}

// take empties the buffer, and calls yield for each frame that a driver should get.
func (op *Output) take(yield func(driver *kernel.Session, notice *mobulav1.Notice)) {
	b := &op.buffer
	b.mu.Lock()
	runs := b.runs
	b.runs, b.count, b.armed = nil, 0, false
	b.mu.Unlock()
	for _, run := range runs {
		w := op.workers.Get(run.source.worker)
		if w == nil {
			w = op.workers.recentlyExited(run.source.worker)
		}
		if w == nil || w.Job.Driver == nil || !w.Job.Driver.WantsLogs {
			continue
		}
		notice := &mobulav1.Notice{Kind: mobulav1.Notice_KIND_STDOUT, Source: w.Job.Program, Pid: w.PID()}
		if run.source.stream == workerpool.Stderr {
			notice.Kind = mobulav1.Notice_KIND_STDERR
		}
		for lines := range slices.Chunk(run.lines, logChunk) {
			notice.Lines = lines
			yield(w.Job.Driver, notice)
		}
	}
}

// finalOutputTimeout limits how long a driver that has said Goodbye may take to read its workers' output.
const finalOutputTimeout = time.Second

var errFinalOutput = errors.New("the driver does not read its workers' output")

// SendFinal sends the remaining output of a job's workers to a driver whose session is closing. If the driver has
// exited without Goodbye, as it does with os.Exit, what it has not written goes to kernel.Config.FinalOutput. The
// caller must not hold the lock.
func (op *Output) SendFinal(s *kernel.Session) {
	if s.Worker != nil || !s.WantsLogs {
		return
	}
	op.Loop.Lock()
	var workers []id.Worker
	for wid, w := range op.workers.All() {
		if w.Job == s.Job {
			workers = append(workers, wid)
		}
	}
	closed := op.Loop.Closing()
	op.Loop.Unlock()
	if closed {
		return // The pool is closing too.
	}
	for _, wid := range workers {
		op.workers.flushOutput(wid)
	}
	var text string
	op.Loop.Locked(func() {
		op.Deliver()
		if op.writesFor(s) {
			text = op.unwritten.takeAll()
		}
	})
	if s.Goodbye {
		late := time.AfterFunc(finalOutputTimeout, func() { s.Conn.Fail(errFinalOutput) })
		_ = s.Conn.Flush() // The driver is exiting, so there is nobody to report an error to.
		late.Stop()
	} else if text != "" {
		_, _ = io.WriteString(op.Config.FinalOutput, text) // There is nobody to report an error to.
	}
}

// WriteLate writes to kernel.Config.FinalOutput what the workers have printed since the driver that owns the node left,
// such as the errors of their clean-up. The caller must not hold the lock.
func (op *Output) WriteLate() {
	var text string
	op.Loop.Lock()
	if op.unwritten.late {
		op.Deliver()
		text = op.unwritten.takeAll()
	}
	op.Loop.Unlock()
	if text != "" {
		_, _ = io.WriteString(op.Config.FinalOutput, text) // There is nobody to report an error to.
	}
}
