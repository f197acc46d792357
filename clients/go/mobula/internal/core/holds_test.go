package core

import (
	"runtime"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/internal/id"
)

// kept is a ref that is held by something. The channel is closed when that is garbage.
func kept(garbage chan struct{}) codec.Ref {
	hold := new([64]byte)
	runtime.AddCleanup(hold, func(c chan struct{}) { close(c) }, garbage)
	return codec.Ref{ID: id.Task{1}.Object(0), Hold: hold}
}

// collect returns when what is garbage has been told so.
func collect(t *testing.T) {
	t.Helper()
	for range 2 {
		told := make(chan struct{})
		runtime.AddCleanup(new([64]byte), func(c chan struct{}) { close(c) }, told)
		runtime.GC()
		select {
		case <-told:
		case <-time.After(time.Minute):
			t.Fatal("nothing is collected")
		}
	}
}

func TestWhatAValueRefersToIsHeldUntilItIsSent(t *testing.T) {
	t.Parallel()
	_, rt := runtimeOn(t)
	ctx := WithRuntime(t.Context(), rt)
	for name, encode := range map[string]func(codec.Ref) any{
		"a result": func(r codec.Ref) any {
			out := NewResults(ctx, rt)
			Set(out, []codec.Ref{r})
			return out
		},
		"an argument": func(r codec.Ref) any {
			c := Begin(ctx, work, 1, nil)
			Arg(c, []codec.Ref{r})
			return c
		},
	} {
		garbage := make(chan struct{})
		sent := encode(kept(garbage))
		collect(t)
		select {
		case <-garbage:
			t.Errorf("what %s refers to is released before it is sent", name)
		default:
		}
		runtime.KeepAlive(sent)
		if c, ok := sent.(*Call); ok {
			c.Fail(errClosed)
			_, _ = c.Submit() // it fails
		}
		collect(t)
		select {
		case <-garbage:
		case <-time.After(time.Minute):
			t.Errorf("what %s referred to is held after it was sent", name)
		}
	}
}
