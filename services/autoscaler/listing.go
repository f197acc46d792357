package autoscaler

import (
	"context"
	"strings"
	"sync"
	"time"
)

// listing runs the list command in the background, and keeps its last result. Only isAbsent may be called concurrently.
type listing struct {
	triedAt time.Time     // when the command last began
	done    chan struct{} // closed when that run has finished; nil before the first
	cancel  context.CancelFunc

	mu       sync.Mutex      // guards the fields below
	listedAt time.Time       // when the command last began and succeeded
	listed   map[string]bool // the words that it then printed
	failure  error
}

func (l *listing) isRunning() bool { return l.done != nil && !isClosed(l.done) }

// refresh starts the command if it is due.
func (l *listing) refresh(ctx context.Context, run func(context.Context) (string, error)) {
	if l.isRunning() || time.Since(l.triedAt) < listPause {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	l.triedAt, l.done, l.cancel = time.Now(), make(chan struct{}), cancel
	go func() {
		defer close(l.done)
		defer cancel()
		output, err := run(ctx)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.failure = err; err == nil {
			l.listedAt, l.listed = l.triedAt, make(map[string]bool)
			for word := range strings.FieldsSeq(output) {
				l.listed[word] = true
			}
		}
	}()
}

// problems says whether the command fails or is slow.
func (l *listing) problems() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.failure != nil:
		return []string{"the list command has failed: " + l.failure.Error()}
	case l.isRunning() && time.Since(l.triedAt) > slowCall:
		return []string{"the list command has taken more than " + slowCall.String()}
	default:
		return nil
	}
}

// isAbsent reports whether the command has shown that an instance does not exist.
func (l *listing) isAbsent(e entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.listedAt.After(e.Launched.Add(listLag)) && !l.listed[e.Name]
}

// stop kills the command, and waits for it.
func (l *listing) stop() {
	if l.done != nil {
		l.cancel()
		<-l.done
	}
}
