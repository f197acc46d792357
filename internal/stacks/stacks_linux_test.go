//go:build !portable

package stacks

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"reflect"
	"syscall"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
)

func TestReadTellsAMissingWorkerFromASilentOne(t *testing.T) {
	t.Parallel()
	worker := id.Worker([]byte(rand.Text()))
	if _, err := Read(t.Context(), worker); !errors.Is(err, ErrUnsupported) {
		t.Errorf("without a listener: %v", err)
	}
	l, err := Listen(t.Context(), worker)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // It only stops Serve.
	brief, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := Read(brief, worker); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without an answer: %v", err)
	}
	want := Snapshot{Threads: []Thread{{Name: "main", Frames: []string{"f (a.go:1)"}}}}
	go Serve(l, func() Snapshot { return want })
	if got, err := Read(t.Context(), worker); err != nil || !reflect.DeepEqual(*got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestAProcessWithoutTheServingThreadIsNotSignalled(t *testing.T) {
	t.Parallel()
	if _, err := ReadBlocked(t.Context(), os.Getpid()); !errors.Is(err, errNotBlocked) {
		t.Errorf("got %v", err)
	}
}

func TestAWorkerWhoseNativeCallHasReturnedIsNotSignalled(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close() //nolint:errcheck // It is not used.
	defer w.Close() //nolint:errcheck // It is not used.
	const server, user = 0, 1
	for _, c := range []struct {
		name  string
		steps [2]int // how often each thread blocks between two readings
		want  error
	}{
		{"the native call runs", [2]int{server: 1}, syscall.EINVAL}, // The signal is sent, but no thread has the id 0.
		{"the serving thread has answered", [2]int{}, errNotBlocked},
		{"the threads take turns", [2]int{server: 1, user: 1}, errNotBlocked},
	} {
		var counts [2]int
		waits := func(tid int) int { counts[tid] += c.steps[tid]; return counts[tid] }
		_, err := dump(os.Getpid(), server, fmt.Sprintf("/proc/self/fd/%d", r.Fd()), func() bool {
			return stillBlocked(waits, server, []int{user})
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestAStackThatWasCutBelongsToUserCode(t *testing.T) {
	t.Parallel()
	got := parseFaulthandler("Thread 0x1 (most recent call first):\n  File \"a.py\", line 3 in f\n  ...\n").Threads
	if len(got) != 1 || got[0].Internal || !reflect.DeepEqual(got[0].Frames, []string{"...", "f (a.py:3)"}) {
		t.Errorf("got %+v", got)
	}
}

func FuzzParsers(f *testing.F) {
	f.Add("goroutine 7 [sleep]:\nmain.f(0x1, {0x2})\n\t/a.go:3 +0x1d\n...5 frames elided...\n" +
		"created by main.g in goroutine 1\n\t/a.go:9\n\ngoroutine 8")
	f.Add("Thread 0x1 (most recent call first):\n  File \"a.py\", line 3 in f\n  File \"m/_worker/worker.py\", " +
		"line 9 in _perform\n\nCurrent thread")
	f.Fuzz(func(t *testing.T, text string) {
		for _, g := range ParseGoroutines(text) {
			if len(g.Calls) == 0 {
				t.Errorf("%q has no frames", g.Name)
			}
		}
		for _, thread := range parseFaulthandler(text).Threads {
			if len(thread.Frames) == 0 {
				t.Errorf("%q has no frames", thread.Name)
			}
		}
	})
}
