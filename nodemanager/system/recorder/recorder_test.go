package recorder

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// fakeLoop is an event loop that has no effects to apply.
type fakeLoop struct{ sync.Mutex }

func (l *fakeLoop) Event(f func()) {
	l.Lock()
	defer l.Unlock()
	f()
}

// fakeControlPlane fails its first calls with errs. It then accepts every batch, unless that has a command that writes
// a key without a name.
type fakeControlPlane struct {
	mobulav1.ControlPlaneServiceClient
	errs     []error
	dead     uint64     // the epoch whose commands are refused
	attempts [][]uint64 // the sequence numbers of each call
}

func (c *fakeControlPlane) ApplyCommands(
	_ context.Context, r *mobulav1.ApplyCommandsRequest, _ ...grpc.CallOption,
) (*mobulav1.ApplyCommandsResponse, error) {
	var sequences []uint64
	result, code := new(mobulav1.BatchResult), mobulav1.ResultCode_RESULT_CODE_OK
	if c.dead != 0 && r.GetBatch().GetSender().GetEpoch() == c.dead {
		code = mobulav1.ResultCode_RESULT_CODE_SENDER_DEAD
	}
	for _, command := range r.GetBatch().GetCommands() {
		sequences = append(sequences, command.GetSequence())
		result.Results = append(result.Results, &mobulav1.CommandResult{Code: code})
	}
	c.attempts = append(c.attempts, sequences)
	if i := len(c.attempts) - 1; i < len(c.errs) {
		return nil, c.errs[i]
	}
	if slices.ContainsFunc(r.GetBatch().GetCommands(), func(m *mobulav1.Command) bool {
		return m.GetPutKey() != nil && m.GetPutKey().GetKey() == ""
	}) {
		return nil, status.Error(codes.InvalidArgument, "key is empty")
	}
	return &mobulav1.ApplyCommandsResponse{Result: result}, nil
}

func newRecorder(t *testing.T, errs ...error) (*Recorder, *fakeControlPlane) {
	t.Helper()
	c := &fakeControlPlane{errs: errs}
	sender := Sender{Ref: &mobulav1.NodeRef{Epoch: 7}, LeaseIsOver: func() bool { return false }}
	return New(t.Context(), c, sender, new(fakeLoop), slog.New(slog.DiscardHandler)), c
}

func TestABatchIsRetriedWithTheSameSequenceNumbers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, c := newRecorder(t, status.Error(codes.Unavailable, "no leader"))
		r.Record(new(mobulav1.Command), nil)
		r.Record(new(mobulav1.Command), nil)
		go r.Run()
		synctest.Wait()
		r.loop.Event(func() {
			if r.Available() || r.Committed() != 0 {
				t.Errorf("after a failed attempt: available %v, committed %d", r.Available(), r.Committed())
			}
			r.Record(new(mobulav1.Command), nil)
		})
		if err := r.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if want := [][]uint64{{1, 2}, {1, 2}, {3}}; !slices.EqualFunc(c.attempts, want, slices.Equal) {
			t.Errorf("the attempts are %v, want %v", c.attempts, want)
		}
		if !r.Available() || r.Committed() != 3 {
			t.Errorf("after the flush: available %v, committed %d", r.Available(), r.Committed())
		}
	})
}

func TestApplyReportsWhyTheControlPlaneDidNotAnswer(t *testing.T) {
	t.Parallel()
	for code, want := range map[codes.Code]mobulav1.ErrorKind{
		codes.Unavailable:      mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, // retried until the deadline
		codes.PermissionDenied: mobulav1.ErrorKind_ERROR_KIND_INTERNAL,    // not retried
	} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := newRecorder(t, status.Error(code, "the reason"))
			go r.Run()
			ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
			defer cancel()
			reply := new(mobulav1.Reply)
			r.Apply(ctx, new(mobulav1.Command), reply)
			e := reply.GetError()
			if e.GetKind() != want || !strings.Contains(e.GetMessage(), "the reason") ||
				e.GetExecution() != mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED {
				t.Errorf("%v: the error is %v", code, e)
			}
		})
	}
}

func TestFlushReportsWhyTheControlPlaneDidNotAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := newRecorder(t, status.Error(codes.Unavailable, "no majority"))
		r.Record(new(mobulav1.Command), nil)
		go r.Run()
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		if err := r.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) ||
			!strings.Contains(err.Error(), "no majority") {
			t.Errorf("the error is %v", err)
		}
	})
}

func TestAFullQueueDropsOnlyNotes(t *testing.T) {
	t.Parallel()
	r, _ := newRecorder(t)
	for range queueMax + 1 {
		r.Note(new(mobulav1.Command))
	}
	if r.Queued() != queueMax || r.Available() {
		t.Errorf("%d commands are queued, want %d; available %v", r.Queued(), queueMax, r.Available())
	}
	c := new(mobulav1.Command)
	if r.Record(c, nil); r.Last() != c {
		t.Error("Record dropped its command")
	}
}

// The control plane accepts 3 MiB in one call, and would refuse a longer batch forever.
func TestLongCommandsAreSplitIntoSeveralBatches(t *testing.T) {
	t.Parallel()
	r, _ := newRecorder(t)
	for range 10 {
		r.Record(&mobulav1.Command{
			Kind: &mobulav1.Command_PutKey{PutKey: &mobulav1.PutKey{Value: make([]byte, 900<<10)}},
		}, nil)
	}
	for r.Last() != nil {
		size := 0
		for _, e := range r.takeBatch() {
			size += e.command.SizeVT()
		}
		if size == 0 || size > 3<<20 {
			t.Fatalf("a batch has %d bytes", size)
		}
	}
}

func TestAMalformedCommandFailsAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := newRecorder(t)
		var applied []int
		for i, key := range []string{"a", "b", "", "d", "e", ""} {
			c := &mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: &mobulav1.PutKey{Key: key}}}
			r.Record(c, func(_ *mobulav1.CommandResult, failed *mobulav1.ErrorValue) {
				if failed == nil {
					applied = append(applied, i)
				}
			})
		}
		go r.Run()
		if err := r.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if want := []int{0, 1, 3, 4}; !slices.Equal(applied, want) {
			t.Errorf("the commands %v were applied, want %v", applied, want)
		}
	})
}

func TestTextsForPeopleFitTheLimitsOfTheControlPlane(t *testing.T) {
	t.Parallel()
	r, _ := newRecorder(t)
	for _, text := range []string{strings.Repeat("é", messageMax), "a\xffb"} {
		start, drain := &mobulav1.StartJob{Program: text}, &mobulav1.DrainNode{Reason: text}
		job, actor := &mobulav1.Cause{Message: text}, &mobulav1.Cause{Message: text}
		r.Record(&mobulav1.Command{Kind: &mobulav1.Command_StartJob{StartJob: start}}, nil)
		r.Record(&mobulav1.Command{Kind: &mobulav1.Command_DrainNode{DrainNode: drain}}, nil)
		r.Record(&mobulav1.Command{Kind: &mobulav1.Command_FinishJob{FinishJob: &mobulav1.FinishJob{Cause: job}}}, nil)
		r.Note(&mobulav1.Command{
			Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{Cause: actor}},
		})
		for i, got := range []string{start.GetProgram(), drain.GetReason(), job.GetMessage(), actor.GetMessage()} {
			if got == "" || len(got) > messageMax || i == 0 && len(got) > nameMax || !utf8.ValidString(got) {
				t.Errorf("text %d has %d bytes: %.20q", i, len(got), got)
			}
		}
	}
}

func TestTheCommandsOfADeadNodeFail(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, c := newRecorder(t)
		c.dead = r.sender.Ref.GetEpoch()
		go r.Run()
		reply := new(mobulav1.Reply)
		r.Apply(t.Context(), new(mobulav1.Command), reply)
		if e := reply.GetError(); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE ||
			e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
			t.Errorf("the error is %v", e)
		}
	})
}

func TestNothingIsSentAfterTheLeaseHasExpired(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, c := newRecorder(t, status.Error(codes.Unavailable, "no leader"))
		r.sender.LeaseIsOver = func() bool { return len(c.attempts) > 0 }
		go r.Run()
		for range 2 { // The first command is not retried, and the second is never sent.
			reply := new(mobulav1.Reply)
			r.Apply(t.Context(), new(mobulav1.Command), reply)
			if !strings.Contains(reply.GetError().GetMessage(), "lease has expired") || len(c.attempts) != 1 {
				t.Errorf("after the attempts %v, the error is %v", c.attempts, reply.GetError())
			}
		}
	})
}
