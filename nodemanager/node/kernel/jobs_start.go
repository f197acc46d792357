package kernel

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/option"
	"github.com/mobula-dev/mobula/internal/workdir"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// previousBytes is the length of Hello.previous.
const previousBytes = len(id.Node{}) + len(id.Job{})

// InvalidPriority says what is wrong with the priority of a job or a task. It returns "" if the priority is valid.
func InvalidPriority(priority int32) string {
	if priority < scheduler.MinPriority || priority > scheduler.MaxPriority {
		return fmt.Sprintf("priority is %d; it can be %d to %d", priority, scheduler.MinPriority, scheduler.MaxPriority)
	}
	return ""
}

// Create returns a job as a Hello describes it, or an error that refuses the session.
func (jt *JobTable) Create(h *mobulav1.Hello) (*Job, error) {
	if reason := runtimeenv.InvalidVariables(h.GetWorkerEnv()); reason != "" {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"the environment of the job's workers: %s", reason)
	}
	if !jt.AcceptsJobs() && (h.GetRole() != mobulav1.Role_ROLE_NODE || !h.GetReconnects() && !h.GetForCalls()) {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "use another node",
			"the node takes no new work: %s", jt.draining)
	}
	if reason := InvalidPriority(h.GetPriority()); reason != "" {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "", "the job's %s", reason)
	}
	if reason := option.OutOfRange(
		&mobulav1.Options{SpeculativeAttempts: new(h.GetSpeculativeAttempts())},
	); reason != "" {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "", "the job's %s", reason)
	}
	if size := len(h.GetPrevious()); size != 0 && size != previousBytes {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"the previous session is named by %d bytes, not %d", size, previousBytes)
	}
	if len(h.GetNamespace()) > jt.Limits.Name {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"namespace is longer than %d bytes", jt.Limits.Name)
	}
	if _, err := runtimeenv.Parse(h.GetWorkerEnv()[runtimeenv.EnvVariable]); err != nil {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV, "", "%v", err)
	}
	if h.GetLanguage() == mobulav1.Language_LANGUAGE_PYTHON && len(h.GetWorkerArgs()) == 0 {
		return nil, Refuse(mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "",
			"a Python driver must name the interpreter of its workers in worker_args")
	}
	j := &Job{
		Namespace: h.GetNamespace(), Program: h.GetProgram(), Language: h.GetLanguage(), Started: time.Now().UnixNano(),
		Reconnects: h.GetReconnects(),
		Code:       JobCode{Functions: make(map[string]uint64, len(h.GetFunctions())), Shipped: newShippedCode()},
		Budget: JobBudget{
			MaxTasks: jt.Config.JobTasks, Priority: h.GetPriority(), SpeculativeAttempts: h.GetSpeculativeAttempts(),
		},
		Workers: JobWorkers{
			Args:      h.GetWorkerArgs(),
			Dir:       h.GetWorkingDir(),
			DriverDir: h.GetWorkingDir(),
			Env:       h.GetWorkerEnv(),
			Envs:      make(map[string]map[string]string),
		},
	}
	j.Workers.Version = h.GetLanguageVersion()
	j.registerFunctions(h)
	return j, nil
}

// CreateRemote is Create for a job whose driver is on another node.
func (jt *JobTable) CreateRemote(h *mobulav1.Hello, executable *os.File) (*Job, error) {
	if env := h.GetWorkerEnv(); env[runtimeenv.EnvVariable] != "" {
		env[runtimeenv.EnvVariable] = jt.artifacts.Localize(env[runtimeenv.EnvVariable])
	}
	j, err := jt.Create(h)
	if err != nil {
		return nil, err
	}
	j.useRemoteProgram(executable)
	if !workdir.Usable(j.Workers.Dir) {
		j.Workers.Dir = ""
	}
	return j, nil
}

// signatureMax is the longest function signature that the control plane accepts. A longer one is recorded without its
// last lines.
const signatureMax = 4 << 10

// RecordStart records a new job, and the functions that its stubs call.
func (jt *JobTable) RecordStart(j *Job, h *mobulav1.Hello) {
	jt.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_StartJob{StartJob: &mobulav1.StartJob{
		JobId:     j.ID[:],
		Namespace: j.Namespace,
		Program:   j.Program,
		Language:  j.Language,
		Pid:       h.GetPid(),
		Node:      jt.NodeRef(),
	}}}, nil)
	if len(j.Code.Functions) == 0 || j.Transient() {
		return
	}
	functions := &mobulav1.PutFunctions{}
	for _, f := range h.GetFunctions() {
		signature := f.GetSignature()
		if len(signature) > signatureMax {
			signature = signature[:max(0, strings.LastIndexByte(signature[:signatureMax], '\n'))]
		}
		functions.Functions = append(functions.Functions, &mobulav1.FunctionRecord{
			JobId:       j.ID[:],
			Name:        f.GetName(),
			Fingerprint: f.GetFingerprint(),
			Language:    j.Language,
			Signature:   signature,
		})
	}
	slices.SortFunc(functions.Functions, func(a, b *mobulav1.FunctionRecord) int {
		return strings.Compare(a.GetName(), b.GetName())
	})
	jt.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_PutFunctions{PutFunctions: functions}}, nil)
}

// RecordRemoteStart records the start of a job whose driver is on another node, once. That node records the start too,
// but in the background. So what this node records for the job could arrive first, and would be refused.
func (jt *JobTable) RecordRemoteStart(j *Job) {
	at := j.DriverNode
	if !at.Known() || at.recorded || j.Driverless() {
		return
	}
	j.noteStartRecorded()
	jt.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_StartJob{StartJob: &mobulav1.StartJob{
		JobId:     j.ID[:],
		Namespace: j.Namespace,
		Program:   j.Program,
		Language:  j.Language,
		Pid:       at.PID,
		Node:      &mobulav1.NodeRef{NodeId: at.Node[:], Epoch: at.Epoch},
	}}}, nil)
}
