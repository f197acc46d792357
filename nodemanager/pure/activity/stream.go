package activity

import (
	"cmp"
	"math"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// spansMax is how many spans a job keeps. When they are reached, they are folded to at most spansKept.
	spansMax  = 16_384 // limits.md: summarySpans
	spansKept = 10_240
	// spansExact is how many spans a job has before its short attempts are folded as they are recorded. It is also how
	// many of the newest spans a compaction leaves alone.
	spansExact = 2048
	// notableMax is how many failed attempts and how many slow attempts a compaction leaves alone.
	notableMax = 512
	// Attempts that are shorter than shortNs are folded as they are recorded, into spans of up to foldNs.
	shortNs, foldNs = 1e6, 20e6
	// shiftMaxNs is how far an attempt is moved behind its report, so that it does not overlap the attempt before it.
	shiftMaxNs = 1e9
)

// Lane is one lane of one worker. The caller creates it, and passes the same Lane for all attempts that run in it.
type Lane struct {
	// Worker and PID identify the process, and Started is when it was started.
	Worker  id.Worker
	PID     int32
	Started int64
	// Number is the lane's number within the worker.
	Number uint32

	lastEnd int64
	// The index of the lane's latest span. It is only a hint: the span at that index may belong to another lane.
	last   int
	copied int // the same for the copies that Job.Spans makes
}

// LastEnd returns when the lane's latest attempt ended, or 0 if it has had none.
func (l *Lane) LastEnd() int64 { return l.lastEnd }

// Attempt is one run of a task in a lane.
type Attempt struct {
	Task id.Task
	Lane *Lane
	// Ended is when the node learned that the attempt had ended, and RanNs is how long it ran.
	Ended, RanNs int64
	Failed       bool
	// Concurrent means that other attempts may have run in the lane at the same time.
	Concurrent bool
}

// Span is one attempt, or several attempts of one lane that are folded together.
type Span struct {
	lane          *Lane
	begun, ended  int64
	busy          int64 // the sum of the run times
	count, failed uint32
	// These describe the attempt that stands for the span: a failed one if there is any, and otherwise the slowest.
	function string
	task     id.Task
	ran      int64

	running bool
	exact   bool // the latest compaction has left the span alone
}

// RunningSpan returns the span of an attempt that has not ended yet.
func RunningSpan(function string, task id.Task, lane *Lane, begun, now int64) Span {
	return Span{
		lane:     lane,
		begun:    begun,
		ended:    now,
		busy:     now - begun,
		count:    1,
		function: function,
		task:     task,
		ran:      now - begun,
		running:  true,
	}
}

// absorb folds another span of the same lane into s.
func (s *Span) absorb(other *Span) {
	if (s.failed > 0) == (other.failed > 0) && other.ran > s.ran || s.failed == 0 && other.failed > 0 {
		s.function, s.task, s.ran = other.function, other.task, other.ran
	}
	s.begun, s.ended = min(s.begun, other.begun), max(s.ended, other.ended)
	s.busy += other.busy
	s.count += other.count
	s.failed += other.failed
}

// fits reports whether two spans together last at most width.
func (s *Span) fits(other *Span, width int64) bool {
	return max(s.ended, other.ended)-min(s.begun, other.begun) <= width
}

// overlaps reports whether a part of the span is in a window of time. If to is 0, the window has no end.
func (s *Span) overlaps(from, to int64) bool { return s.ended >= from && (to == 0 || s.begun <= to) }

// stream is the task stream of one job.
type stream struct {
	spans     []Span // roughly in the order in which they ended
	width     int64  // the length up to which the latest compaction has folded spans
	forgotten uint64 // the number of attempts that are in no span
}

// Record adds an attempt of the function to its job's task stream.
func (f *Function) Record(a Attempt) {
	st, l := &f.job.stream, a.Lane
	begun := a.Ended - a.RanNs
	if !a.Concurrent { // A worker reports several attempts at once, although they ran one after another.
		begun = max(begun, min(l.lastEnd, a.Ended+shiftMaxNs))
	}
	ended := begun + a.RanNs
	l.lastEnd = ended
	if a.RanNs < shortNs && !a.Failed && len(st.spans) >= spansExact && l.last < len(st.spans) {
		if s := &st.spans[l.last]; s.lane == l && ended-s.begun <= foldNs && s.ran < shortNs && s.failed == 0 &&
			s.function == f.name {
			s.ended = max(s.ended, ended)
			s.busy += a.RanNs
			s.count++
			if a.RanNs > s.ran {
				s.task, s.ran = a.Task, a.RanNs
			}
			return
		}
	}
	s := Span{
		lane: l, begun: begun, ended: ended, busy: a.RanNs, count: 1, function: f.name, task: a.Task, ran: a.RanNs,
	}
	if a.Failed {
		s.failed = 1
	}
	st.add(s)
}

func (st *stream) add(s Span) {
	if len(st.spans) == spansMax {
		st.compact()
	}
	if len(st.spans) == cap(st.spans) { // append would grow the slice beyond spansMax
		st.spans = append(make([]Span, 0, min(spansMax, max(16, 2*len(st.spans)))), st.spans...)
	}
	s.lane.last = len(st.spans)
	st.spans = append(st.spans, s)
}

// compact folds the spans until at most spansKept are left. If the job has too many lanes for that, it forgets the
// oldest spans.
func (st *stream) compact() {
	first, last := st.spans[0].begun, st.spans[0].ended
	for i := range st.spans {
		first, last = min(first, st.spans[i].begun), max(last, st.spans[i].ended)
	}
	st.width = max(st.width, (last-first)/spansMax, 1)
	for st.fold(); len(st.spans) > spansKept && st.width < last-first; st.fold() {
		st.width *= 2
	}
	if excess := len(st.spans) - spansKept; excess > 0 {
		for _, s := range st.spans[:excess] {
			st.forgotten += uint64(s.count)
		}
		st.spans = slices.Delete(st.spans, 0, excess)
	}
}

// fold folds the neighbours in each lane that fit into the stream's width. It leaves the newest spans alone, and also
// the latest failed attempts and the slowest attempts.
func (st *stream) fold() {
	slow, failures := st.notable()
	old := len(st.spans) - spansExact
	kept := st.spans[:0]
	for i := range st.spans {
		s := st.spans[i]
		alone := i >= old || s.count == 1 && s.ran >= slow
		if s.count == 1 && s.failed == 1 {
			alone = alone || failures <= notableMax
			failures--
		}
		if at := s.lane.last; !alone && at < len(kept) && kept[at].lane == s.lane && !kept[at].exact &&
			kept[at].fits(&s, st.width) {
			kept[at].absorb(&s)
			continue
		}
		s.lane.last, s.exact = len(kept), alone
		kept = append(kept, s)
	}
	clear(st.spans[len(kept):])
	st.spans = kept
}

// notable returns a run time that at most notableMax single attempts reach, and the number of single attempts that have
// failed.
func (st *stream) notable() (slow int64, failures int) {
	var runTimes histogram
	for i := range st.spans {
		if s := &st.spans[i]; s.count == 1 {
			runTimes[bucketOf(s.ran)]++
			failures += int(s.failed)
		}
	}
	bucket := len(runTimes)
	for total := uint64(0); bucket > 0 && total+runTimes[bucket-1] <= notableMax; bucket-- {
		total += runTimes[bucket-1]
	}
	return bucketStart(uint32(bucket)), failures
}

// size returns the memory of the spans, in bytes.
func (st *stream) size() int { return cap(st.spans) * spanBytes }

// forget drops all spans.
func (st *stream) forget() {
	for _, s := range st.spans {
		st.forgotten += uint64(s.count)
	}
	st.spans = nil
}

// Spans returns copies of the job's spans in a window of time, for Picture with the same arguments. It folds them while
// it copies them, so that it allocates only as much as the picture shows. It also returns the number of attempts that
// the job has forgotten.
func (j *Job) Spans(from, to int64, pixels uint32) (spans []Span, forgotten uint64) {
	all, first, last := j.stream.spans, int64(math.MaxInt64), int64(0)
	for i := range all {
		if s := &all[i]; s.overlaps(from, to) {
			first, last = min(first, s.begun), max(last, s.ended)
		}
	}
	width := foldWidth(cmp.Or(from, first), cmp.Or(to, last), pixels)
	spans = make([]Span, 0, min(len(all), int(pixels)))
	for i := range all {
		s := &all[i]
		switch at := s.lane.copied; {
		case !s.overlaps(from, to):
		case at < len(spans) && spans[at].lane == s.lane && spans[at].fits(s, width):
			spans[at].absorb(s)
		default:
			s.lane.copied, spans = len(spans), append(spans, *s)
		}
	}
	return spans, j.stream.forgotten
}
