package worker

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/id"
)

// template is a template of the node, with the function that serves its calls.
type template struct {
	frame *mobulav1.Template
	f     *core.Func // nil when this program does not have it
	stale error      // why the callers' stubs do not fit the function; nil if they fit
	// moved has the same method of each class with the same name in another package, by that class. A caller of an
	// earlier release names the package from which an actor's class has moved.
	moved map[string]*template
}

func newTemplate(m *mobulav1.Template) *template {
	t := &template{frame: m, f: core.Lookup(m.GetName())}
	if t.f != nil {
		t.stale = t.f.CheckStubs(m)
	}
	if m.GetKind() != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return t
	}
	for _, f := range core.MovedMethods(m.GetName()) {
		if t.moved == nil {
			t.moved = make(map[string]*template)
		}
		t.moved[f.Class.Name] = &template{frame: m, f: f, stale: f.CheckStubs(m)}
	}
	return t
}

// servingTemplate returns the template of a call, with the method of the class that the call's actor has.
func (w *Worker) servingTemplate(c *call) *template {
	if len(c.tmpl.moved) == 0 {
		return c.tmpl
	}
	aid, _ := id.FromBytes[id.Actor](c.frame.GetActorId()) // No actor has a malformed id.
	if a := w.actorOf(aid); a != nil && c.tmpl.moved[a.class] != nil {
		return c.tmpl.moved[a.class]
	}
	return c.tmpl
}
