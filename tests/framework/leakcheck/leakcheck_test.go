package leakcheck

import (
	"strings"
	"testing"
	"time"
)

//nolint:paralleltest // The goroutine of a parallel test would be found.
func TestOnlyAGoroutineThatOutlivesTheLimitIsReported(t *testing.T) {
	release := make(chan struct{})
	go func() { <-release }()
	if err := find(0); err == nil || !strings.Contains(err.Error(), t.Name()) {
		t.Errorf("got %v, want the stack of the blocked goroutine", err)
	}
	time.AfterFunc(time.Second, func() { close(release) })
	if err := find(time.Minute); err != nil {
		t.Error(err)
	}
}
