package worker

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/stacks"
)

// modulePath begins the names of the functions of this module.
const modulePath = "github.com/mobula-dev/mobula/"

// Stacks returns the stacks of all goroutines. It finds the call that a goroutine runs by the argument of its frame of
// run, so that calls need not record their goroutines.
func (w *Worker) Stacks() stacks.Snapshot {
	running := make(map[string]*call)
	w.mu.Lock() // No call may finish between the dump and this list.
	began := time.Now()
	text, truncated := stacks.Dump()
	for _, c := range w.calls {
		if c.begun {
			running[fmt.Sprintf("%p", c)] = c
		}
	}
	w.mu.Unlock()
	s := stacks.Snapshot{Truncated: truncated, Cost: time.Since(began)}
	for i, g := range stacks.ParseGoroutines(text) {
		t := threadOf(g, running)
		switch {
		case i == 0: // It is the caller.
		case len(s.Threads) < stacks.ThreadsMax || t.Task != "":
			s.Threads = append(s.Threads, t)
		default:
			s.Truncated = true
		}
	}
	return s
}

// threadOf describes a goroutine. If it runs user code for a call, the worker's own outer frames are left out.
func threadOf(g stacks.Goroutine, running map[string]*call) stacks.Thread {
	t, calls := stacks.Thread{Name: g.Name}, g.Calls
	if i := slices.IndexFunc(calls, func(c stacks.Call) bool {
		return strings.HasSuffix(c.Function, "/internal/worker.(*Worker).run")
	}); i >= 0 {
		_, pointer, _ := strings.Cut(calls[i].Args, ", ")
		if c := running[strings.TrimSuffix(pointer, "?")]; c != nil {
			t.Task, t.Function = hex.EncodeToString(c.frame.GetTaskId()), c.tmpl.frame.GetName()
			calls = calls[max(i, slices.IndexFunc(calls, isUserCode)):]
		}
	}
	// The main goroutine took over the worker's role in a generated init function.
	t.Internal = t.Task == "" && (strings.HasPrefix(g.Name, "goroutine 1 ") || isInternal(calls[0]))
	for _, c := range calls {
		t.Frames = append(t.Frames, c.String())
	}
	return t
}

// isUserCode reports whether a frame belongs neither to the runtime nor to a generated stub.
func isUserCode(c stacks.Call) bool {
	return !isInternal(c) && !strings.Contains(c.Location, "mobula_gen.go:")
}

// isInternal reports whether a frame belongs to Go's runtime or to Mobula's.
func isInternal(c stacks.Call) bool {
	return slices.ContainsFunc([]string{
		"runtime.", "os/signal.", modulePath + "internal/", modulePath + "clients/go/mobula.",
		modulePath + "clients/go/mobula/",
	},
		func(prefix string) bool { return strings.HasPrefix(c.Function, prefix) })
}
