package rayapi

import (
	"cmp"
	"context"
	"net/http"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// bytesPerMB is the unit of the sizes in Ray's summaries.
const bytesPerMB = 1 << 20

// Summary is the summary of a cluster.
type Summary struct {
	// Parts has one entry, "cluster". Its key "summary" has the groups, "summary_by" names what they share, and the
	// other keys are totals.
	Parts map[string]Row `json:"node_id_to_summary"`
}

// summarizer sums up the rows of one request.
type summarizer interface {
	add(Row)
	// result returns the groups by their names, and the totals.
	result() (groups any, totals Row)
}

type summaryKind struct {
	resource *Resource
	by       string
	start    func() summarizer
}

func summaryKinds() []summaryKind {
	return []summaryKind{
		{
			tasks(), "func_name", func() summarizer {
				return &taskSummary{make(map[string]*taskGroup), make(map[string]uint64)}
			},
		},
		{actors(), "class", func() summarizer { return &actorSummary{groups: make(map[string]*actorGroup)} }},
		{objects(), "callsite", func() summarizer { return objectSummary{} }},
	}
}

func (s *state) summarize(r *http.Request, kind summaryKind) (Answer[Summary], error) {
	p := &parameters{Values: r.URL.Query()}
	if by := cmp.Or(p.Get("summary_by"), kind.by); by != kind.by {
		p.fail("The %s are summed up by %s, not by %.40q.", kind.resource.Name, kind.by, by)
	}
	sum, scan := kind.start(), kind.resource.scan
	l := &listing{state: s, request: r, filters: p.filters(kind.resource), wanted: scanMax, visit: sum.add}
	if tasks, ok := sum.(*taskSummary); ok && len(l.filters) == 0 {
		scan = tasks.countAtNodes
	}
	err := s.scan(p, l, scan)
	groups, totals := sum.result()
	totals["summary"], totals["summary_by"] = groups, kind.by
	return Answer[Summary]{l.counts, Summary{map[string]Row{"cluster": totals}}}, err
}

// cell returns the value in a column of a row that this package has created.
func cell[T any](r Row, column string) T {
	value, _ := r[column].(T)
	return value
}

type taskGroup struct {
	Name   string            `json:"func_or_class_name"`
	Type   string            `json:"type"`
	States map[string]uint64 `json:"state_counts"`
}

type taskSummary struct {
	groups map[string]*taskGroup
	byType map[string]uint64
}

func (s *taskSummary) add(r Row) {
	s.count(cell[string](r, "func_or_class_name"), cell[string](r, "type"), cell[string](r, "state"), 1)
}

func (s *taskSummary) count(name, taskType, state string, n uint64) {
	if s.groups[name] == nil {
		s.groups[name] = &taskGroup{name, taskType, make(map[string]uint64)}
	}
	s.groups[name].States[state] += n
	s.byType[taskType] += n
}

// countAtNodes lets the nodes count, so that the number of tasks has no limit.
func (s *taskSummary) countAtNodes(ctx context.Context, l *listing) error {
	found, err := l.node.SummarizeTasks(ctx, &mobulav1.SummarizeTasksRequest{Scope: cluster})
	for _, r := range found.GetRows() {
		name, taskType := taskName(r.GetFunction(), r.GetKind())
		s.count(name, taskType, cmp.Or(taskStates[r.GetState()], "NIL"), r.GetCount())
		l.counts.Scanned += r.GetCount()
	}
	l.counts.Total, l.counts.Matching = found.GetTotal(), l.counts.Scanned
	l.cover(found.GetCoverage())
	return err
}

func (s *taskSummary) result() (any, Row) {
	return s.groups, Row{
		"total_tasks":           s.byType["NORMAL_TASK"],
		"total_actor_tasks":     s.byType["ACTOR_TASK"],
		"total_actor_scheduled": s.byType["ACTOR_CREATION_TASK"],
	}
}

type actorGroup struct {
	Class  string         `json:"class_name"`
	States map[string]int `json:"state_counts"`
}

type actorSummary struct {
	groups map[string]*actorGroup
	total  int
}

func (s *actorSummary) add(r Row) {
	class := cell[string](r, "class_name")
	if s.groups[class] == nil {
		s.groups[class] = &actorGroup{class, make(map[string]int)}
	}
	s.groups[class].States[cell[string](r, "state")]++
	s.total++
}

func (s *actorSummary) result() (any, Row) { return s.groups, Row{"total_actors": s.total} }

type objectGroup struct {
	objects            int
	bytes              int64
	states, references map[string]int
	pids               map[int32]bool
	nodes              map[string]bool
}

// objectSummary has the groups by their call sites.
type objectSummary map[string]*objectGroup

func (s objectSummary) add(r Row) {
	site := cmp.Or(cell[string](r, "call_site"), "unknown")
	if s[site] == nil {
		s[site] = &objectGroup{
			states:     make(map[string]int),
			references: make(map[string]int),
			pids:       make(map[int32]bool),
			nodes:      make(map[string]bool),
		}
	}
	g := s[site]
	g.objects++
	g.bytes += max(0, cell[int64](r, "object_size"))
	g.states[cell[string](r, "task_status")]++
	g.references[cell[string](r, "reference_type")]++
	g.pids[cell[int32](r, "pid")] = true
	if node := cell[string](r, "node_id"); node != "" {
		g.nodes[node] = true
	}
}

func (s objectSummary) result() (any, Row) {
	groups, objects, bytes := make(map[string]Row), 0, int64(0)
	for site, g := range s {
		groups[site] = Row{
			"total_objects":     g.objects,
			"total_size_mb":     float64(g.bytes) / bytesPerMB,
			"total_num_workers": len(g.pids),
			"total_num_nodes":   len(g.nodes),
			"task_state_counts": g.states,
			"ref_type_counts":   g.references,
		}
		objects, bytes = objects+g.objects, bytes+g.bytes
	}
	return groups, Row{"total_objects": objects, "total_size_mb": float64(bytes) / bytesPerMB, "callsite_enabled": true}
}
