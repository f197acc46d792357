package kernel

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// JobTemplates indexes the templates of a job. A job may have a placement group on each of thousands of nodes, so an
// event of one group or one node must not scan them all. The zero value is empty.
type JobTemplates struct {
	ByKey    map[string]*Template   // by Template.Key
	ByNumber map[uint32]*Template   // by Template.Number
	byGroup  templateIndex[string]  // by Template.GroupID
	byTarget templateIndex[id.Node] // by each of Routing.Targets
}

// Add adds a new template.
func (ts *JobTemplates) Add(t *Template) {
	if ts.ByKey == nil {
		ts.ByKey, ts.ByNumber = make(map[string]*Template), make(map[uint32]*Template)
	}
	ts.ByKey[t.Key], ts.ByNumber[t.Number] = t, t
	ts.byGroup.add(string(t.GroupID()), t)
	for _, node := range t.Routing.Targets {
		ts.byTarget.add(node, t)
	}
}

// Remove removes a template, if it is there.
func (ts *JobTemplates) Remove(t *Template) {
	if ts.ByKey[t.Key] == t {
		delete(ts.ByKey, t.Key)
	}
	delete(ts.ByNumber, t.Number)
	ts.byGroup.remove(string(t.GroupID()), t)
	for _, node := range t.Routing.Targets {
		ts.byTarget.remove(node, t)
	}
}

// OfGroup returns the templates whose options name a placement group, in the order of their numbers.
func (ts *JobTemplates) OfGroup(group [16]byte) []*Template {
	return slices.SortedFunc(maps.Keys(ts.byGroup[string(group[:])]), compareTemplates)
}

// QueuedFor returns the templates that have queued tasks which may run on a peer, in the order of their numbers.
func (ts *JobTemplates) QueuedFor(peer id.Node) (found []*Template) {
	for t := range ts.byTarget[peer] {
		if t.hasQueued() {
			found = append(found, t)
		}
	}
	for t := range ts.byGroup[""] { // The tasks of a group run only on this node and on their targets.
		if len(t.Routing.Targets) == 0 && t.hasQueued() {
			found = append(found, t)
		}
	}
	slices.SortFunc(found, compareTemplates)
	return found
}

func (t *Template) hasQueued() bool { return t.Class != nil && t.Class.Queued() > 0 }

// AddTarget adds a node to those that may run the tasks.
func (t *Template) AddTarget(node id.Node) {
	if slices.Contains(t.Routing.Targets, node) {
		return
	}
	t.Routing.Targets = append(t.Routing.Targets, node)
	if ts := &t.Job.Templates; ts.ByNumber[t.Number] == t {
		ts.byTarget.add(node, t)
	}
}

// ClearTargets lets any node run the tasks.
func (t *Template) ClearTargets() {
	for _, node := range t.Routing.Targets {
		t.Job.Templates.byTarget.remove(node, t)
	}
	t.Routing.Targets = nil
}

// SortedTemplates returns the templates of a job in the order of their registration.
func (j *Job) SortedTemplates() []*Template {
	return j.TemplatesWhere(func(*Template) bool { return true })
}

// TemplatesWhere returns those of the job's templates that satisfy a condition, in the order of their numbers.
func (j *Job) TemplatesWhere(wanted func(*Template) bool) (found []*Template) {
	for _, t := range j.Templates.ByKey {
		if wanted(t) {
			found = append(found, t)
		}
	}
	slices.SortFunc(found, compareTemplates)
	return found
}

func compareTemplates(a, b *Template) int { return cmp.Compare(a.Number, b.Number) }

// templateIndex has a set of templates for each key, and no empty sets.
type templateIndex[K comparable] map[K]map[*Template]struct{}

func (index *templateIndex[K]) add(key K, t *Template) {
	if *index == nil {
		*index = make(templateIndex[K])
	}
	if (*index)[key] == nil {
		(*index)[key] = make(map[*Template]struct{})
	}
	(*index)[key][t] = struct{}{}
}

func (index *templateIndex[K]) remove(key K, t *Template) {
	if delete((*index)[key], t); len((*index)[key]) == 0 {
		delete(*index, key)
	}
}
