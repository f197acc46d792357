package workerpool

import (
	"bytes"
	"strings"
	"sync"
)

const (
	tailLines     = 20
	tailLineBytes = 512
	// keptLines is how many lines are kept. It is enough for a Python traceback of 40 frames with three lines each.
	keptLines = 128
	// crashLines is how many lines are kept from the start of a crash report. A Go report starts with the error and the
	// failing stack, and may continue with thousands of other goroutines.
	crashLines = 16
)

// crashHeads are the prefixes that start the crash reports of language runtimes.
var crashHeads = [][]byte{
	[]byte("panic: "), []byte("fatal error: "), []byte("runtime: goroutine stack exceeds"), []byte("FATAL ERROR: "),
	[]byte("unexpected fault address"), []byte("SIGSEGV: "), []byte("SIGABRT: "), []byte("SIGBUS: "),
	[]byte("SIGILL: "), []byte("SIGFPE: "), []byte("SIGQUIT: "), []byte("SIGSYS: "), []byte("SIGTRAP: "),
}

func isCrashHead(line []byte) bool {
	for _, head := range crashHeads {
		if bytes.HasPrefix(line, head) {
			return true
		}
	}
	return false
}

// tail keeps the output that explains a worker's death: its last lines, and the start of the last crash report. Both
// streams of a worker share one tail.
type tail struct {
	mu    sync.Mutex
	ring  [][]byte // guarded by mu, like the fields below; the buffers are reused
	next  int
	count int
	crash [][]byte // the first lines of the crash report
	since int      // number of lines added since the report started
}

// add stores a copy of a line, truncated to tailLineBytes.
func (t *tail) add(line []byte) {
	line = line[:min(len(line), tailLineBytes)]
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ring == nil {
		t.ring = make([][]byte, keptLines)
	}
	t.ring[t.next] = append(t.ring[t.next][:0], line...)
	t.next = (t.next + 1) % keptLines
	t.count = min(t.count+1, keptLines)
	switch {
	case t.since >= crashLines && isCrashHead(line), t.crash == nil && isCrashHead(line):
		t.crash, t.since = [][]byte{bytes.Clone(line)}, 1
	case t.crash != nil:
		if t.since < crashLines {
			t.crash = append(t.crash, bytes.Clone(line))
		}
		t.since++
	}
}

// lines returns the start of the last crash report, followed by the last lines that are not part of it.
func (t *tail) lines() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var lines []string
	count := t.reported()
	if t.crash != nil {
		for _, line := range t.crash {
			lines = append(lines, text(line))
		}
		if after := t.since - len(t.crash); after > count {
			lines = append(lines, "…")
		} else {
			count = after
		}
	}
	for i := count; i > 0; i-- {
		lines = append(lines, text(t.last(i)))
	}
	return lines
}

// reset frees all lines. The records of finished tasks and exited workers refer to a process long after its exit.
func (t *tail) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ring, t.next, t.count, t.crash, t.since = nil, 0, 0, nil, 0
}

// last returns the ith line from the end, counted from 1; mu is held.
func (t *tail) last(i int) []byte { return t.ring[(t.next-i+keptLines)%keptLines] }

// reported returns how many of the last lines to report. That is tailLines, or more if those lines start inside a
// Python traceback. mu must be held.
func (t *tail) reported() int {
	for i := tailLines; i <= t.count; i++ {
		if bytes.HasPrefix(t.last(i), []byte("Traceback (most recent call last):")) {
			return i
		}
		if !bytes.HasPrefix(t.last(i), []byte("  ")) {
			break
		}
	}
	return min(t.count, tailLines)
}

// text converts a line to a string. Invalid UTF-8, including a truncated character, becomes the replacement character.
func text(line []byte) string { return strings.ToValidUTF8(string(line), "\uFFFD") }
