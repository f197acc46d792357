package service

import (
	"context"
	"fmt"
	"os"
	"os/exec"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/interpreter"
	"github.com/mobula-dev/mobula/internal/workdir"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

const (
	// envAway tells mobula._runtime_env that the job comes from another node, so the driver's paths may mean other
	// files here.
	envAway = "MOBULA_RUNTIME_AWAY"
	// envVersion tells it the minor version of a Python driver.
	envVersion = "MOBULA_RUNTIME_PYTHON"
)

// jobHost has what a job's workers use on this node if it lacks the driver's interpreter or directory. The pool decides
// that when it starts a process, because the decision needs the disk.
type jobHost struct {
	version           string // of the driver's language; empty in the stored spec of an earlier version
	away              bool   // the job comes from another node, or from the spec of a durable actor
	python, anyPython *interpreter.Choice
	scratch           *workdir.Scratch
}

// choosePython lets the pool choose the interpreter for a worker of a Python driver.
func (h *jobHost) choosePython(spec *workerpool.Spec, r *runtimeEnv) {
	choice := &h.python
	if r.hasInterpreter() {
		choice = &h.anyPython
	}
	if *choice == nil {
		*choice = &interpreter.Choice{
			Driver: spec.Path, Version: h.version, Local: !h.away, AnyVersion: r.hasInterpreter(),
		}
	}
	spec.Python = *choice
	if r.changes() {
		spec.Env[envVersion] = interpreter.Minor(h.version)
		if h.away {
			spec.Env[envAway] = "1"
		}
	}
}

// scratchOf returns the scratch directory of a job. Its name is unique, because a job can leave a node and return.
func scratchOf(j *job, nodeDir string) *workdir.Scratch {
	h := &j.workers.host
	if h.scratch == nil {
		h.scratch = &workdir.Scratch{Path: workdir.ScratchPath(nodeDir, fmt.Sprintf("%v-%x", j.id, j.started))}
	}
	return h.scratch
}

// otherNodeJS returns a remark for the error of a worker that could not start, if this node lacks the Node.js of the
// job's driver.
func otherNodeJS(j *job) string {
	if j.language != mobulav1.Language_LANGUAGE_TYPESCRIPT || len(j.workers.args) == 0 {
		return ""
	}
	if _, err := os.Stat(j.workers.args[0]); err == nil {
		return ""
	}
	return fmt.Sprintf(" (the driver runs Node.js %s at %s, and this node uses %s)",
		j.workers.host.version, j.workers.args[0], findProgram(j.workers.env, true, envNode, "node"))
}

// checkInterpreter returns an error if this node has no interpreter for a durable actor. The caller must not hold the
// lock.
func (o *ownerlessActor) checkInterpreter(ctx context.Context, start interpreter.Starter) error {
	args, vars := o.hello.GetWorkerArgs(), o.hello.GetWorkerEnv()
	if len(args) == 0 {
		return nil
	}
	_, err := os.Stat(args[0])
	switch language := o.hello.GetLanguage(); {
	case err == nil:
	case language == mobulav1.Language_LANGUAGE_TYPESCRIPT:
		_, err = exec.LookPath(findProgram(vars, true, envNode, "node"))
	case language == mobulav1.Language_LANGUAGE_PYTHON:
		ofJob, _ := parseRuntimeEnv(vars[envRuntime]) // The restart reports a malformed environment.
		own, _ := parseRuntimeEnv(o.template.GetOptions().GetRuntimeEnv())
		choice := interpreter.Choice{
			Driver:     args[0],
			Version:    o.hello.GetLanguageVersion(),
			AnyVersion: ofJob.hasInterpreter() || own.hasInterpreter(),
		}
		_, err = choice.Choose(ctx, start, func() []string {
			return append(os.Environ(), "PYTHONPATH="+vars["PYTHONPATH"])
		})
	}
	return err
}
