package mobula

import (
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/internal/wire"
)

// noticesMax is how many notices may be queued for a blocked output. Further notices are dropped and counted.
const noticesMax = 256

// outputTimeout is how long the program waits for worker output to be written, at points where the program may exit
// next.
const outputTimeout = 2 * time.Second

// serialWriter lets the sessions of a driver share a writer that is not safe for concurrent use.
type serialWriter struct {
	mu sync.Mutex // is held during a write
	w  io.Writer
}

// Write implements io.Writer.
func (s *serialWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(p)
}

// printer writes notices from its own goroutine, so that a blocked output stops nothing else. The goroutine exits when
// the session closes.
type printer struct {
	output  io.Writer
	waiting chan printed
	dropped atomic.Int64
	count   uint64        // the notices of output that have arrived; only the session's reading goroutine uses it
	ended   chan struct{} // closed when the last notice was written
}

// printed is a queue entry: a notice, or a caller that waits until the earlier notices are written.
type printed struct {
	notice *mobulav1.Notice
	number uint64 // counts the notices of output from 1; 0 for a warning
	seen   chan struct{}
}

func newPrinter(output io.Writer) *printer {
	return &printer{output: output, waiting: make(chan printed, noticesMax), ended: make(chan struct{})}
}

// notice queues a notice. The session's reading goroutine calls it.
func (p *printer) notice(n *mobulav1.Notice) {
	x := printed{notice: n}
	if n.GetKind() != mobulav1.Notice_KIND_WARNING {
		p.count++
		x.number = p.count
	}
	select {
	case p.waiting <- x:
	default:
		p.dropped.Add(1)
	}
}

// warn queues a warning. Any goroutine may call it.
func (p *printer) warn(lines []string) {
	p.notice(&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: lines})
}

// warnInWorker writes a warning to the standard error of a worker, which the node passes on to the driver.
func warnInWorker(lines []string) {
	warning := &mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: lines}
	_, _ = io.WriteString(os.Stderr, wire.NoticeText(warning))
}

// run writes until the session is done. It calls written with the number of each notice of output that it has written.
func (p *printer) run(done <-chan struct{}, written func(number uint64)) {
	defer close(p.ended)
	for {
		select {
		case x := <-p.waiting:
			if p.write(x); x.number > 0 {
				written(x.number)
			}
		case <-done:
			for len(p.waiting) > 0 {
				p.write(<-p.waiting)
			}
			return
		}
	}
}

// write writes one notice. It ignores errors, because the output is the only place to report them.
func (p *printer) write(x printed) {
	if x.notice == nil {
		close(x.seen)
		return
	}
	_, _ = io.WriteString(p.output, wire.NoticeText(x.notice))
	if d := p.dropped.Swap(0); d > 0 {
		_, _ = fmt.Fprintf(p.output, "mobula: %d messages from workers were dropped because the output was too slow\n",
			d)
	}
}

// catchUp waits until all queued notices are written, for at most outputTimeout.
func (p *printer) catchUp() {
	x := printed{seen: make(chan struct{})}
	late := time.NewTimer(outputTimeout)
	defer late.Stop()
	select {
	case p.waiting <- x:
	case <-p.ended:
		return
	case <-late.C:
		return
	}
	select {
	case <-x.seen:
	case <-p.ended:
	case <-late.C:
	}
}

// finish waits until the goroutine has exited, for at most outputTimeout.
func (p *printer) finish() {
	late := time.NewTimer(outputTimeout)
	defer late.Stop()
	select {
	case <-p.ended:
	case <-late.C:
	}
}
