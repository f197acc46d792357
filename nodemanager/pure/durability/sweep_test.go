package durability

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// swept is an actor with one committed answer of caller 7, which was submitted at the time 100.
type swept struct {
	*Machine[int, int]
	record *mobulav1.CheckpointRecord
}

func newSwept(place *mobulav1.CallerPlace, resultBytes int) *swept {
	s := &swept{Machine: NewDurable[int, int](1, nil)}
	s.Saved(1)
	s.Returned(0, &mobulav1.CallOrigin{Caller: 7, SubmittedUnixNs: 100, Place: place},
		&mobulav1.AnsweredCall{TaskId: taskOf(1), SubmittedUnixNs: 100, Results: [][]byte{make([]byte, resultBytes)}})
	s.commit()
	s.Machine = NewDurable[int, int](2, s.record)
	return s
}

func (s *swept) commit() {
	if s.Due() {
		command, _ := s.Begin()
		s.record = applied(s.record, command)
		s.Committed()
	}
}

// sweep sweeps several times, answers each question with a status, and returns the number of questions.
func (s *swept) sweep(times int, hasRetries bool, status *mobulav1.CallerStatus) (asked int) {
	for range times {
		for range s.Sweep(func() bool { return hasRetries }) {
			s.Checked(status)
			asked++
		}
		s.commit()
	}
	return asked
}

func (s *swept) verdict(caller uint64, submitted int64) Verdict {
	v, _ := s.Recognize(taskOf(1), &mobulav1.CallOrigin{Caller: caller, SubmittedUnixNs: submitted}, 2)
	return v
}

func TestACallerThatIsGoneIsDeletedWithoutFailingTheRetriesOfOthers(t *testing.T) {
	t.Parallel()
	s := newSwept(new(mobulav1.CallerPlace), 10)
	gone := &mobulav1.CallerStatus{Caller: 7, AnsweredBeforeUnixNs: 200, Gone: true}
	if s.sweep(10, true, gone); s.verdict(7, 100) != Forgotten {
		t.Error("a retry that the actor has already received would run")
	}
	if s.sweep(1, false, gone); len(s.record.GetCallers()) > 0 || s.HasCallers() {
		t.Errorf("the record is %v", s.record)
	}
	if s.Machine = NewDurable[int, int](3, s.record); s.verdict(8, 50) != Run {
		t.Error("the retry of another caller does not run")
	}
}

func TestASilentCallerIsRarelyAskedAboutAndKeepsWhatItHasNotReceived(t *testing.T) {
	t.Parallel()
	s := newSwept(new(mobulav1.CallerPlace), 10)
	if asked := s.sweep(1000, false, &mobulav1.CallerStatus{Caller: 7, AnsweredBeforeUnixNs: 100}); asked > 40 {
		t.Errorf("its node was asked %d times", asked)
	}
	if s.verdict(7, 100) != Repeat {
		t.Errorf("the record is %v", s.record)
	}
}

func TestOnlyALargeReceivedAnswerGetsACommitOfItsOwn(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]int{10: 1, obsoleteBytesMax: 0} {
		s := newSwept(new(mobulav1.CallerPlace), size)
		s.sweep(2, false, &mobulav1.CallerStatus{Caller: 7, AnsweredBeforeUnixNs: 101})
		if len(s.record.GetCallers()[0].GetCalls()) != want || s.verdict(7, 100) != Forgotten {
			t.Errorf("with a result of %d bytes, the record is %v", size, s.record)
		}
	}
}

func TestACallerWithoutAPlaceIsEvictedAfterALongSilence(t *testing.T) {
	t.Parallel()
	s := newSwept(nil, 10)
	if s.sweep(placelessSweeps-1, false, nil); s.verdict(7, 100) != Repeat {
		t.Fatal("it was evicted early")
	}
	s.sweep(1, false, nil)
	if s.Machine = NewDurable[int, int](3, s.record); s.HasCallers() || s.verdict(7, 100) != Forgotten {
		t.Errorf("the record is %v", s.record)
	}
}
