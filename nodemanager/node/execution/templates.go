package execution

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// TemplateTable registers the templates of a job. It validates their options, and turns the options into a class of the
// scheduler.
//
// Invariants:
//   - A job has one template for each distinct content, which its sessions share.
//   - A template and its code live as long as they are used: by a session that has registered the template, by an
//     unfinished task, by a living actor or by retained lineage. So a program may define new functions and classes
//     without end.
//   - An option that cannot be honoured never closes the session. It sets kernel.Template.Refused, and every call fails
//     with that error. If the cause can pass, the refusal names the event that ends it.
type TemplateTable struct {
	*kernel.Shared
	overflow  *objects.Overflow
	artifacts *artifact.Cache
	objects   *objects.Table
	workers   *workers.Table
	envs      *workers.EnvBuilder

	groups *GroupTable
	jobs   *kernel.JobTable

	lastNumber uint32
}

// OnTemplate handles a client's Template frame.
func (tp *TemplateTable) OnTemplate(s *kernel.Session, m *mobulav1.Template) error {
	return tp.Register(s, m, nil)
}

// Register registers a template under a free number. A frame that has only a number unregisters that number. For the
// session of a peer, taken reports whether an existing template with the same content must not be shared.
func (tp *TemplateTable) Register(s *kernel.Session, m *mobulav1.Template, taken func(*kernel.Template) bool) error {
	at := int(m.GetId()) - 1
	if m.GetName() == "" && m.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_UNSPECIFIED {
		if at < 0 || at >= len(s.Templates) || s.Templates[at] == nil {
			return &wire.ProtocolError{
				Reason: fmt.Sprintf("template %d is unregistered, but was not registered", m.GetId()),
			}
		}
		tp.Release(s.Templates[at])
		s.Templates[at] = nil
		return nil
	}
	switch {
	case at < 0 || at > len(s.Templates) || at < len(s.Templates) && s.Templates[at] != nil:
		return &wire.ProtocolError{Reason: fmt.Sprintf("template %d after %d", m.GetId(), len(s.Templates))}
	case at >= tp.Limits.Templates && hasTemplateLimit(s):
		return &wire.ProtocolError{Reason: fmt.Sprintf("more than %d templates", tp.Limits.Templates)}
	case max(m.GetNumReturns(), uint32(max(0, m.GetOptions().GetNumReturns()))) > kernel.ReturnsMax:
		return &wire.ProtocolError{Reason: fmt.Sprintf("%d results", m.GetNumReturns())}
	case len(m.GetDescription()) > kernel.DescriptionMax:
		return &wire.ProtocolError{Reason: fmt.Sprintf("description of %d bytes", len(m.GetDescription()))}
	}
	kernel.SweepResources(tp.Shared)
	t := tp.Intern(s, m, taken)
	tp.Retain(t)
	if at == len(s.Templates) {
		s.Templates = append(s.Templates, t)
	} else {
		s.Templates[at] = t
	}
	if needed := needDigest(s, t); needed != nil {
		return UnlockedStep(func() error { return needed.fill(tp.jobs) })
	}
	return nil
}

// SessionGone unregisters all templates of a closed session.
func (tp *TemplateTable) SessionGone(s *kernel.Session) {
	for _, t := range s.Templates {
		if t != nil {
			tp.Release(t)
		}
	}
	s.Templates = nil
}

// Retain adds one use of a template. The caller must release it.
func (*TemplateTable) Retain(t *kernel.Template) { t.Uses++ }

// Release drops one use of a template. After the last use, the template and its code are freed on this node, in its
// workers and on its peers.
func (tp *TemplateTable) Release(t *kernel.Template) {
	if t.Uses--; t.Uses > 0 {
		return
	}
	t.Job.Templates.Remove(t)
	for _, c := range t.Routing.Classes {
		tp.Sched.Forget(c)
	}
	tp.DropCode(t)
	for _, w := range tp.workers.All() {
		// A worker that may still run an abandoned task keeps the template. That worker exits soon.
		if s := w.Session; s != nil && s.Sent[t.Number] && len(w.Abandoned) == 0 {
			s.ForgetTemplate(t)
			tp.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, &mobulav1.Template{Id: t.Number})
		}
	}
	tp.Cluster.Placement.TemplateFreed(t)
	t.Shrink()
}

// Intern returns the job's template with that content, and creates it if there is none.
func (tp *TemplateTable) Intern(
	s *kernel.Session, m *mobulav1.Template, taken func(*kernel.Template) bool,
) *kernel.Template {
	j := s.Job
	m.Id = 0
	workers.OwnProgram(s, m)
	if s.Link != nil && m.GetOptions().GetRuntimeEnv() != "" {
		m.Options.RuntimeEnv = tp.artifacts.Localize(m.GetOptions().GetRuntimeEnv())
	}
	key, err := m.MarshalVT()
	if err != nil {
		panic("invariant: encode a template: " + err.Error())
	}
	if hasSeparateTemplates(s) {
		key = append(key, "\x00away"...)
		// A peer may have two equal templates, one of which it relays. Each needs its own capacity reports.
		for taken(j.Templates.ByKey[string(key)]) {
			key = append(key, 0)
		}
	}
	if t := j.Templates.ByKey[string(key)]; t != nil {
		return t
	}
	tp.lastNumber++
	m.Id = tp.lastNumber
	o := m.GetOptions()
	if o == nil {
		o = new(mobulav1.Options)
	}
	t := &kernel.Template{
		Job:      j,
		Key:      string(key),
		Number:   m.Id,
		Frame:    m,
		Kind:     m.GetKind(),
		Name:     m.GetName(),
		Returns:  max(m.GetNumReturns(), 1),
		Options:  o,
		Language: m.GetLanguage(),
	}
	t.Routing.FromPeer = s.Link != nil
	t.Routing.LocalOnly = t.Routing.FromPeer
	switch {
	case o.GetStreaming():
		t.Returns = 1
	case o.NumReturns != nil && o.GetNumReturns() >= 0:
		t.Returns = max(1, uint32(o.GetNumReturns()))
	}
	t.Retries = kernel.DefaultRetries
	if o.MaxRetries != nil {
		t.Retries = o.GetMaxRetries()
	}
	switch t.Kind { //nolint:exhaustive // of a function it is max_retries, and what is not known is refused below
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		t.Retries = o.GetMaxTaskRetries()
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		t.Retries = 0
	}
	if reason := tp.validate(t, j); reason != "" {
		t.Refuse(&mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: reason, Function: t.Name,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		})
	} else if r, err := runtimeenv.Parse(o.GetRuntimeEnv()); err != nil {
		t.Refuse(refusedRuntimeEnv(t, err))
	} else if reason := r.NotForNode(); reason != "" && t.Language == mobulav1.Language_LANGUAGE_TYPESCRIPT {
		t.Refuse(refusedRuntimeEnv(t, errors.New(reason)))
	} else if e := tp.holdCode(s, t); e != nil {
		t.Refuse(e)
	} else if e := tp.classify(t, j); e != nil {
		refuseClass(t, e)
	}
	t.Lifecycle, t.SpeculativeAttempts = lifecycleSpec(t, &tp.Limits), speculativeAttempts(t)
	j.Templates.Add(t)
	return t
}

// holdCode holds the object with a template's definition, because workers may need it.
func (tp *TemplateTable) holdCode(s *kernel.Session, t *kernel.Template) *mobulav1.ErrorValue {
	definition := t.Frame.GetDefinition()
	if len(definition) == 0 {
		return nil
	}
	oid, err := id.ObjectFromBytes(definition)
	if err != nil {
		return &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   "the definition of " + t.Name + ": " + err.Error(),
			Function:  t.Name,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
	}
	o := tp.objects.Find(s, oid, false)
	if o == nil {
		e := kernel.UnknownObject(oid)
		e.Message, e.Function = "the code of "+t.Name+" is lost: "+e.GetMessage(), t.Name
		return e
	}
	tp.Dir.Retain(o)
	tp.overflow.Keep(kernel.JobOf(o), o.Value())
	t.Code = o
	return nil
}

// DropCode reverses holdCode. It does nothing if the template holds no code.
func (tp *TemplateTable) DropCode(t *kernel.Template) {
	if t.Code != nil {
		tp.Dir.Drop(t.Code)
		t.Code = nil
	}
}
