package parse

import "go/ast"

// nilResults finds the functions of some files that have a statement such as "return nil, nil". For each, it lists the
// positions of the results that are nil while the last result, the error, is nil too. It must run before the bodies are
// removed.
func nilResults(files []*ast.File) map[*ast.FuncDecl][]int {
	found := map[*ast.FuncDecl][]int{}
	for _, f := range files {
		for _, decl := range f.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Body != nil {
				found[fn] = nilResultsOf(fn.Body)
			}
		}
	}
	return found
}

func nilResultsOf(body *ast.BlockStmt) (positions []int) {
	ast.Inspect(body, func(n ast.Node) bool {
		if r, ok := n.(*ast.ReturnStmt); ok && len(r.Results) > 1 && isNil(r.Results[len(r.Results)-1]) {
			for i, result := range r.Results[:len(r.Results)-1] {
				if isNil(result) {
					positions = append(positions, i)
				}
			}
		}
		_, nested := n.(*ast.FuncLit)
		return !nested
	})
	return positions
}

func isNil(e ast.Expr) bool {
	name, ok := e.(*ast.Ident)
	return ok && name.Name == "nil"
}
