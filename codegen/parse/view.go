package parse

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
	"github.com/mobula-dev/mobula/internal/spelling"
)

// views marks the parameters that the option view lists. It reports unknown names, and parameters that cannot be read
// in place.
func (d *describer) views(f *model.Function, decl *ast.FuncDecl) {
	for _, name := range f.Options.Views {
		refuse := func(why, fix string) {
			d.problem(decl.Name.Pos(), BadOptionValue,
				fmt.Sprintf("%s cannot read %s in place", f.Name, name), why, fix)
		}
		var all []string
		for _, p := range f.Signature.Params {
			all = append(all, p.Name)
		}
		i := slices.Index(all, name)
		if i < 0 {
			fix := "name one of " + strings.Join(all, ", ")
			if near := spelling.Nearest(name, all); near != "" {
				fix = "did you mean " + near + "?"
			} else if len(all) == 0 {
				fix = "remove view="
			}
			refuse("it has no such parameter", fix)
			continue
		}
		for k := range f.Instances {
			in := &f.Instances[k]
			if !d.schemas.types.Viewable(in.Signature.Params[i].Type) {
				refuse("only slices of numbers and of bytes can be read in place, and there is none in "+
					in.Signature.Params[i].Type.ID(), "remove it from view=")
				break
			}
			in.Signature.Params = slices.Clone(in.Signature.Params) // The slice may be shared with f.Signature.
			in.Signature.Params[i].View = true
		}
	}
}
