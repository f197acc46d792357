package simulator

import (
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// namespace is that of all jobs.
const namespace = "shared"

// startDriver starts a job with some variables. If the job's node takes no jobs, it uses the first node that does, or
// waits for one.
func (w *world) startDriver(j *job, vars variables) {
	candidates := slices.Concat(w.machines[j.Node-1:], w.machines)
	i := slices.IndexFunc(candidates, func(m *machine) bool {
		return m.node.heard && !m.node.isDown() && !m.node.draining
	})
	if i < 0 {
		w.faults.after(time.Second, func() { w.startDriver(j, vars) })
		return
	}
	n := candidates[i].node
	p := w.newProcess(n, j.name)
	p.job, j.driver = j, p
	p.hello(&mobulav1.Hello{Role: mobulav1.Role_ROLE_DRIVER, Program: j.name, Namespace: namespace})
	go func() { _ = n.manager.ServeOwner(p.nodeEnd) }() // The driver notices a refusal.
	go func() {
		p.await(func() bool { return p.welcome != nil })
		j.id = p.welcome.GetJobId()
		s := newScript(p, &run{job: j})
		maps.Copy(s.vars, vars)
		s.execute(j.Script)
		p.send(mobulav1.FrameKind_FRAME_KIND_GOODBYE, new(mobulav1.Goodbye))
		p.exit(returned)
	}()
}

func (w *world) driverExited(j *job) {
	j.exited = w.clock.Now()
	if next := j.next; next != nil && !w.history.closed {
		w.faults.after(time.Duration(j.driver.rand.Int64N(int64(time.Second))), func() { w.startDriver(next, nil) })
	}
}
