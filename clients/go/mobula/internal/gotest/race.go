//go:build race

package gotest

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// envRaceLog has the path, without the process id, of the file to which a worker's race detector writes.
const envRaceLog = "MOBULA_RACE_LOG"

// WatchRaces changes the environment of a test's workers, so that their race detectors write to files. The driver calls
// report when its session has closed. If there are such files, report prints them and makes the test fail. Outside of a
// test, WatchRaces does nothing.
func WatchRaces(workerEnv map[string]string) (report func()) {
	options, given := workerEnv["GORACE"]
	if !given {
		options = os.Getenv("GORACE")
	}
	if !testing.Testing() || strings.Contains(options, "log_path") {
		return func() {}
	}
	dir, prefix := os.TempDir(), "mobula-race-"+rand.Text()
	path := filepath.Join(dir, prefix)
	workerEnv["GORACE"], workerEnv[envRaceLog] = options+` log_path="`+path+`"`, path
	return func() {
		entries, _ := os.ReadDir(dir) // Without the directory there are no reports.
		for _, e := range entries {
			if pid, ok := strings.CutPrefix(e.Name(), prefix+"."); ok {
				text, _ := os.ReadFile(path + "." + pid) // The test fails even without the text.
				_ = os.Remove(path + "." + pid)
				fmt.Fprintf(os.Stderr, "mobula: the worker with pid %s has a data race:\n"+
					"%smobula: a deliberate race in this process now makes the test fail.\n", pid, text)
				failBecauseOfARaceInAWorker()
			}
		}
	}
}

// failBecauseOfARaceInAWorker causes a data race. That is the only way to fail the running test without its *testing.T.
// The detector can miss simultaneous accesses, and reports each place only once, so the number of attempts is limited.
func failBecauseOfARaceInAWorker() {
	before := runtime.RaceErrors()
	for i := 0; i < 100 && runtime.RaceErrors() == before; i++ {
		shared, done := new(int), make(chan struct{})
		go func() {
			*shared++
			close(done)
		}()
		*shared++
		<-done
	}
}

// reported is how much of this process's races NewRace has returned.
var reported struct {
	mu           sync.Mutex // guards the fields below
	races, bytes int
}

// NewRace returns an error if the race detector of a test's worker has found a race since the last call. The worker
// fails a call with it, which also works if the worker is on another machine, or if the test never closes its session.
func NewRace() error {
	races := runtime.RaceErrors()
	if races == 0 || !testing.Testing() {
		return nil
	}
	reported.mu.Lock()
	defer reported.mu.Unlock()
	if races <= reported.races {
		return nil
	}
	// Without the file, the report is where GORACE says.
	text, _ := os.ReadFile(fmt.Sprintf("%s.%d", os.Getenv(envRaceLog), os.Getpid()))
	text = text[min(reported.bytes, len(text)):]
	reported.races, reported.bytes = races, reported.bytes+len(text)
	return fmt.Errorf("race detected in the worker while the call ran\n%s", text)
}
