package supervisor

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// keptBytes is how much of the log a supervisor keeps for a new owner. If that much is unread, the entrypoint's
	// writes block.
	keptBytes = 8 << 20 // limits.md: ownerlessOutput
	// PollWait is how long Poll waits for something new.
	PollWait = 5 * time.Second
)

var errReplaced = errors.New("another node has taken the submission over")

// Cursor says what an owner knows already.
type Cursor struct {
	// Takeovers is as in the owner's record.
	Takeovers int `json:"takeovers"`
	// Offset is the end of the log that the owner has read, and Changes is that of its last report.
	Offset  int64 `json:"offset"`
	Changes int   `json:"changes"`
}

// Report is the state of a run, with the next part of its log.
type Report struct {
	// Output is the log at Offset. That is beyond the cursor only in an owner's first report, if the log's beginning
	// has been dropped.
	Offset int64  `json:"offset"`
	Output []byte `json:"output"`
	// Changes counts the changes of the fields below.
	Changes int `json:"changes"`
	// Started is set once the entrypoint runs.
	Started *Started `json:"started"`
	// Driver is the last program that has called init, if any has.
	Driver *Driver `json:"driver"`
	// End is set if the run has finished, and Output is the rest of the log.
	End *End `json:"end"`
}

// journal keeps the state and the recent log of a run, so that any owner can read them, and can repeat a read. Its
// methods may be called from any goroutine.
type journal struct {
	limit int // of the kept log, in bytes

	mu      sync.Mutex // guards the fields below
	changed *sync.Cond
	state   Report // Output is all of the log that is kept
	reader  Cursor // of the newest owner
}

func newJournal(limit int) *journal {
	j := &journal{limit: limit}
	j.changed = sync.NewCond(&j.mu)
	return j
}

// unread returns how many bytes the owner has not confirmed. The caller holds mu.
func (j *journal) unread() int { return len(j.state.Output) - int(j.reader.Offset-j.state.Offset) }

// write appends to the log. It drops only text that the owner has confirmed, and waits for that if necessary.
func (j *journal) write(text string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.unread() >= j.limit {
		j.changed.Wait()
	}
	dropped := max(0, len(j.state.Output)-j.limit)
	j.state.Offset += int64(dropped)
	j.state.Output = append(j.state.Output[dropped:], text...)
	j.changed.Broadcast()
}

// note takes the state that is set in a report.
func (j *journal) note(r Report) {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := &j.state
	s.Started, s.Driver, s.End, s.Changes = cmp.Or(r.Started, s.Started), cmp.Or(r.Driver, s.Driver),
		cmp.Or(r.End, s.End), s.Changes+1
	j.changed.Broadcast()
}

// read returns what follows a cursor. If nothing does and the run has not finished, it waits until ctx is done.
func (j *journal) read(ctx context.Context, c Cursor) (Report, error) {
	defer context.AfterFunc(ctx, func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.changed.Broadcast()
	})()
	j.mu.Lock()
	defer j.mu.Unlock()
	if c.Takeovers > j.reader.Takeovers || c.Takeovers == j.reader.Takeovers && c.Offset > j.reader.Offset {
		j.reader = c
		j.reader.Offset = min(max(c.Offset, j.state.Offset), j.state.Offset+int64(len(j.state.Output)))
		j.changed.Broadcast()
	}
	for c.Takeovers == j.reader.Takeovers && j.unread() == 0 && c.Changes == j.state.Changes &&
		j.state.End == nil && ctx.Err() == nil {
		j.changed.Wait()
	}
	if c.Takeovers != j.reader.Takeovers {
		return Report{}, errReplaced
	}
	r := j.state
	// These bytes never change, so they need no copy.
	r.Offset, r.Output = j.reader.Offset, r.Output[j.reader.Offset-r.Offset:]
	if len(r.Output) > outputBytes {
		r.Output, r.End = r.Output[:outputBytes], nil
	}
	return r, nil
}
