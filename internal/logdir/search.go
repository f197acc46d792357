package logdir

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
)

// searchBytes is how much of the logs one search reads, which takes about a tenth of a second.
const searchBytes = 64 << 20 // limits.md: logSearch

// Search asks for lines from all logs that have times. Filters that are set must all match.
type Search struct {
	// Log selects logs by their names. It returns the time of the earliest line that is wanted from the log.
	Log func(name string) (since int64, selected bool)
	// Job and Task are as in CreateTimed and TaskMark. Text is a substring of the line, and ignores case.
	Job, Task, Text string
	// Source selects lines by the name in TaskMark, unless it is nil.
	Source func(name string) bool
	// After selects the lines with a later time.
	After int64
	// Newest asks for the last lines instead of the first.
	Newest bool
	// Lines and Bytes limit the result. Its last line may exceed Bytes.
	Lines, Bytes int
}

// Line is a line that a search has found.
type Line struct {
	// Time is when it was written, in Unix nanoseconds. No other line of the directory has the same time.
	Time                         int64
	Log, Job, Task, Source, Text string
}

// Found is the result of a search.
type Found struct {
	// Lines are in the order of their times.
	Lines []Line
	// Through is the value of After for the search that continues this one. All lines up to that time have already been
	// written.
	Through int64
	// More says that the search stopped at a limit.
	More bool
}

// search is a search in progress. It goes through the lines by their keys. A line's key is its time, which is negated
// for Newest.
type search struct {
	Search
	sign        int64
	after, last int64 // The result has the keys in (after, last].
	text        []byte
	found       Found
	size        int // the total length of the text in found
}

// Search returns the lines that match. The first search after a while indexes what was written meanwhile.
func (d *Dir) Search(ctx context.Context, q Search) (*Found, error) {
	horizon := d.horizon()
	s := &search{Search: q, sign: 1, after: q.After, last: horizon, text: bytes.ToLower([]byte(q.Text))}
	if q.Newest {
		s.sign, s.after, s.last = -1, -horizon-1, -q.After-1
	}
	blocks, err := d.blocks(ctx, q, horizon)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(blocks, func(a, b block) int { return cmp.Compare(s.firstKey(a), s.firstKey(b)) })
	var buf []byte // A follower's search usually reads no block.
	budget := int64(d.limits.searchBytes)
	for _, b := range blocks {
		if s.firstKey(b) > s.last {
			break
		}
		if budget <= 0 && s.firstKey(b)-1 > s.after { // The second condition makes every search advance.
			s.last, s.found.More = s.firstKey(b)-1, true
			break
		}
		if buf == nil {
			buf = make([]byte, blockBytes)
		}
		data, err := d.readBlock(b, buf)
		if err := cmp.Or(err, ctx.Err()); err != nil && !errors.Is(err, ErrNotFound) {
			return nil, err
		}
		budget -= int64(len(data))
		s.scan(b, data)
	}
	s.trim()
	if s.found.Through = max(s.last, q.After); q.Newest {
		slices.Reverse(s.found.Lines)
		s.found.Through = max(horizon, q.After)
	}
	return &s.found, nil
}

func (s *search) firstKey(b block) int64 { return min(s.sign*b.first, s.sign*b.last) }

// scan adds the matching lines of a block.
func (s *search) scan(b block, data []byte) {
	if len(s.text) > 0 && !bytes.Contains(bytes.ToLower(data), s.text) {
		return
	}
	at := b.start
	at.advance(data, func(line []byte, time int64) {
		if key := s.sign * time; key <= s.after || key > s.last || time < b.since || s.Job != "" && at.job != s.Job ||
			s.Task != "" && at.task != s.Task ||
			s.Source != nil && !s.Source(at.source) || len(s.text) > 0 && !bytes.Contains(bytes.ToLower(line), s.text) {
			return
		}
		s.found.Lines = append(s.found.Lines, Line{
			Time: time, Log: b.log, Job: at.job, Task: at.task, Source: at.source, Text: string(line),
		})
		s.size += len(line)
	})
	if len(s.found.Lines) > 2*s.Lines || s.size > 2*s.Bytes {
		s.trim()
	}
}

// trim sorts the lines, and drops those beyond the limits.
func (s *search) trim() {
	lines := s.found.Lines
	slices.SortFunc(lines, func(a, b Line) int { return cmp.Compare(s.sign*a.Time, s.sign*b.Time) })
	s.size = 0
	for i, l := range lines {
		if key := s.sign * l.Time; key > s.last || i == s.Lines || s.size >= s.Bytes {
			s.found.Lines, s.found.More, s.last = lines[:i], true, min(s.last, key-1)
			return
		}
		s.size += len(l.Text)
	}
}
