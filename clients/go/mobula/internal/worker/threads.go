package worker

import (
	"os"
	"runtime"
	"strconv"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// envOwnThreads is set in an isolated worker whose GOMAXPROCS comes from the node, and not from the user.
	envOwnThreads = "MOBULA_OWN_THREADS"
	// unitsPerCPU is the scale of Execute.resources.
	unitsPerCPU = 10_000
)

// threads keeps the GOMAXPROCS of an isolated worker at the CPUs of its task or actor. One process may serve tasks with
// different requests.
type threads struct {
	mu      sync.Mutex // guards the fields below
	current int
	running int // more than one only while a task waits for another
}

// newThreads returns nil if the worker must leave GOMAXPROCS as it is.
func newThreads() *threads {
	if os.Getenv(envOwnThreads) == "" {
		return nil
	}
	return &threads{current: 1}
}

// begin is called before a function or a constructor runs, and end afterwards.
func (t *threads) begin(m *mobulav1.Execute) {
	want := max(1, int((m.GetResources()["CPU"]+unitsPerCPU-1)/unitsPerCPU))
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.running++; want > t.current || want < t.current && t.running == 1 {
		t.current = want
		runtime.GOMAXPROCS(want)
		// It is for subprocesses, and cannot fail with this name and value.
		_ = os.Setenv("GOMAXPROCS", strconv.Itoa(want))
	}
}

func (t *threads) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.running--
}
