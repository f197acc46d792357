package importrules

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"
)

// recordRules checks that each field of the node manager's records has one writer. A record is any struct of its
// packages that is not a component. A writer is a type with all its methods, or a function without a receiver.
//
// A composite literal creates a record, and is not a write. The check does not follow a map or a slice into another
// variable. A struct of any other package may also be changed by that package, through its methods or its address.
type recordRules struct {
	names   map[*types.Var]string      // "package.Record.field" for each field of a record
	writers map[string]map[string]bool // the writers of each field, by the field's name
	writer  string                     // the writer whose code is being read
	info    *types.Info                // the types of that code
}

// mutators lists the functions that change the map or the slice that is their first argument.
var mutators = []string{
	"clear", "copy", "delete", "maps.Copy", "maps.DeleteFunc", "maps.Insert", "rand.Read", "slices.Delete",
	"slices.DeleteFunc", "slices.Reverse", "slices.Sort", "slices.SortFunc", "slices.SortStableFunc",
}

// findWriters returns the writers of each field of a record.
func findWriters(c *nodeCode) *recordRules {
	r := &recordRules{names: make(map[*types.Var]string), writers: make(map[string]map[string]bool)}
	for _, s := range c.structs {
		for _, field := range fieldsOf(s) {
			if c.owner[field] == nil {
				r.names[field] = qualifiedName(s) + "." + field.Name()
			}
		}
	}
	for _, fn := range c.functions {
		r.info, r.writer = fn.pkg.TypesInfo, fn.pkg.Types.Name()+"."+fn.Name.Name+"()"
		if receiver := fn.receiver(); receiver != nil {
			r.writer = qualifiedName(receiver)
		}
		for node := range ast.Preorder(fn.FuncDecl) {
			r.visit(node)
		}
	}
	return r
}

// visit records the writes of one statement or expression.
func (r *recordRules) visit(node ast.Node) {
	switch x := node.(type) {
	case *ast.AssignStmt:
		for _, target := range x.Lhs {
			r.assign(target)
		}
	case *ast.RangeStmt:
		r.assign(x.Key)
		r.assign(x.Value)
	case *ast.IncDecStmt:
		r.assign(x.X)
	case *ast.UnaryExpr:
		// The address of a struct is not a write, because a write through that address names the field again.
		if x.Op == token.AND && fieldsOf(r.info.TypeOf(x.X)) == nil {
			r.assign(x.X)
		}
	case *ast.CallExpr:
		if slices.Contains(mutators, types.ExprString(x.Fun)) {
			r.add(r.fieldName(x.Args[0]), r.info.TypeOf(x.Args[0]))
		}
	}
}

// assign records a write to target, which may be nil.
func (r *recordRules) assign(target ast.Expr) {
	if target == nil || r.inVariable(target) {
		return
	}
	if element, ok := ast.Unparen(target).(*ast.IndexExpr); ok {
		target = element.X
	}
	r.add(r.fieldName(target), r.info.TypeOf(target))
}

// inVariable reports whether e is a variable, or a field of a copy of a record in a variable.
func (r *recordRules) inVariable(e ast.Expr) bool {
	switch x := ast.Unparen(e).(type) {
	case *ast.Ident:
		return true
	case *ast.SelectorExpr:
		s := r.info.Selections[x]
		return s != nil && !s.Indirect() && r.inVariable(x.X)
	default:
		return false
	}
}

// fieldName returns the name of the record's field that contains e, or "".
func (r *recordRules) fieldName(e ast.Expr) string {
	switch x := ast.Unparen(e).(type) {
	case *ast.IndexExpr:
		return r.fieldName(x.X)
	case *ast.SliceExpr:
		return r.fieldName(x.X)
	case *ast.SelectorExpr:
		s := r.info.Selections[x]
		if s == nil || s.Kind() != types.FieldVal {
			return ""
		}
		name, t := r.fieldName(x.X), s.Recv()
		for _, i := range s.Index() { // The path includes embedded structs.
			if p, ok := t.Underlying().(*types.Pointer); ok {
				name, t = "", p.Elem()
			}
			field := fieldsOf(t)[i]
			name, t = r.nameWithin(name, field), field.Type()
		}
		return name
	default:
		return ""
	}
}

// nameWithin names a field of the struct that is stored in the field outer. A field of a package outside nodePackages
// is named by its path from the record, such as "kernel.Task.Task.Run".
func (r *recordRules) nameWithin(outer string, field *types.Var) string {
	if r.names[field] != "" || outer == "" {
		return r.names[field]
	}
	return outer + "." + field.Name()
}

// add records a write of a value of type t. A write of a struct is a write of each of its fields.
func (r *recordRules) add(name string, t types.Type) {
	fields := fieldsOf(t)
	for _, field := range fields {
		r.add(r.nameWithin(name, field), field.Type())
	}
	if name == "" || len(fields) > 0 {
		return
	}
	if r.writers[name] == nil {
		r.writers[name] = make(map[string]bool)
	}
	r.writers[name][r.writer] = true
}

// violations returns one sentence for each field that has several writers.
func (r *recordRules) violations() (found []string) {
	for _, name := range slices.Sorted(maps.Keys(r.writers)) {
		if writers := slices.Sorted(maps.Keys(r.writers[name])); len(writers) > 1 {
			found = append(found, fmt.Sprintf("%s is written by %s", name, strings.Join(writers, " and ")))
		}
	}
	return found
}

func TestEachFieldOfARecordHasOneWriter(t *testing.T) {
	t.Parallel()
	r := findWriters(nodeManager(t))
	for _, violation := range r.violations() {
		t.Errorf("%s: give the change a method on the record, or on the component that owns the field", violation)
	}
	for _, name := range []string{
		"kernel.Job.Driver", "kernel.Actor.Killed", "kernel.Link.Session", "kernel.Task.Task.Run",
		"kernel.Template.Uses", "kernel.Session.Job", "kernel.Worker.Killed", "kernel.Cluster.Objects",
	} {
		if len(r.writers[name]) == 0 {
			t.Errorf("no writer of %s was found", name)
		}
	}
}

func TestSecondWritersAreFound(t *testing.T) {
	t.Parallel()
	const source = `
type Components struct{ low *low }
type routes struct{ start func() }
type low struct{ id int }
type job struct { budget; count int; names map[int]int; list []int; state struct{ ended bool } }
type budget struct{ bytes int }
func (j *job) change(r *routes) { j.count, j.names, j.list, j.bytes, j.state.ended, r.start = 1, nil, nil, 1, true, nil }
func (j *job) changeAgain() { j.count++ }
`
	for statement, fields := range map[string]string{
		"j.count = 2":                 "job.count",
		"_, (j.count) = 1, 2":         "job.count",
		"j.count += 2":                "job.count",
		"func() { j.count++ }()":      "job.count",
		"_ = &j.count":                "job.count",
		"for j.count = range 2 {}":    "job.count",
		"j.names[1] = 2":              "job.names",
		"delete(j.names, 1)":          "job.names",
		"c := *j; clear(c.names)":     "job.names",
		"copy(j.list[1:], []int{1})":  "job.list",
		"j.bytes--":                   "budget.bytes",
		"b := &j.budget; b.bytes = 2": "budget.bytes",
		"j.budget = budget{}":         "budget.bytes",
		"j.state.ended = false":       "job.state.ended",
		"r.start = func() {}":         "routes.start",
		"*j = job{}":                  "budget.bytes job.count job.list job.names job.state.ended",
		"l.id = j.count + j.names[1]": "",
		"j.change(r)":                 "",
		"j = &job{count: 2}":          "",
		"c := *j; c.count = 2; _ = c": "",
		"b := &j.budget; _ = b.bytes": "",
	} {
		for writer, declaration := range map[string]string{"low": "func (l *low) use(", "use()": "func use(l *low, "} {
			var want []string
			for field := range strings.FieldsSeq(fields) {
				want = append(want, "kernel."+field+" is written by kernel.job and kernel."+writer)
			}
			c := fixture(t, source+declaration+"j *job, r *routes) { "+statement+" }", "", "")
			if got := findWriters(c).violations(); !slices.Equal(got, want) {
				t.Errorf("%s: got %q, want %q", statement, got, want)
			}
		}
	}
}

func TestASecondWriterInAnotherPackageIsFound(t *testing.T) {
	t.Parallel()
	c := fixture(t, `
type Job struct{ Count int }
type Table struct{}
func (Table) add(j *Job) { j.Count++ }`, "", `
import "kernel"
type Table struct{}
func (Table) add(j *kernel.Job) { j.Count++ }`)
	want := []string{"kernel.Job.Count is written by kernel.Table and upper.Table"}
	if got := findWriters(c).violations(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
