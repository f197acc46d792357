package service

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/spelling"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// job is the work of one driver.
type job struct {
	life.Job
	id         id.Job
	namespace  string
	program    string
	language   mobulav1.Language
	driver     *session // nil when it has ended; that of a link when it is at another node
	home       *link    // to the node of the driver; nil when that is this one
	links      []*link  // to nodes that run tasks of the job, or are its home
	seeking    seeking  // more of them
	spreading  spreading
	groups     map[string]id.Node           // that have made placement groups, by the ids of these
	executable *os.File                     // from which Go workers are started
	path       string                       // of the executable where there is no descriptor
	digest     func() []byte                // of the executable, as other nodes know it; made when it is first asked for
	envs       map[string]map[string]string // environments of tasks, by key
	// environments are those of envs, and that of the job, for which something is to be set up, by the same keys.
	environments map[string]*environment
	workerArgs   []string
	workingDir   string
	env          map[string]string
	functions    map[string]uint64 // what the driver's stubs call: name to fingerprint
	schemas      keptSchemas
	sched        *scheduler.Job
	templates    map[string]*template
	numbered     map[uint32]*template // the same by their numbers
	started      int64                // wall clock, unix nanoseconds
	staffed      bool                 // workers were started ahead of need, after the first task
	answered     bool                 // a task has succeeded: what speeds up later workers no longer competes with the first result
	told         map[string]bool      // demands of which the driver knows that no node can meet them

	bytes    uint64              // of specs and inline values
	lineage  int                 // bytes of specs that are kept to make lost results again
	turn     uint64              // of the last task of which one was kept
	wills    map[id.Object]*will // of a guest; they count as lineage
	tasks    int
	errands  int // those of the tasks that are here for other nodes
	maxTasks int
	starved  []*session // waiting for room in the budget
	ownsNode bool       // the node ends with it
}

// String names the job for people.
func (j *job) String() string { return j.id.String() }

func (j *job) charge(n int) { j.bytes += uint64(n) }
func (j *job) refund(n int) { j.bytes -= uint64(n) }

// count adds to the tasks that have not ended.
func (j *job) count(t *task, by int) {
	j.tasks += by
	if t.errand() {
		j.errands += by
	}
}

// full reports whether the job may not queue more for now.
func (j *job) full() bool { return j.bytes >= j.MaxBytes || j.tasks >= j.maxTasks }

// notServed says why the job's workers do not serve a template's function, or nothing.
func (j *job) notServed(t *template) string {
	if t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && t.frame.GetFingerprint() == 0 {
		return "" // of a class of which the caller knows the name alone, and maybe not the language: the actor's process says whether it has the method
	}
	if t.language != j.language {
		return j.notSpoken(t)
	}
	if t.frame.GetExecutable() != "" { // of another program than the driver's
		return j.notSpoken(t)
	}
	if t.language != mobulav1.Language_LANGUAGE_GO {
		return "" // its code comes with it, or the worker looks for it by its name
	}
	fingerprint, ok := j.functions[t.name]
	switch {
	case !ok:
		why := fmt.Sprintf("function %s is not known: no generated code registers it in this program; run go generate and import its package", t.name)
		if near := spelling.NearestFunction(t.name, slices.Sorted(maps.Keys(j.functions))); near != "" {
			why += ", or did you mean " + near + "?"
		}
		return why
	case t.frame.GetFingerprint() != 0 && fingerprint != t.frame.GetFingerprint():
		return fmt.Sprintf("the stub of %s does not match the function that is served: run go generate and build again", t.name)
	default:
		return ""
	}
}

// sortedTemplates returns the templates of a job in the order in which they came.
func (j *job) sortedTemplates() []*template {
	return slices.SortedFunc(maps.Values(j.templates), func(a, b *template) int { return cmp.Compare(a.number, b.number) })
}
