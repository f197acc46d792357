package service

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/codedigest"
)

// digestNeededError interrupts the frames of a session after the template of a named actor. The session's reader reads
// the actor's code without the lock, and then continues. So the template has its digest before the session can use the
// template.
type digestNeededError struct {
	tmpl    *template
	program string // the key in jobCode.digests; empty for a module, which is quick to read
	read    func(*jobTable) string
}

func (*digestNeededError) Error() string { return "the template needs a digest" }

// needDigest returns a digestNeededError if the node must compute the digest of a client's template. Code that is sent
// by value has its digest from the client.
func needDigest(s *session, t *template) error {
	j, m := t.job, t.frame
	if t.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || s.link != nil || t.refused != nil || t.code != nil ||
		m.GetCodeDigest() != "" ||
		!t.options.GetGetIfExists() && t.options.GetLifetime() != mobulav1.Lifetime_LIFETIME_DETACHED {
		return nil
	}
	class, path := m.GetClass(), m.GetExecutable()
	isGo := t.language == mobulav1.Language_LANGUAGE_GO
	if j.workers.host.away && (!isGo || path != "") {
		return nil // The driver's paths may mean other files on this node.
	}
	if isGo {
		if m.CodeDigest = j.code.digests["go:"+path]; m.GetCodeDigest() != "" {
			return nil
		}
		return &digestNeededError{
			tmpl: t, program: "go:" + path, read: func(jt *jobTable) string { return programDigest(jt, j, path) },
		}
	}
	dir := cmp.Or(strings.TrimPrefix(j.runtimeOf(envKey(t.environment())).WorkingDir, "file://"), j.workers.dir)
	if t.language == mobulav1.Language_LANGUAGE_TYPESCRIPT {
		return &digestNeededError{tmpl: t, read: func(*jobTable) string { return codedigest.TypeScript(class, dir) }}
	}
	search := j.workers.env[envPath] + ":" +
		cmp.Or(t.options.GetEnv()["PYTHONPATH"], j.workers.env["PYTHONPATH"], os.Getenv("PYTHONPATH"))
	dirs := append([]string{dir}, filepath.SplitList(search)...)
	return &digestNeededError{tmpl: t, read: func(*jobTable) string { return codedigest.Python(class, dirs) }}
}

// programDigest returns the digest of the Go program at a path, or else of the driver's program. The caller must not
// hold the lock.
func programDigest(jt *jobTable, j *job, path string) string {
	if path != "" {
		f, err := os.Open(path)
		if err != nil {
			return "" // The start of the worker reports it.
		}
		defer func() { _ = f.Close() }() // The file was only read.
		return codedigest.Program(f)
	}
	src, err := jt.executableSource(j.id, artifact.ProgramKey{})
	if err != nil {
		return ""
	}
	defer src.Close()
	return codedigest.Program(src.File)
}

// fill gives the template its digest. The caller must not hold the lock.
func (e *digestNeededError) fill(loop *eventLoop, jt *jobTable) {
	digest := e.read(jt)
	loop.locked(func() {
		if digest == "" || e.tmpl.frame.GetCodeDigest() != "" {
			return
		}
		e.tmpl.frame.CodeDigest = digest
		if code := &e.tmpl.job.code; e.program != "" {
			if code.digests == nil {
				code.digests = make(map[string]string)
			}
			code.digests[e.program] = digest
		}
	})
}

// warnOfOtherCode warns a driver if get_if_exists has found an actor whose code is not that of the template.
func warnOfOtherCode(jt *jobTable, wanted *template, found *mobulav1.ActorFound) {
	if codedigest.Differ(wanted.frame.GetCodeDigest(), found.GetTemplate().GetCodeDigest()) {
		jt.warnOnce(wanted.job,
			fmt.Sprintf(
				"the actor %q already exists, and its code differs from the code that this program would start.",
				wanted.options.GetName(),
			),
			"It keeps running its own code. To replace it, kill it and create it again, or use a new name.")
	}
}

// warnAfterLookup is warnOfOtherCode for a client that registers its template, and then looks the name up instead of
// creating the actor. The caller must not hold the lock.
func warnAfterLookup(loop *eventLoop, jt *jobTable, s *session, q *mobulav1.GetActor, found *mobulav1.ActorFound) {
	if found.GetTemplate().GetCodeDigest() == "" || len(found.GetTemplate().GetDefinition()) > 0 {
		return
	}
	loop.locked(func() {
		for _, t := range s.templates {
			if t != nil && s.link == nil && t.options.GetGetIfExists() && t.options.GetName() == q.GetName() &&
				t.options.GetNamespace() == q.GetNamespace() {
				warnOfOtherCode(jt, t, found)
			}
		}
	})
}
