package activity

import (
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func pictureOf(j *Job, pixels uint32) *mobulav1.GetTaskStreamResponse {
	spans, forgotten := j.Spans(0, 0, pixels)
	picture := Picture(id.Node{1}, spans, 0, 0, pixels)
	picture.TasksOmitted += forgotten
	return picture
}

// attemptsIn counts the attempts that a picture shows or reports as omitted.
func attemptsIn(picture *mobulav1.GetTaskStreamResponse) uint64 {
	attempts := picture.GetTasksOmitted()
	for _, l := range picture.GetLanes() {
		for _, s := range l.GetSpans() {
			attempts += uint64(s.GetCount())
		}
	}
	return attempts
}

func spansIn(picture *mobulav1.GetTaskStreamResponse) int {
	spans := 0
	for _, l := range picture.GetLanes() {
		spans += len(l.GetSpans())
	}
	return spans
}

func TestFailedAndSlowAttemptsOutliveTheirNeighbours(t *testing.T) {
	t.Parallel()
	j := new(Ledger).Open(id.Job{1}, start)
	f, lane, now := j.Function("f", aFunction), new(Lane), start
	failed, slow := id.Task{1}, id.Task{2}
	const attempts = 20 * spansMax
	for i := range attempts {
		a := Attempt{Lane: lane, RanNs: 2 * shortNs}
		switch i {
		case 1000:
			a.Task, a.Failed = failed, true
		case 2000:
			a.Task, a.RanNs = slow, 9*shortNs
		}
		now += a.RanNs
		a.Ended = now
		f.Record(a)
	}
	spans := j.stream.spans
	for _, task := range []id.Task{failed, slow} {
		if i := slices.IndexFunc(spans, func(s Span) bool { return s.task == task }); i < 0 || spans[i].count != 1 {
			t.Errorf("task %v has no span of its own", task)
		}
	}
	picture := pictureOf(j, 100)
	if got := picture.GetLanes()[0].GetSpans(); attemptsIn(picture) != attempts || len(got) > 100 ||
		id.Task(got[0].GetTaskId()) != failed || got[0].GetFailed() != 1 {
		t.Errorf("%d attempts in %d spans, of which the first is %v", attemptsIn(picture), len(got), got[0])
	}
}

func TestOnlyTheSpansOfAPictureAreCopied(t *testing.T) {
	t.Parallel()
	j := new(Ledger).Open(id.Job{1}, start)
	lanes := make([]Lane, 2)
	for i := range int64(spansMax) {
		j.Function("f", aFunction).Record(Attempt{Lane: &lanes[i%2], Ended: start + i*shortNs, RanNs: shortNs})
	}
	if spans, _ := j.Spans(0, 0, 100); len(spans) > 110 || attemptsIn(pictureOf(j, 100)) != spansMax {
		t.Errorf("%d spans are copied for %d attempts", len(spans), attemptsIn(pictureOf(j, 100)))
	}
}

func TestAttemptsThatAreReportedTogetherDoNotOverlap(t *testing.T) {
	t.Parallel()
	for concurrent, want := range map[bool][]int64{false: {-10, 0, 10}, true: {-10, -10, -10}} {
		j := new(Ledger).Open(id.Job{1}, start)
		lane := new(Lane)
		for i := range int64(3) {
			j.Function("f", aFunction).Record(Attempt{Lane: lane, Ended: start + i, RanNs: 10, Concurrent: concurrent})
		}
		spans := j.stream.spans
		for i, s := range spans {
			if off := s.begun - start - want[i]; off < -2 || off > 2 {
				t.Errorf("concurrent %t: attempt %d begins at %d, want about %d", concurrent, i, s.begun-start, want[i])
			}
		}
	}
}

func TestAWindowHasOnlyItsSpans(t *testing.T) {
	t.Parallel()
	j := new(Ledger).Open(id.Job{1}, start)
	lane := new(Lane)
	for i := range int64(10) {
		j.Function("f", aFunction).Record(Attempt{
			Task: id.Task{byte(i)}, Lane: lane, Ended: start + (i+1)*second, RanNs: second / 2,
		})
	}
	from, to := start+3*second+1, start+5*second
	spans, _ := j.Spans(from, to, 1000)
	picture := Picture(id.Node{1}, spans, from, to, 1000)
	if got := picture.GetLanes()[0].GetSpans(); len(got) != 2 || got[0].GetTaskId()[0] != 3 ||
		picture.GetFromUnixNs() != from || picture.GetToUnixNs() != to {
		t.Errorf("the window has %v", picture)
	}
}

func TestAJobWithTooManyLanesSaysWhatIsLeftOut(t *testing.T) {
	t.Parallel()
	j := new(Ledger).Open(id.Job{1}, start)
	const attempts = 2 * spansMax
	for i := range int64(attempts) {
		j.Function("f", aFunction).Record(Attempt{Lane: &Lane{Started: i}, Ended: start + i*second, RanNs: second})
	}
	picture := pictureOf(j, 1000)
	newest := picture.GetLanes()[len(picture.GetLanes())-1].GetSpans()[0]
	if len(picture.GetLanes()) != pictureLanesMax || attemptsIn(picture) != attempts ||
		newest.GetBegunUnixNs() != start+(attempts-2)*second {
		t.Errorf("%d lanes have %d attempts, of which the newest is %v", len(picture.GetLanes()),
			attemptsIn(picture), newest)
	}
}

func BenchmarkRecord(b *testing.B) {
	for name, ran := range map[string]int64{"short": 10_000, "long": 2 * shortNs} {
		b.Run(name, func(b *testing.B) {
			f, lanes, now := new(Ledger).Open(id.Job{1}, start).Function("f", aFunction), make([]Lane, 4), start
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				now += ran / 4
				f.Submitted(now)
				f.Ran(ran)
				f.Record(Attempt{Lane: &lanes[i%4], Ended: now, RanNs: ran})
				f.Finished(now)
			}
		})
	}
}
