package service

import (
	"errors"
	"os"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
)

// A job may come to a node only to call an actor there. The node then does not copy the job's program, and the job does
// not depend on any one link: it stays while some peer has a link for its calls. Both change when other work arrives.
// ADR 51 has the reasons.

// absentProgram is the program of a job, before this node has copied it.
type absentProgram struct{ hash []byte }

// copiesProgramAtOnce reports whether a node copies the job's program before it answers a Hello.
func copiesProgramAtOnce(h *mobulav1.Hello) bool {
	return h.GetSendsExecutable() && !h.GetForCalls() && !h.GetLacksExecutable()
}

// joinForCalls notes what a job that a Hello has brought to this node still lacks.
func (j *job) joinForCalls(h *mobulav1.Hello) {
	j.spillback.onlyCalls = h.GetForCalls()
	if h.GetSendsExecutable() && j.code.executable == nil {
		j.code.absent = &absentProgram{hash: h.GetExecutableHash()}
	}
}

// receiveProgram takes over a copy of the job's program, which may be nil.
func (j *job) receiveProgram(executable *os.File) {
	if executable != nil && j.code.absent != nil && !j.Ended() {
		j.code.executable, j.code.absent = executable, nil
	} else {
		_ = executable.Close() // The file is read-only, and may be nil.
	}
}

// expectWorkOver makes an open link the driver link, if the job has had only calls on this node.
func (j *job) expectWorkOver(l *link) {
	if j.spillback.onlyCalls {
		j.spillback.onlyCalls = false
		j.reachDriverOver(l, l.session)
	}
}

// useOtherCallLink replaces the closed driver link of a job that has only calls on this node. It reports whether any
// peer still has a link for calls. The links that this node has opened do not count, because two such nodes would keep
// the job for ever.
func (j *job) useOtherCallLink() bool {
	i := slices.IndexFunc(j.links, func(l *link) bool { return l.bringsCalls && l.session != nil })
	if i >= 0 {
		j.reachDriverOver(j.links[i], j.links[i].session)
	}
	return i >= 0
}

// programNeededError interrupts the frames of a link after a template whose work needs the job's program. The link's
// reader copies the program without the lock, and then continues.
type programNeededError struct {
	tmpl    *template
	program *absentProgram
}

func (*programNeededError) Error() string { return "the template needs the job's program" }

// onPeerTemplate is called when a peer has registered a template, or has unregistered it. t is then nil.
func onPeerTemplate(l *link, t *template) error {
	if t == nil || t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return nil
	}
	l.job.expectWorkOver(l)
	if p := l.job.code.absent; p != nil {
		return &programNeededError{t, p}
	}
	return nil
}

// copyProgram copies a program from the peer of a link. If this node cannot store the program, only the template's work
// fails. The caller must not hold the lock.
func (ss *sessionServer) copyProgram(l *link, needed *programNeededError) error {
	j := l.job
	executable, err := ss.fetchProgram(l,
		&mobulav1.Hello{JobId: j.id[:], Address: l.address, Program: j.program, ExecutableHash: needed.program.hash})
	ss.loop.locked(func() {
		j.receiveProgram(executable)
		if r, ok := errors.AsType[*refusal](err); ok &&
			r.value.GetKind() == mobulav1.ErrorKind_ERROR_KIND_WORKER_START {
			r.value.Execution, err = mobulav1.Execution_EXECUTION_NOT_EXECUTED, nil
			needed.tmpl.refuse(r.value)
		}
	})
	return err
}

// fetchProgram returns the program that a Hello describes, or a refusal. It runs without the lock.
func (ss *sessionServer) fetchProgram(l *link, h *mobulav1.Hello) (*os.File, error) {
	executable, err := ss.artifacts.FetchProgram(ss.ctx, l.node, h)
	switch {
	case errors.Is(err, artifact.ErrNotStored):
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_WORKER_START, "", "the program %s is missing: %v",
			h.GetProgram(), err)
	case err != nil:
		return nil, refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "",
			"the job's program could not be fetched: %v", err)
	}
	return executable, nil
}
