package service

import (
	"errors"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// templateTable registers the templates of a job. It validates their options, and turns the options into a class of the
// scheduler.
//
// Invariants:
//   - A job has one template for each distinct content, which its sessions share.
//   - A template and its code live as long as they are used: by a session that has registered the template, by an
//     unfinished task, by a living actor or by retained lineage. So a program may define new functions and classes
//     without end.
//   - An option that cannot be honoured never closes the session. It sets template.refused, and every call fails with
//     that error.
type templateTable struct {
	*shared
	loop      *eventLoop
	overflow  *overflowStore
	artifacts *artifact.Cache
	objects   *objectTable
	workers   *workerTable
	envs      *envBuilder

	spillback templateForwarder
	groups    groupLocator

	lastNumber uint32
}

// templateForwarder prepares spillback for the tasks of a template.
type templateForwarder interface {
	connectForSpread(j *job)
	onRemoteTemplate(s *session, t *template, number uint32)
}

// groupLocator decides where the tasks of a template run within their placement group.
type groupLocator interface {
	locate(t *template, spec *scheduler.Spec, g *mobulav1.SchedulingStrategy_PlacementGroup) *mobulav1.ErrorValue
}

// onTemplate registers a template under a free number. A frame that has only a number unregisters that number.
func (tp *templateTable) onTemplate(s *session, m *mobulav1.Template) error {
	at := int(m.GetId()) - 1
	if m.GetName() == "" && m.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_UNSPECIFIED {
		if at < 0 || at >= len(s.templates) || s.templates[at] == nil {
			return &wire.ProtocolError{
				Reason: fmt.Sprintf("template %d is unregistered, but was not registered", m.GetId()),
			}
		}
		if s.link != nil {
			s.link.endOffer(s.templates[at])
		}
		tp.release(s.templates[at])
		s.templates[at] = nil
		return nil
	}
	switch {
	case at < 0 || at > len(s.templates) || at < len(s.templates) && s.templates[at] != nil:
		return &wire.ProtocolError{Reason: fmt.Sprintf("template %d after %d", m.GetId(), len(s.templates))}
	case at >= tp.limits.templates && s.link == nil:
		// A peer registers the templates of all of its sessions and unfinished tasks.
		return &wire.ProtocolError{Reason: fmt.Sprintf("more than %d templates", tp.limits.templates)}
	case max(m.GetNumReturns(), uint32(max(0, m.GetOptions().GetNumReturns()))) > returnsMax:
		return &wire.ProtocolError{Reason: fmt.Sprintf("%d results", m.GetNumReturns())}
	case len(m.GetDescription()) > descriptionMax:
		return &wire.ProtocolError{Reason: fmt.Sprintf("description of %d bytes", len(m.GetDescription()))}
	}
	sweepResources(tp.shared)
	t := tp.intern(s, m)
	tp.retain(t)
	if s.link != nil && t.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		tp.spillback.onRemoteTemplate(s, t, uint32(at+1))
	}
	if at == len(s.templates) {
		s.templates = append(s.templates, t)
	} else {
		s.templates[at] = t
	}
	return needDigest(s, t)
}

// template returns the template that a session has registered under a number, or nil.
func (s *session) template(number uint32) *template {
	if number == 0 || int(number) > len(s.templates) {
		return nil
	}
	return s.templates[number-1]
}

// sessionGone unregisters all templates of a closed session.
func (tp *templateTable) sessionGone(s *session) {
	for _, t := range s.templates {
		if t != nil {
			tp.release(t)
		}
	}
	s.templates = nil
}

// retain adds one use of a template. The caller must release it.
func (*templateTable) retain(t *template) { t.uses++ }

// release drops one use of a template. After the last use, the template and its code are freed on this node, in its
// workers and on its peers.
func (tp *templateTable) release(t *template) {
	if t.uses--; t.uses > 0 {
		return
	}
	if t.job.templates.byKey[t.key] == t {
		delete(t.job.templates.byKey, t.key)
	}
	delete(t.job.templates.byNumber, t.number)
	t.routing.refusals.stop()
	for _, c := range t.routing.classes {
		tp.sched.Forget(c)
		t.job.spillback.selection.forgetUnplaceable(c)
	}
	tp.dropCode(t)
	for _, w := range tp.workers.all() {
		// A worker that may still run an abandoned task keeps the template. That worker exits soon.
		if s := w.session; s != nil && s.sent[t.number] && len(w.abandoned) == 0 {
			s.forgetTemplate(t)
			tp.loop.send(s, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, &mobulav1.Template{Id: t.number})
		}
	}
	for _, l := range t.job.links {
		tp.releaseNumber(l, t)
	}
	t.shrink()
}

// releaseNumber unregisters a freed template at a peer.
func (tp *templateTable) releaseNumber(l *link, t *template) {
	if number := l.forgetTemplate(t); number != 0 {
		tp.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, &mobulav1.Template{Id: number})
	}
}

// intern returns the job's template with that content, and creates it if there is none.
func (tp *templateTable) intern(s *session, m *mobulav1.Template) *template {
	j := s.job
	m.Id = 0
	ownProgram(s, m)
	if s.link != nil && m.GetOptions().GetRuntimeEnv() != "" {
		m.Options.RuntimeEnv = tp.artifacts.Localize(m.GetOptions().GetRuntimeEnv())
	}
	key, err := m.MarshalVT()
	if err != nil {
		panic("invariant: encode a template: " + err.Error())
	}
	if s.link != nil {
		// A peer's template is a separate one, because its tasks are not forwarded again.
		key = append(key, "\x00away"...)
		// A peer may have two equal templates, one of which it relays. Each needs its own capacity reports.
		for s.link.offered[j.templates.byKey[string(key)]] != nil {
			key = append(key, 0)
		}
	}
	if t := j.templates.byKey[string(key)]; t != nil {
		return t
	}
	tp.lastNumber++
	m.Id = tp.lastNumber
	o := m.GetOptions()
	if o == nil {
		o = new(mobulav1.Options)
	}
	t := &template{
		job:      j,
		key:      string(key),
		number:   m.Id,
		frame:    m,
		kind:     m.GetKind(),
		name:     m.GetName(),
		returns:  max(m.GetNumReturns(), 1),
		options:  o,
		language: m.GetLanguage(),
	}
	t.routing.localOnly, t.routing.fromPeer = s.link != nil, s.link != nil
	switch {
	case o.GetStreaming():
		t.returns = 1
	case o.NumReturns != nil && o.GetNumReturns() >= 0:
		t.returns = max(1, uint32(o.GetNumReturns()))
	}
	t.retries = defaultRetries
	if o.MaxRetries != nil {
		t.retries = o.GetMaxRetries()
	}
	switch t.kind { //nolint:exhaustive // of a function it is max_retries, and what is not known is refused below
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		t.retries = o.GetMaxTaskRetries()
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		t.retries = 0
	}
	if reason := tp.validate(t, j); reason != "" {
		t.refuse(&mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: reason, Function: t.name,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		})
	} else if r, err := parseRuntimeEnv(o.GetRuntimeEnv()); err != nil {
		t.refuse(refusedRuntimeEnv(t, err))
	} else if reason := r.notForNode(); reason != "" && t.language == mobulav1.Language_LANGUAGE_TYPESCRIPT {
		t.refuse(refusedRuntimeEnv(t, errors.New(reason)))
	} else if e := tp.classify(t, j); e != nil {
		t.refuse(e)
	} else if e := tp.holdCode(s, t); e != nil {
		t.refuse(e)
	}
	t.lifecycle = lifecycleSpec(t, &tp.limits)
	j.templates.byKey[t.key], j.templates.byNumber[t.number] = t, t
	return t
}

// holdCode holds the object with a template's definition, because workers may need it.
func (tp *templateTable) holdCode(s *session, t *template) *mobulav1.ErrorValue {
	definition := t.frame.GetDefinition()
	if len(definition) == 0 {
		return nil
	}
	oid, err := id.ObjectFromBytes(definition)
	if err != nil {
		return &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message:   "the definition of " + t.name + ": " + err.Error(),
			Function:  t.name,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
	}
	o := tp.objects.find(s, oid, false)
	if o == nil {
		e := unknownObject(oid)
		e.Message, e.Function = "the code of "+t.name+" is lost: "+e.GetMessage(), t.name
		return e
	}
	tp.dir.Retain(o)
	tp.overflow.keep(jobOf(o), o.Value())
	t.code = o
	return nil
}

// dropCode reverses holdCode. It does nothing if the template holds no code.
func (tp *templateTable) dropCode(t *template) {
	if t.code != nil {
		tp.dir.Drop(t.code)
		t.code = nil
	}
}
