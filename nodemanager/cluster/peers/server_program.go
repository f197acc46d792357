package peers

import (
	"errors"
	"os"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
)

// A job may come to a node only to call an actor there. The node then does not copy the job's program, and the job does
// not depend on any one link: it stays while some peer has a link for its calls. Both change when other work arrives.
// ADR 51 has the reasons.

// copiesProgramAtOnce reports whether a node copies the job's program before it answers a Hello.
func copiesProgramAtOnce(h *mobulav1.Hello) bool {
	return h.GetSendsExecutable() && !h.GetForCalls() && !h.GetLacksExecutable()
}

// useOtherCallLink replaces the closed driver link of a job that has only calls on this node. It reports whether any
// peer still has a link for calls. The links that this node has opened do not count, because two such nodes would keep
// the job for ever.
func useOtherCallLink(j *kernel.Job) bool {
	i := slices.IndexFunc(j.Links, func(l *kernel.Link) bool { return transportOf(l).bringsCalls && l.Session != nil })
	if i >= 0 {
		j.ReachDriverOver(j.Links[i], j.Links[i].Session)
	}
	return i >= 0
}

// OnTemplate is called when a peer has registered a template, or has unregistered it. t is then nil. If the template's
// work needs a program that this node lacks, the result is the execution.UnlockedStep that copies it.
func (sv *Server) OnTemplate(l *kernel.Link, t *kernel.Template) (err error) {
	j := l.Job
	if t != nil && t.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		if j.ExpectWorkOver(l); j.Code.Absent != nil {
			hash := j.Code.Absent.Hash
			err = execution.UnlockedStep(func() error { return sv.copyProgram(l, t, hash) })
		}
	}
	if j.Driverless() { // The job may have had only calls on this node.
		sv.follower.Follow(j)
	}
	return err
}

// copyProgram copies a program from the peer of a link. If this node cannot store the program, only the template's work
// fails, and the node tries again when the peer next asks for capacity. The caller must not hold the lock.
func (sv *Server) copyProgram(l *kernel.Link, t *kernel.Template, hash []byte) error {
	j := l.Job
	executable, err := sv.fetchProgram(l,
		&mobulav1.Hello{JobId: j.ID[:], Address: l.Address, Program: j.Program, ExecutableHash: hash})
	sv.Loop.Locked(func() {
		j.ReceiveProgram(executable)
		if r, ok := errors.AsType[*kernel.RefusalError](err); ok &&
			r.Value.GetKind() == mobulav1.ErrorKind_ERROR_KIND_WORKER_START {
			r.Value.Execution, err = mobulav1.Execution_EXECUTION_NOT_EXECUTED, nil
			if t.Refused == nil {
				t.RefuseUntil(kernel.PeerAsksAgain, r.Value)
			}
		}
	})
	return err
}

// fetchProgram returns the program that a Hello describes, or a refusal. It runs without the lock.
func (sv *Server) fetchProgram(l *kernel.Link, h *mobulav1.Hello) (*os.File, error) {
	client := sv.TransferClient(l.Node, h.GetAddress())
	defer client.Close() //nolint:errcheck // the download has already succeeded or failed
	executable, err := sv.artifacts.FetchProgram(sv.Ctx, sv.files.From(l.Node, h.GetAddress(), client), h)
	switch {
	case errors.Is(err, artifact.ErrNotStored):
		return nil, kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_WORKER_START, "", "the program %s is missing: %v",
			h.GetProgram(), err)
	case err != nil:
		return nil, kernel.Refuse(mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, "",
			"the job's program could not be fetched: %v", err)
	}
	return executable, nil
}
