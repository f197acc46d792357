package service_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// aboutNoWork are the functions whose errors need not say it.
var aboutNoWork = []string{
	// These answer queries, or refuse sessions.
	"kernel.QueryServer.answer", "kernel.QueryServer.KeyValue", "kernel.BadRequest", "kernel.Refuse",
	"execution.ActorResolver.find", "view.Explainer.OnQuery", "view.Lister.StateCall", "service.router.Query",
	// These say why something was stopped. The lifecycle package adds the execution for each call.
	"execution.TaskTable.cancelAttempt", "execution.ActorTable.AliasTo", "execution.GroupTable.Stop",
	"errorreason.Actor.errorOf",
	// The callers of these add the execution.
	"errorreason.ObjectLost", "objects.unreadable", "workers.Table.StartError", "workers.Table.StartFailed",
	"remoteobjects.notStoredError",
}

// productSources returns the source files of the packages that create the errors of calls.
func productSources(t *testing.T) (names []string) {
	t.Helper()
	for _, dir := range []string{
		"system/runtimeenv", "node/kernel", "node/objects", "node/workers", "node/execution", "node/view",
		"node/service", "cluster/peers", "cluster/remoteobjects", "cluster/forward", "cluster/recovery", "cluster",
		"pure/lifecycle", "pure/errorreason",
	} {
		found, err := filepath.Glob(filepath.Join("..", "..", dir, "*.go"))
		found = slices.DeleteFunc(found, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
		if len(found) == 0 {
			t.Fatalf("no source files in nodemanager/%s, error %v", dir, err)
		}
		names = append(names, found...)
	}
	return names
}

// qualifiedName returns the name of a function, with the name of its receiver's type if it is a method.
func qualifiedName(fn *ast.FuncDecl) string {
	if fn.Recv == nil {
		return fn.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*") + "." + fn.Name.Name
}

// Every function that creates an error says whether the work may have run, unless it is listed above.
func TestEveryErrorLiteralSetsItsExecution(t *testing.T) {
	t.Parallel()
	silent := make(map[string]string)
	files := token.NewFileSet()
	for _, name := range productSources(t) {
		f, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				for lit := range errorsMadeIn(fn) {
					if !setsExecution(lit) {
						silent[f.Name.Name+"."+qualifiedName(fn)] = files.Position(lit.Pos()).String()
					}
				}
			}
		}
	}
	for name, where := range silent {
		if !slices.Contains(aboutNoWork, name) {
			t.Errorf("%s: %s makes an error that does not say whether the work may have run", where, name)
		}
	}
	for _, name := range aboutNoWork {
		if silent[name] == "" {
			t.Errorf("%s makes no such error any more", name)
		}
	}
}

// errorsMadeIn yields the literals of error values in a function.
func errorsMadeIn(fn *ast.FuncDecl) iter.Seq[*ast.CompositeLit] {
	return func(yield func(*ast.CompositeLit) bool) {
		for n := range ast.Preorder(fn) {
			lit, ok := n.(*ast.CompositeLit)
			if !ok {
				continue
			}
			if s, ok := lit.Type.(*ast.SelectorExpr); ok && s.Sel.Name == "ErrorValue" && !yield(lit) {
				return
			}
		}
	}
}

func setsExecution(lit *ast.CompositeLit) bool {
	return slices.ContainsFunc(lit.Elts, func(e ast.Expr) bool {
		kv, ok := e.(*ast.KeyValueExpr)
		if !ok {
			return false
		}
		key, ok := kv.Key.(*ast.Ident)
		return ok && key.Name == "Execution"
	})
}
