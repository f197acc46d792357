package session_test

import (
	"context"
	"encoding/hex"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/nodetest"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
)

// slowBlocker says when a get has begun to wait, and keeps it from returning until resume is closed.
type slowBlocker struct{ blocked, resume chan struct{} }

func (b slowBlocker) Block(*session.Awaited)   { close(b.blocked) }
func (b slowBlocker) Unblock(*session.Awaited) { <-b.resume }

func TestOnlyErrorsThatNobodyReadsAreReported(t *testing.T) {
	t.Parallel()
	ctx := nodetest.Context(t)
	warnings := make(chan string, 20)
	n, nc := nodetest.New(t)
	s := openOn(t, nc, session.Config{Unhandled: func(lines []string) { warnings <- strings.Join(lines, " ") }})
	expect := func(message string) {
		t.Helper()
		select {
		case got := <-warnings:
			if !strings.HasPrefix(got, "Unhandled error") || !strings.HasSuffix(got, ": "+message) {
				t.Fatalf("the warning is %q, want one of %q", got, message)
			}
		case <-ctx.Done():
			t.Fatalf("no warning of %q", message)
		}
	}
	var sequence uint64
	call := func(e *mobulav1.ErrorValue, before func(*session.Object)) *session.Object {
		o := &submit(t, s, 1)[0]
		before(o)
		sequence++
		n.Send(mobulav1.FrameKind_FRAME_KIND_RESULT, &mobulav1.Result{Sequence: sequence, Value: errorvalue.Encode(e)})
		if _, err := s.Wait(ctx, []*session.Object{o}, 1, nil); err != nil {
			t.Fatal(err)
		}
		return o
	}
	failed := func(message string) *mobulav1.ErrorValue {
		return &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, Message: message, TaskId: []byte(message),
		}
	}
	constructorFails := func(actor string) {
		n.Send(mobulav1.FrameKind_FRAME_KIND_NOTICE, &mobulav1.Notice{
			Kind: mobulav1.Notice_KIND_WARNING, Source: hex.EncodeToString([]byte(actor)), Lines: []string{actor},
		})
	}
	nothing, release := func(*session.Object) {}, (*session.Object).Release

	read := call(failed("read"), nothing)
	if _, err := read.Await(ctx, nil); err != nil {
		t.Fatal(err)
	}
	read.Release()
	constructorFails("read") // The id of an actor is that of its constructor's task.
	call(failed("passed on"), (*session.Object).IgnoreError).Release()
	call(&mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED}, release)
	call(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Reason: mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED,
	}, release)

	giveUp := func(o *session.Object) {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		if _, err := o.Await(ended, nil); err == nil {
			t.Fatal("a get with a cancelled context has succeeded")
		}
	}
	call(failed("passed on and given up"), func(o *session.Object) { o.IgnoreError(); giveUp(o) }).Release()
	resume := make(chan struct{})
	var reader sync.WaitGroup
	call(failed("read by a second get"), func(o *session.Object) {
		b := slowBlocker{blocked: make(chan struct{}), resume: resume}
		reader.Go(func() { _, _ = o.Await(ctx, b) })
		<-b.blocked
		giveUp(o)
		o.Release()
	})
	close(resume)
	reader.Wait()

	call(failed("given up"), giveUp).Release()
	expect("given up")
	call(failed("released before"), release)
	expect("released before")
	call(failed("released before"), release) // It is the same failure.
	call(failed("released after"), nothing).Release()
	expect("released after")
	constructorFails("constructor")
	expect("constructor")
	call(failed("collected"), nothing)
	expect("collected")
	held := call(failed("held"), nothing)
	n.Hangup()
	if err := s.Close(ctx, ""); err != nil {
		t.Fatal(err)
	}
	expect("held")
	runtime.KeepAlive(held)
}
