package kernel_test

import (
	"context"
	"iter"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestScanReleasesTheLock(t *testing.T) {
	t.Parallel()
	n := nodetest.BareNode()
	had := false // guarded by the node's lock
	started := make(chan struct{})
	go func() {
		<-started
		n.Loop.Lock()
		defer n.Loop.Unlock()
		had = true
	}()
	var once bool
	endless := func(yield func(int) bool) {
		for i := 0; !had; i++ {
			if !yield(i) {
				return
			}
		}
	}
	err := kernel.Scan(t.Context(), n.Loop, endless, 8, func(int) {
		if !once {
			once = true
			close(started)
		}
	}, nil)
	if err != nil {
		t.Error(err)
	}
}

func TestScanStopsWhenItsContextIsDone(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	var endless iter.Seq[int] = func(yield func(int) bool) {
		for yield(0) {
			continue
		}
	}
	n := nodetest.BareNode()
	if err := kernel.Scan(ctx, n.Loop, endless, 8, func(int) { cancel() }, nil); status.Code(err) != codes.Canceled {
		t.Errorf("error %v", err)
	}
	locked := make(chan struct{})
	go n.Loop.Locked(func() { close(locked) })
	select {
	case <-locked:
	case <-time.After(nodetest.WaitTimeout):
		t.Error("the lock is still held")
	}
}
