package service

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/internal/workdir"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// jobTable holds the jobs that have a driver or work on this node. It creates jobs, records them in the control plane,
// enforces their budgets through the credit of their sessions, and sends warnings to their drivers.
//
// Invariants:
//   - A job is in the table from add until Node.endJob. Only the driver's node records the job's end.
//   - A session gets no new credit while its job's budget is used up, or for a worker, the reserve.
//   - Every refund is followed by resumeCredit.
type jobTable struct {
	*shared
	loop      *eventLoop
	recorder  *recorder.Recorder
	artifacts *artifact.Cache
	events    *eventLog

	drainer drainStatus

	byID map[id.Job]*job
	// The status, cause and end of the job that owns the node; nil until its driver has exited.
	ownerEnd *mobulav1.JobRecord
	// The number of the last command that records the end of a job, before the node began to close.
	lastEnd uint64
}

// drainStatus says whether the node is draining. A draining node accepts no new jobs.
type drainStatus interface {
	currentReason() string
}

// all yields the jobs in no particular order.
func (jt *jobTable) all() iter.Seq2[id.Job, *job] { return maps.All(jt.byID) }

// acceptsJobs reports whether the node takes new work.
func (jt *jobTable) acceptsJobs() bool { return jt.drainer.currentReason() == "" }

// count returns the number of jobs.
func (jt *jobTable) count() int { return len(jt.byID) }

// get returns the job with that id, or nil.
func (jt *jobTable) get(key id.Job) *job { return jt.byID[key] }

// values yields the jobs in no particular order.
func (jt *jobTable) values() iter.Seq[*job] { return maps.Values(jt.byID) }

// unfinished returns the unfinished tasks of a job whose class satisfies of. It must look in every place that keeps a
// job's tasks: the scheduler, the list of paused tasks, and the links to peers. It leaves out the calls of actors and
// the constructors that restart actors, because those stop with their actors.
func (j *job) unfinished(of func(*scheduler.Class) bool) []*task {
	var tasks []*task
	add := func(t *task) {
		if !t.Done() && (t.object().Live() || t.original() != t) {
			tasks = append(tasks, t)
		}
	}
	for _, s := range j.sched.Tasks(of) {
		if t, ok := s.Record.(*task); ok { // Otherwise it is a placement group.
			add(t)
		}
	}
	for _, t := range j.PausedTasks() {
		if of(t.Sched.Class) {
			add(taskBehind(t))
		}
	}
	for _, l := range j.links {
		for _, t := range l.tasks() {
			if t.Spec.Kind == lifecycle.Function && of(t.Sched.Class) {
				add(taskBehind(t))
			}
		}
	}
	return tasks
}

// byID orders tasks by their ids.
func byID(a, b *task) int { return bytes.Compare(a.idBytes(), b.idBytes()) }

// remove takes a job that has ended out of the table.
func (jt *jobTable) remove(j *job) {
	delete(jt.byID, j.id)
	if j.code.executable != nil {
		_ = j.code.executable.Close() // The file was only read.
	}
	for _, f := range j.code.shipped.programs {
		_ = f.Close() // The file was only read.
	}
	j.shrink()
	if jt.artifacts.Release(j.id) {
		jt.loop.goBackground(jt.artifacts.Sweep)
	}
}

// create returns a job as a Hello describes it, or an error that refuses the session.
func (jt *jobTable) create(h *mobulav1.Hello) (*job, error) {
	if reason := invalidEnv(h.GetWorkerEnv()); reason != "" {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"the environment of the job's workers: %s", reason)
	}
	if !jt.acceptsJobs() && (h.GetRole() != mobulav1.Role_ROLE_NODE || !h.GetReconnects() && !h.GetForCalls()) {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "use another node",
			"the node takes no new work: %s", jt.drainer.currentReason())
	}
	if reason := invalidPriority(h.GetPriority()); reason != "" {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "", "the job's %s", reason)
	}
	if size := len(h.GetPrevious()); size != 0 && size != previousBytes {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"the previous session is named by %d bytes, not %d", size, previousBytes)
	}
	if len(h.GetNamespace()) > jt.limits.name {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"namespace is longer than %d bytes", jt.limits.name)
	}
	if _, err := parseRuntimeEnv(h.GetWorkerEnv()[envRuntime]); err != nil {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV, "", "%v", err)
	}
	if h.GetLanguage() == mobulav1.Language_LANGUAGE_PYTHON && len(h.GetWorkerArgs()) == 0 {
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"a Python driver must name the interpreter of its workers in worker_args")
	}
	j := &job{
		namespace: h.GetNamespace(), program: h.GetProgram(), language: h.GetLanguage(), started: time.Now().UnixNano(),
		spillback: jobSpillback{reconnects: h.GetReconnects()},
		code:      jobCode{functions: make(map[string]uint64, len(h.GetFunctions())), shipped: newShippedCode()},
		budget:    jobBudget{maxTasks: jt.cfg.JobTasks, priority: h.GetPriority()},
		workers: jobWorkers{
			args:      h.GetWorkerArgs(),
			dir:       h.GetWorkingDir(),
			driverDir: h.GetWorkingDir(),
			env:       h.GetWorkerEnv(),
			envs:      make(map[string]map[string]string),
		},
		templates: jobTemplates{byKey: make(map[string]*template), byNumber: make(map[uint32]*template)},
	}
	j.workers.host.version = h.GetLanguageVersion()
	j.registerFunctions(h)
	return j, nil
}

// add enters a new job into the table, the scheduler and the lifecycle machine.
func (jt *jobTable) add(j *job) {
	j.sched = jt.sched.NewJob(j)
	j.sched.SetPriority(j.budget.priority)
	j.Init(j.sched, j)
	j.code.digest = sync.OnceValue(func() []byte { return jt.hashProgram(j.id) })
	if p := j.code.absent; p != nil && p.hash != nil {
		j.code.digest = func() []byte { return p.hash }
	}
	j.MaxBytes = jt.cfg.JobBytes
	jt.byID[j.id] = j
	jt.artifacts.Pin(j.id, j.workers.env[envRuntime])
}

// createRemote is create for a job whose driver is on another node.
func (jt *jobTable) createRemote(h *mobulav1.Hello, executable *os.File) (*job, error) {
	if env := h.GetWorkerEnv(); env[envRuntime] != "" {
		env[envRuntime] = jt.artifacts.Localize(env[envRuntime])
	}
	j, err := jt.create(h)
	if err != nil {
		return nil, err
	}
	j.useRemoteProgram(executable)
	if !workdir.Usable(j.workers.dir) {
		j.workers.dir = ""
	}
	return j, nil
}

// hashProgram returns the hash by which peers look for a job's program in their caches. If it returns nil, they fetch
// the program. The caller must not hold the lock.
func (jt *jobTable) hashProgram(jid id.Job) []byte {
	src, err := jt.executableSource(jid, artifact.ProgramKey{})
	if err != nil {
		return nil // The job has ended, or the peer gets the error when it fetches the program.
	}
	defer src.Close()
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(src.File, src.Offset, src.Size)); err != nil {
		return nil
	}
	return h.Sum(nil)
}

// executableSource opens a program of a job for a transfer. The zero key stands for the driver's program. The caller
// must not hold the lock.
func (jt *jobTable) executableSource(jid id.Job, key artifact.ProgramKey) (transfer.Source, error) {
	jt.loop.lock()
	j := jt.byID[jid]
	var f *os.File
	var err error
	switch {
	case j == nil:
		err = transfer.ErrGone
	case j.code.shipped.offered[key] != "":
		f, err = os.Open(j.code.shipped.offered[key])
	case key != artifact.ProgramKey{}:
		err = transfer.ErrGone
	case j.code.executable != nil:
		f, err = wire.Dup(j.code.executable)
	case j.code.path != "":
		f, err = os.Open(j.code.path)
	default:
		err = transfer.ErrGone
	}
	jt.loop.unlock()
	if err != nil {
		return transfer.Source{}, err
	}
	info, err := f.Stat()
	if err != nil {
		return transfer.Source{}, errors.Join(err, f.Close())
	}
	return transfer.Source{File: f, Size: info.Size(), Close: func() { _ = f.Close() }}, nil // The file was only read.
}

// signatureMax is the longest function signature that the control plane accepts. A longer one is recorded without its
// last lines.
const signatureMax = 4 << 10

// recordStart records a new job, and the functions that its stubs call.
func (jt *jobTable) recordStart(j *job, h *mobulav1.Hello) {
	jt.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_StartJob{StartJob: &mobulav1.StartJob{
		JobId:     j.id[:],
		Namespace: j.namespace,
		Program:   j.program,
		Language:  j.language,
		Pid:       h.GetPid(),
		Node:      jt.nodeRef(),
	}}}, nil)
	if len(j.code.functions) == 0 || j.transient() {
		return
	}
	functions := &mobulav1.PutFunctions{}
	for _, f := range h.GetFunctions() {
		signature := f.GetSignature()
		if len(signature) > signatureMax {
			signature = signature[:max(0, strings.LastIndexByte(signature[:signatureMax], '\n'))]
		}
		functions.Functions = append(functions.Functions, &mobulav1.FunctionRecord{
			JobId:       j.id[:],
			Name:        f.GetName(),
			Fingerprint: f.GetFingerprint(),
			Language:    j.language,
			Signature:   signature,
		})
	}
	slices.SortFunc(functions.Functions, func(a, b *mobulav1.FunctionRecord) int {
		return strings.Compare(a.GetName(), b.GetName())
	})
	jt.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_PutFunctions{PutFunctions: functions}}, nil)
}

// recordRemoteStart records the start of a job whose driver is on another node, once. That node records the start too,
// but in the background. So what this node records for the job could arrive first, and would be refused.
func (jt *jobTable) recordRemoteStart(j *job) {
	at := j.driverNode
	if !at.known() || at.recorded || j.Driverless() {
		return
	}
	j.noteStartRecorded()
	jt.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_StartJob{StartJob: &mobulav1.StartJob{
		JobId:     j.id[:],
		Namespace: j.namespace,
		Program:   j.program,
		Language:  j.language,
		Pid:       at.pid,
		Node:      &mobulav1.NodeRef{NodeId: at.node[:], Epoch: at.epoch},
	}}}, nil)
}
