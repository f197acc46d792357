// Package busypoll lets a goroutine poll briefly before it sleeps, because waking a thread on an idle core takes longer
// than a call.
//
// Polling helps only if the event comes soon and no other thread needs the core. The goroutine offers its core to other
// threads between two checks. So in both bad cases, a poll lasts for its whole limit or longer. Such polls use up a
// budget, and polling then pauses. ADR 24 has the reasons.
package busypoll

import (
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/platform"
)

// variable turns polling off if it is 0. If it is 1, it allows polling despite a CPU quota.
const variable = "MOBULA_BUSY_POLL"

// PassSetting gives the driver's setting to the workers of its job, unless an option does.
func PassSetting(workerEnv map[string]string) {
	if setting := os.Getenv(variable); setting != "" && workerEnv[variable] == "" {
		workerEnv[variable] = setting
	}
}

// permitted reports whether this process may poll. The rules depend on Linux's scheduler.
var permitted = sync.OnceValue(func() bool {
	return platform.Linux && permits(os.Getenv(variable), runtime.NumCPU(), machine.This().CPUs())
})

// permits refuses a quota below the cores, because polling on an idle core would use CPU time that tasks may need.
func permits(setting string, cores int, quota float64) bool {
	return setting == "1" || setting != "0" && cores > 1 && quota >= float64(cores)
}

var clockStart = time.Now()

// Poller polls for one kind of event. The zero Poller is ready, and any goroutine may use it.
type Poller struct {
	mu     sync.Mutex // held by the goroutine that polls
	budget budget
}

// Poll returns when ready reports true, or when it is better to sleep. Only one goroutine polls at a time, and the
// others return at once.
func (p *Poller) Poll(ready func() bool) {
	if !p.mu.TryLock() {
		return
	}
	defer p.mu.Unlock()
	now := time.Since(clockStart)
	// Another goroutine must run to cause the event.
	if !p.budget.begin(now) || !permitted() || runtime.GOMAXPROCS(0) == 1 || ready() {
		return
	}
	for end := now + pollLimit; now < end && !ready(); now = time.Since(clockStart) {
		yieldCore()
	}
	p.budget.end(now)
}
