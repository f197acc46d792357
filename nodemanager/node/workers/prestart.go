package workers

import (
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// prestartMax limits how many workers are started before they are needed.
const prestartMax = 32

// PrestartFirst starts a job's first worker before it is needed, if the job can have one.
func (wt *Table) PrestartFirst(j *kernel.Job) {
	switch {
	case j.Language == mobulav1.Language_LANGUAGE_PYTHON:
		e := wt.envs.get(j, "")
		switch {
		case e == nil:
			wt.Sched.Prestart(j.Sched, scheduler.Isolated, "", 1, wt.Loop.Now())
		case e.runtime.Config.EagerInstall == nil || *e.runtime.Config.EagerInstall:
			e.prestart = true
			wt.envs.setUp(e)
		}
	case j.Language == mobulav1.Language_LANGUAGE_GO && len(j.Code.Functions) > 0 &&
		(j.Code.Executable != nil || j.Code.Path != ""):
		wt.Sched.Prestart(j.Sched, scheduler.Shared, "", 1, wt.Loop.Now())
	case j.Language == mobulav1.Language_LANGUAGE_TYPESCRIPT && len(j.Code.Functions) > 0 && len(j.Workers.Args) > 0:
		if e := wt.envs.get(j, ""); e != nil {
			e.prestart = true
			wt.envs.setUp(e)
			return
		}
		wt.Sched.Prestart(j.Sched, scheduler.Isolated, "", 1, wt.Loop.Now())
	}
}

// Prestart starts one worker per CPU for a Python or TypeScript job, when the job's first task runs. It waits for that
// task because each worker is a process, and a driver that only queries the cluster or calls other languages needs
// none. Busy workers do not count, so a job on a node with one CPU then has two workers.
func (wt *Table) Prestart(j *kernel.Job, called mobulav1.Language) {
	pool := poolOfJob(j)
	if pool.prestarted || j.Ended() {
		return
	}
	switch j.Language {
	case mobulav1.Language_LANGUAGE_PYTHON:
	case mobulav1.Language_LANGUAGE_TYPESCRIPT:
		if e := pool.environments[""]; called != j.Language || len(j.Code.Shipped.Directories) > 0 ||
			(e == nil || e.state != environmentReady) && j.RuntimeOf("").NPM {
			return
		}
	default: // Go workers are shared.
		return
	}
	pool.prestarted = true
	// The user or a container may have limited the node's CPUs.
	given := int(wt.Sched.Ledger().Total(resource.CPU) / kernel.Unit)
	wt.Sched.Prestart(j.Sched, scheduler.Isolated, "", min(wt.CPUs, max(1, given), prestartMax), wt.Loop.Now())
}

// Preload imports the large packages of a Python driver into a zygote for later workers. It waits until a task has
// succeeded, so that the imports do not delay the first result.
func (wt *Table) Preload(j *kernel.Job) {
	pool := poolOfJob(j)
	if pool.preloaded {
		return
	}
	pool.preloaded = true
	if j.Workers.Env[envPreload] != "" && !j.Ended() {
		spec := wt.workerSpec(j, "", true)
		_, _ = restrictDevices(spec.Env, wt.Config.GPUVariable, nil) // It cannot fail without devices.
		wt.pool.Preload(spec)
	}
}

// defersPreload reports whether it is too early to import a list of packages in the background. Code that is known to
// need torch has its own zygote. For other code, a second import of torch is worthwhile only when the job has started
// many more workers than the node has CPUs.
func (wt *Table) defersPreload(j *kernel.Job, packages string) bool {
	return strings.Contains(","+packages+",", ",torch,") && j.Workers.Env[envChurn] == "" &&
		poolOfJob(j).plainStarts < 2*wt.CPUs+2
}
