package nodetest

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// These are the kinds of templates.
const (
	AFunction = mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION
	AnActor   = mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
	AMethod   = mobulav1.TemplateKind_TEMPLATE_KIND_METHOD
)

// Template registers a template of one of the Functions, and returns its number.
func (p *Peer) Template(kind mobulav1.TemplateKind, change ...func(*mobulav1.Template)) uint32 {
	p.T.Helper()
	f := Functions[kind-1]
	p.Last.Sites++
	m := &mobulav1.Template{
		Id:          uint32(p.Last.Sites),
		Kind:        kind,
		Name:        f.GetName(),
		Fingerprint: f.GetFingerprint(),
		Language:    mobulav1.Language_LANGUAGE_GO,
		NumReturns:  1,
		Options:     new(mobulav1.Options),
	}
	if kind != mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION {
		m.Class = "A"
	}
	for _, c := range change {
		c(m)
	}
	p.Send(m)
	return m.GetId()
}

// Options changes a template's options.
func Options(change func(*mobulav1.Options)) func(*mobulav1.Template) {
	return func(m *mobulav1.Template) { change(m.Options) }
}

// Returns sets the number of results.
func Returns(n uint32) func(*mobulav1.Template) {
	return func(m *mobulav1.Template) { m.NumReturns = n }
}

// InPython makes a template one of Python.
func InPython(m *mobulav1.Template) { m.Language, m.Fingerprint = mobulav1.Language_LANGUAGE_PYTHON, 0 }

// Streaming makes a template that of a generator in Python.
func Streaming(m *mobulav1.Template) {
	InPython(m)
	m.Options.Streaming = true
}

// InEnvironment gives a template a runtime environment that must be built.
var InEnvironment = Options(func(o *mobulav1.Options) { o.RuntimeEnv = `{"pip":{"packages":["x"]}}` })

// Retries sets max_retries.
func Retries(n int32) func(*mobulav1.Template) {
	return Options(func(o *mobulav1.Options) { o.MaxRetries = &n })
}

// NoRetries makes a task run at most once.
var NoRetries = Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32) })

// CallRetries sets max_task_retries.
func CallRetries(n int32) func(*mobulav1.Template) {
	return Options(func(o *mobulav1.Options) { o.MaxTaskRetries = &n })
}

// Restarts sets max_restarts.
func Restarts(n int32) func(*mobulav1.Template) {
	return Options(func(o *mobulav1.Options) { o.MaxRestarts = &n })
}

// TimeLimit sets the time for which a call may run.
func TimeLimit(d time.Duration) func(*mobulav1.Template) {
	return Options(func(o *mobulav1.Options) { o.TimeLimitNs = int64(d) })
}

// Named sets the name of an actor.
func Named(name string, ifExists bool) func(*mobulav1.Template) {
	return Options(func(o *mobulav1.Options) { o.Name, o.GetIfExists = name, ifExists })
}

// DetachedActor makes a template that of a detached actor in Python, whose name is "detached".
func DetachedActor(m *mobulav1.Template) {
	InPython(m)
	m.Options.Name, m.Options.Lifetime = "detached", mobulav1.Lifetime_LIFETIME_DETACHED
}

// NoCPU makes a template need no CPU.
var NoCPU = Options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })

// Only makes a function require a resource that only one of the nodes has.
func Only(resource string) func(*mobulav1.Template) {
	return Options(func(o *mobulav1.Options) {
		o.NumCpus, o.Resources = new(int64), map[string]int64{resource: kernel.Unit}
	})
}

// OnFarNode makes a template need the resource "far" and no CPU.
var OnFarNode = Options(func(o *mobulav1.Options) {
	o.NumCpus, o.Resources = new(int64), map[string]int64{"far": kernel.Unit}
})

// FarActor requests a resource that only the second node has.
func FarActor(o *mobulav1.Options) {
	o.NumCpus, o.Resources = new(int64), map[string]int64{"far": kernel.Unit}
}
