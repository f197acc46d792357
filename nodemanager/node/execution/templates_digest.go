package execution

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/codedigest"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
)

// neededDigest is the digest of a named actor's code, which the node must compute. The reader of the session does that
// in an UnlockedStep. So the template has its digest before the session can use the template.
type neededDigest struct {
	tmpl    *kernel.Template
	program string // the key in kernel.JobCode.Digests; empty for a module, which is quick to read
	read    func(*kernel.JobTable) string
}

// needDigest returns a neededDigest if the node must compute the digest of a client's template. Code that is sent
// by value has its digest from the client.
func needDigest(s *kernel.Session, t *kernel.Template) *neededDigest {
	j, m := t.Job, t.Frame
	if t.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || checksCodeItself(s) ||
		t.RefusedForGood() || t.Code != nil || m.GetCodeDigest() != "" ||
		!t.Options.GetGetIfExists() && t.Options.GetLifetime() != mobulav1.Lifetime_LIFETIME_DETACHED {
		return nil
	}
	class, path := m.GetClass(), m.GetExecutable()
	isGo := t.Language == mobulav1.Language_LANGUAGE_GO
	if j.Workers.Away && (!isGo || path != "") {
		return nil // The driver's paths may mean other files on this node.
	}
	if isGo {
		if m.CodeDigest = j.Code.Digests["go:"+path]; m.GetCodeDigest() != "" {
			return nil
		}
		return &neededDigest{
			tmpl:    t,
			program: "go:" + path,
			read:    func(jt *kernel.JobTable) string { return programDigest(jt, j, path) },
		}
	}
	dir := cmp.Or(strings.TrimPrefix(j.RuntimeOf(envKey(workers.VariablesOf(t))).WorkingDir, "file://"), j.Workers.Dir)
	if t.Language == mobulav1.Language_LANGUAGE_TYPESCRIPT {
		return &neededDigest{tmpl: t, read: func(*kernel.JobTable) string { return codedigest.TypeScript(class, dir) }}
	}
	search := j.Workers.Env[runtimeenv.PathVariable] + ":" +
		cmp.Or(t.Options.GetEnv()["PYTHONPATH"], j.Workers.Env["PYTHONPATH"], os.Getenv("PYTHONPATH"))
	dirs := append([]string{dir}, filepath.SplitList(search)...)
	return &neededDigest{tmpl: t, read: func(*kernel.JobTable) string { return codedigest.Python(class, dirs) }}
}

// programDigest returns the digest of the Go program at a path, or else of the driver's program. The caller must not
// hold the lock.
func programDigest(jt *kernel.JobTable, j *kernel.Job, path string) string {
	if path != "" {
		f, err := os.Open(path)
		if err != nil {
			return "" // The start of the worker reports it.
		}
		defer func() { _ = f.Close() }() // The file was only read.
		return codedigest.Program(f)
	}
	src, err := jt.ExecutableSource(j.ID, artifact.ProgramKey{})
	if err != nil {
		return ""
	}
	defer src.Close()
	return codedigest.Program(src.File)
}

// fill gives the template its digest. The caller must not hold the lock.
func (e *neededDigest) fill(jt *kernel.JobTable) error {
	digest := e.read(jt)
	jt.Loop.Locked(func() {
		if digest == "" || e.tmpl.Frame.GetCodeDigest() != "" {
			return
		}
		e.tmpl.Frame.CodeDigest = digest
		if code := &e.tmpl.Job.Code; e.program != "" {
			if code.Digests == nil {
				code.Digests = make(map[string]string)
			}
			code.Digests[e.program] = digest
		}
	})
	return nil
}

// warnOfOtherCode warns a driver if get_if_exists has found an actor whose code is not that of the template.
func warnOfOtherCode(jt *kernel.JobTable, wanted *kernel.Template, found *mobulav1.ActorFound) {
	if codedigest.Differ(wanted.Frame.GetCodeDigest(), found.GetTemplate().GetCodeDigest()) {
		jt.WarnOnce(wanted.Job,
			fmt.Sprintf(
				"the actor %q already exists, and its code differs from the code that this program would start.",
				wanted.Options.GetName(),
			),
			"It keeps running its own code. "+howToReplace(found.GetTemplate().GetOptions()))
	}
}

// howToReplace says how to give new code to an actor with these options. Killing an actor deletes its checkpoint.
func howToReplace(o *mobulav1.Options) string {
	switch {
	case o.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED && o.GetMaxRestarts() != 0:
		return "To give it this code, create it with the option replace instead of get_if_exists."
	case o.GetDurable():
		return "To run this code, use a new name."
	default:
		return "To replace it, kill it and create it again, or use a new name."
	}
}

// WarnAfterLookup is warnOfOtherCode for a client that registers its template, and then looks the name up instead of
// creating the actor. The caller must not hold the lock.
func WarnAfterLookup(
	loop *kernel.Loop, jt *kernel.JobTable, s *kernel.Session, q *mobulav1.GetActor, found *mobulav1.ActorFound,
) {
	if found.GetTemplate().GetCodeDigest() == "" || len(found.GetTemplate().GetDefinition()) > 0 {
		return
	}
	loop.Locked(func() {
		for _, t := range s.Templates {
			if t != nil && !checksCodeItself(s) && t.Options.GetGetIfExists() && t.Options.GetName() == q.GetName() &&
				t.Options.GetNamespace() == q.GetNamespace() {
				warnOfOtherCode(jt, t, found)
			}
		}
	})
}
