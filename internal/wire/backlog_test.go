package wire

import (
	"errors"
	"strings"
	"sync"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

var notice = &mobulav1.Notice{Lines: []string{strings.Repeat("x", 100_000)}}

func TestADriverThatDoesNotReadLearnsWhyItIsCut(t *testing.T) {
	t.Parallel()
	node, driver := pair(t, 1<<20)
	node.ExplainOverflow()
	for node.Send(mobulav1.FrameKind_FRAME_KIND_NOTICE, notice) == nil {
		node.TryFlush()
	}
	if err := node.Send(mobulav1.FrameKind_FRAME_KIND_CREDIT, new(mobulav1.Credit)); !errors.Is(err, ErrSlowPeer) {
		t.Errorf("a frame after the overflow: %v", err)
	}
	var last mobulav1.Goodbye
	for {
		kind, payload, err := driver.ReadFrame()
		if err != nil {
			break
		}
		last.Reset()
		if kind == mobulav1.FrameKind_FRAME_KIND_GOODBYE {
			if err := last.UnmarshalVT(payload); err != nil {
				t.Fatal(err)
			}
		}
	}
	if e := last.GetError(); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED ||
		!strings.Contains(e.GetMessage(), "more than 1 MiB") {
		t.Errorf("the last frame has the error %v", e)
	}
	if err := node.Err(); !errors.Is(err, ErrSlowPeer) {
		t.Errorf("the connection has failed with %v", err)
	}
}

func TestAwaitWrittenReturnsWhenThePeerHasReadOrIsGone(t *testing.T) {
	t.Parallel()
	for _, reads := range []bool{true, false} {
		a, b := pair(t, 0)
		const frames = 20
		for range frames {
			if err := a.Send(mobulav1.FrameKind_FRAME_KIND_NOTICE, notice); err != nil {
				t.Fatal(err)
			}
		}
		if got := a.Backlog(); got < frames*notice.SizeVT() {
			t.Fatalf("the backlog has %d bytes", got)
		}
		var waiting sync.WaitGroup
		waiting.Go(a.AwaitWritten)
		if reads {
			for range frames {
				if _, _, err := b.ReadFrame(); err != nil {
					t.Fatal(err)
				}
			}
		} else {
			b.Fail(ErrClosed)
		}
		waiting.Wait()
	}
}
