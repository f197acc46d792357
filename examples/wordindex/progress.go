package main

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"
)

// redraw is the interval at which the progress is checked and the bar is drawn.
const redraw = 100 * time.Millisecond

// progress shows the progress of a job. On a terminal it draws a bar. Otherwise it prints a line for each second or
// each tenth of the work.
type progress struct {
	out   io.Writer
	total int64 // bytes to read
	width int   // columns of the terminal; 0 when there is none
	begun time.Time

	shown     int64         // bytes that had been read when the last line was printed
	shownTime time.Duration // time from begun until the last line was printed
}

// newProgress returns the progress of a job that reads total bytes.
func newProgress(out io.Writer, total int64) *progress {
	p := &progress{out: out, total: total, begun: time.Now()}
	if f, ok := out.(*os.File); ok {
		if raw, err := f.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { p.width = terminalWidth(int(fd)) }) // A closed file is not a terminal.
		}
	}
	return p
}

// terminalWidth returns the number of columns of a terminal, or 0 if the descriptor is not a terminal.
func terminalWidth(fd int) int {
	if !term.IsTerminal(fd) {
		return 0
	}
	if width, _, err := term.GetSize(fd); err == nil && width > 0 {
		return width
	}
	return 80
}

// follow shows the progress of a job until the function that it returns is called.
func (p *progress) follow(j *job) (stop func()) {
	end, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(redraw)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				j.advance()
				p.show(j)
			case <-end:
				p.clear()
				return
			}
		}
	}()
	return func() {
		close(end)
		<-ended
	}
}

// show draws the bar, or writes a line if enough has happened since the last one.
func (p *progress) show(j *job) {
	passed := time.Since(p.begun)
	if p.width > 0 {
		p.print("\r" + bar(p.width-1, j.read, p.total, p.text(j, passed)))
		return
	}
	if j.read-p.shown < p.total/10 && passed-p.shownTime < time.Second {
		return
	}
	p.shown, p.shownTime = j.read, passed
	p.print(p.text(j, passed) + "\n")
}

// text formats the progress of the job.
func (p *progress) text(j *job, passed time.Duration) string {
	return fmt.Sprintf("%3d %%  %s of %s MB  %d of %d tasks  %.1f s",
		percent(j.read, p.total), megabytes(j.read), megabytes(p.total), j.finished, j.tasks, passed.Seconds())
}

// clear removes the bar.
func (p *progress) clear() {
	if p.width > 0 {
		p.print("\r" + strings.Repeat(" ", p.width-1) + "\r")
	}
}

// print writes to the terminal or the log. It ignores errors, because they must not stop the job.
func (p *progress) print(s string) { _, _ = io.WriteString(p.out, s) }

// bar returns a progress bar followed by text, exactly width columns wide. If the width is too small, it leaves out the
// bar, and truncates the text if necessary.
func bar(width int, done, total int64, text string) string {
	room := width - len(text) - len("[]  ")
	if room < 5 {
		return fmt.Sprintf("%-*.*s", width, width, text)
	}
	full := int(int64(room) * percent(done, total) / 100)
	return "[" + strings.Repeat("=", full) + strings.Repeat(" ", room-full) + "]  " + text
}

// percent returns done as a percentage of total.
func percent(done, total int64) int64 {
	if total == 0 {
		return 100
	}
	return 100 * min(done, total) / total
}

// megabytes formats a number of bytes in MB, with one decimal place below 10 MB.
func megabytes(n int64) string {
	if n < 10_000_000 {
		return fmt.Sprintf("%.1f", float64(n)/1e6)
	}
	return fmt.Sprintf("%.0f", float64(n)/1e6)
}
