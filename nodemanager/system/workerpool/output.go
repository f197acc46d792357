package workerpool

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/internal/wire"
)

const (
	// lineCost is charged for each line in addition to its length, so that empty lines are not free.
	lineCost = 64
	// muteFor is how long a stream is muted once it exceeds its limit, so that there is one notice per interval instead
	// of one per line.
	muteFor   = time.Second
	readBytes = 64 << 10 // the size of a pipe
)

// capture splits one output stream of a worker into lines and forwards them within the limits. One goroutine uses it,
// except that readPending may be called from others.
//
// A worker that exceeds the limit is never slowed down, because that would stall its tasks. The excess is read and
// discarded, and a notice says how much was dropped. The tail still receives the last lines and any crash report.
type capture struct {
	mu     sync.Mutex // held while a chunk is read and forwarded; guards the fields below
	limits OutputLimits
	emit   func(line []byte) // sends a line to the log sink
	file   *logdir.File      // nil if there is no log file
	warn   func(error)       // called for the first error from the file
	tail   *tail
	bucket bucket

	source     source // the source of the current output
	sinkSource string // the source name last sent to the sink
	fileSource source // the source last written to the file

	partial []byte // the incomplete line, up to LineBytesMax
	cut     int64  // number of bytes of that line beyond LineBytesMax

	mutedUntil                 time.Time
	droppedLines, droppedBytes int64 // since the last notice
	isJSON                     bool  // the latest line that was forwarded began like a JSON object
	batch                      []byte
	fileFailed                 bool
}

// run reads until the end of the stream or until r is closed.
func (c *capture) run(r *os.File) {
	buf := make([]byte, readBytes)
	for {
		err := c.next(r, buf)
		c.mu.Lock()
		now := time.Now()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			c.notice(now)
			c.flush()
		case err != nil: // io.EOF, or the pool closed a stream that a subprocess kept open after the worker exited.
			c.finish(now)
			c.mu.Unlock()
			return
		}
		wake := time.Time{}
		if c.droppedLines > 0 {
			wake = now.Add(muteFor)
		}
		c.mu.Unlock()
		if err := r.SetReadDeadline(wake); err != nil {
			c.mu.Lock()
			c.finish(now)
			c.mu.Unlock()
			return
		}
	}
}

// next waits for a chunk and forwards it.
func (c *capture) next(r *os.File, buf []byte) error {
	raw, err := r.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Read(func(fd uintptr) (done bool) {
		_, failed = c.read(int(fd), buf)
		return !errors.Is(failed, unix.EAGAIN)
	})
	return errors.Join(err, failed)
}

// read forwards the data that can be read without blocking, at most one buffer.
func (c *capture) read(fd int, buf []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		n, err := unix.Read(fd, buf)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return 0, err
		case n == 0:
			return 0, io.EOF
		}
		c.feed(buf[:n], time.Now())
		return n, nil
	}
}

// pipeMax is the largest capacity of a pipe, unless a privileged process has raised it.
const pipeMax = 1 << 20

// readPending forwards everything that the worker had written at the time of the call.
func (c *capture) readPending(r *os.File) {
	raw, err := r.SyscallConn()
	if err != nil {
		return // the pipe is closed, so everything was read
	}
	_ = raw.Control(func(fd uintptr) { // fails only if the pipe is closed
		buf := make([]byte, readBytes)
		for had := 0; had < pipeMax; {
			n, err := c.read(int(fd), buf)
			if err != nil {
				return // the pipe is empty or at its end, which run also detects
			}
			had += n
		}
	})
}

// feed processes the next bytes of the stream.
func (c *capture) feed(chunk []byte, now time.Time) {
	if now.Before(c.mutedUntil) {
		chunk = c.skip(chunk)
	}
	for len(chunk) > 0 {
		i := bytes.IndexByte(chunk, '\n')
		if i < 0 {
			c.extend(chunk)
			break
		}
		if len(c.partial) == 0 && c.cut == 0 && i <= c.limits.LineBytesMax {
			c.line(chunk[:i], 0, now)
		} else {
			c.extend(chunk[:i])
			c.endLine(now)
		}
		chunk = chunk[i+1:]
	}
	c.flush()
}

// skip drops the lines of a muted chunk in bulk, and returns only the last lines, which the tail needs. Processing a
// gigabyte line by line would cost the node a core.
func (c *capture) skip(chunk []byte) []byte {
	keep := bytes.LastIndexByte(chunk, '\n')
	for range tailLines {
		if keep < 0 {
			return chunk
		}
		keep = bytes.LastIndexByte(chunk[:keep], '\n')
	}
	if keep < 0 {
		return chunk
	}
	gone := chunk[:keep+1]
	c.tailCrash(gone)
	if bytes.IndexByte(gone, sourceMark[0]) >= 0 { // a fast check before the slower search
		if i := bytes.LastIndex(gone, sourceMark); i >= 0 {
			line, _, _ := bytes.Cut(gone[i:], []byte{'\n'})
			c.source = sourceOf(line)
		}
	}
	c.droppedLines += int64(bytes.Count(gone, []byte{'\n'}))
	c.droppedBytes += int64(len(gone)+len(c.partial)) + c.cut
	c.partial, c.cut = c.partial[:0], 0
	return chunk[keep+1:]
}

// tailCrash copies a crash report from dropped lines to the tail.
func (c *capture) tailCrash(gone []byte) {
	for _, head := range crashHeads {
		i := bytes.Index(gone, append([]byte{'\n'}, head...))
		if i < 0 {
			continue
		}
		report := gone[i+1:]
		for range crashLines {
			line, rest, found := bytes.Cut(report, []byte{'\n'})
			if !found {
				return
			}
			c.tail.add(line)
			report = rest
		}
		return
	}
}

// extend appends to the incomplete line.
func (c *capture) extend(b []byte) {
	room := min(len(b), c.limits.LineBytesMax-len(c.partial))
	c.partial = append(c.partial, b[:room]...)
	c.cut += int64(len(b) - room)
}

// endLine forwards the line that extend has assembled.
func (c *capture) endLine(now time.Time) {
	c.line(c.partial, c.cut, now)
	c.partial, c.cut = c.partial[:0], 0
}

// sourceMark starts a line in which a worker announces the source of the following output. The line holds the source's
// name, a separator and the task's id. Such lines are not shown to users.
var sourceMark = []byte(wire.SourceMark)

// source identifies the code that writes to a stream.
type source struct {
	name string // a function or an actor class
	task string // the task's id in hexadecimal; empty if the worker does not send it
}

// sourceOf parses a line that starts with sourceMark.
func sourceOf(line []byte) source {
	name, task, _ := strings.Cut(string(line[len(sourceMark):]), "\x1f")
	if _, err := hex.DecodeString(task); err != nil {
		task = ""
	}
	return source{name: name, task: task}
}

// line forwards or drops one line.
func (c *capture) line(b []byte, cut int64, now time.Time) {
	if bytes.HasPrefix(b, sourceMark) && cut == 0 {
		c.source = sourceOf(b)
		return
	}
	size := int64(len(b)) + cut
	if cut > 0 {
		b = shortened(b, cut)
	}
	c.tail.add(b)
	if c.notice(now) && c.bucket.take(size+lineCost, now) {
		c.put(b)
		return
	}
	if !now.Before(c.mutedUntil) {
		c.mutedUntil = now.Add(muteFor)
	}
	c.droppedLines++
	c.droppedBytes += size + 1
}

// shortened marks the start of a line that was too long, and may reuse its memory. The start of a JSON object is
// wrapped in another object, so that the output stays valid JSON.
func shortened(start []byte, cut int64) []byte {
	if !bytes.HasPrefix(start, []byte(`{"`)) {
		return fmt.Appendf(wholeRunes(start), " … [%d bytes cut]", cut)
	}
	kept := wholeRunes(start[:len(start)/8]) // A byte takes up to six in a JSON string.
	quoted, _ := json.Marshal(string(kept))  //nolint:errchkjson // Every string can be encoded.
	return fmt.Appendf(nil, `{"level":"WARN","msg":"mobula: a JSON line was too long","bytes":%d,"start":%s}`,
		int64(len(start))+cut, quoted)
}

// wholeRunes removes an incomplete UTF-8 character from the end of a truncated line.
func wholeRunes(b []byte) []byte {
	for i := 1; i < utf8.UTFMax && i <= len(b); i++ {
		if end := b[len(b)-i:]; utf8.RuneStart(end[0]) {
			if !utf8.FullRune(end) {
				return b[:len(b)-i]
			}
			break
		}
	}
	return b
}

// notice reports the dropped output, if there is any. It returns false while the stream is muted.
func (c *capture) notice(now time.Time) bool {
	if now.Before(c.mutedUntil) {
		return false
	}
	if c.droppedLines == 0 {
		return true
	}
	if c.bucket.empty(now) {
		return false
	}
	c.putNotice()
	return true
}

func (c *capture) putNotice() {
	format := "[mobula: %d lines, %d bytes dropped here: more than %d bytes/s]"
	if c.isJSON {
		format = `{"level":"WARN","msg":"mobula: %d lines, %d bytes dropped here: more than %d bytes/s"}`
	}
	c.put(fmt.Appendf(nil, format, c.droppedLines, c.droppedBytes, c.limits.BytesPerSecond))
	c.droppedLines, c.droppedBytes = 0, 0
}

func (c *capture) put(line []byte) {
	c.isJSON = bytes.HasPrefix(line, []byte(`{"`))
	if c.sinkSource != c.source.name {
		c.sinkSource = c.source.name
		c.emit(append(slices.Clone(sourceMark), c.sinkSource...))
	}
	c.emit(line)
	if c.file == nil {
		return
	}
	if c.fileSource != c.source {
		c.fileSource = c.source
		c.batch = append(c.batch, logdir.TaskMark(c.source.task, c.source.name)...)
	}
	c.batch = logdir.AppendLine(c.batch, line)
}

// flush writes the batched lines to the file. A write error does not stop the capture, because the disk may have space
// again later.
func (c *capture) flush() {
	if len(c.batch) == 0 {
		return
	}
	if _, err := c.file.Write(c.batch); err != nil && !c.fileFailed {
		c.fileFailed = true
		c.warn(err)
	}
	if c.fileSource != (source{}) {
		c.file.SetMark(logdir.TaskMark(c.fileSource.task, c.fileSource.name))
	}
	c.batch = c.batch[:0]
}

// finish forwards the remaining output at the end of the stream, and closes the file.
func (c *capture) finish(now time.Time) {
	if len(c.partial) > 0 || c.cut > 0 {
		c.endLine(now)
	}
	if c.droppedLines > 0 {
		c.putNotice()
	}
	c.flush()
	if c.file == nil {
		return
	}
	if err := c.file.Close(); err != nil && !c.fileFailed {
		c.warn(err)
	}
}
