package parse

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"

	"github.com/mobula-dev/mobula/codegen/model"
)

// stream notes whether the result of a signature is a stream, and reports one that is not alone. The results are at the positions.
func (d *describer) stream(sig *types.Signature, at []token.Pos, out *model.Signature, what string) bool {
	n := sig.Results().Len()
	if out.Fails {
		n--
	}
	for i := range n {
		t := sig.Results().At(i).Type()
		if streamed(t) == nil {
			continue
		}
		if n > 1 {
			d.problem(at[i], MisplacedStream, fmt.Sprintf("%s returns a stream as result %d of %d", what, i+1, n),
				"a stream is read while the function runs, and other results arrive when it has returned", "make it the only result, and put the others into its values")
			return false
		}
		out.Stream, out.StreamFails = true, pathName(t) == "iter.Seq2"
	}
	return true
}

// backpressure reports the option of that name on a function that returns no stream.
func (d *describer) backpressure(f *model.Function, decl *ast.FuncDecl) {
	if f.Options.Backpressure != nil && !f.Signature.Stream {
		d.problem(decl.Name.Pos(), MisplacedOption, fmt.Sprintf("%s has the option backpressure", f.Name), "it returns no stream", "return an iter.Seq, or remove the option")
	}
}

// streamed returns the type of the values that a result gives one by one; nil if it is no stream. A stream is an iter.Seq, or an iter.Seq2 of values with
// errors.
func streamed(t types.Type) types.Type {
	named, ok := types.Unalias(t).(*types.Named)
	if !ok {
		return nil
	}
	args := named.TypeArgs()
	switch name := pathName(t); {
	case name == "iter.Seq" && args.Len() == 1:
		return args.At(0)
	case name == "iter.Seq2" && args.Len() == 2 && types.Unalias(args.At(1)) == errorType:
		return args.At(0)
	default:
		return nil
	}
}
