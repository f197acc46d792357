package core

import (
	"fmt"
	"os"
	"reflect"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/contract"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
)

// Contract describes the function as callers in other languages know it; nil if its generated code does not tell.
func (f *Func) Contract() *contract.Func {
	if f.signature == nil {
		return nil
	}
	out := &contract.Func{Stream: f.Stream}
	seen := map[reflect.Type]*contract.Type{}
	i := 0
	for t := range f.signature.Ins() {
		p := contract.Field{Name: fmt.Sprintf("arg%d", i+1), Type: codec.Contract(t, seen)}
		p.Optional = f.variadic(i)
		if i < len(f.Params) {
			p.Name = f.Params[i]
		}
		out.Params = append(out.Params, p)
		i++
	}
	for t := range f.signature.Outs() {
		out.Results = append(out.Results, codec.Contract(t, seen))
	}
	return out
}

// variadic reports whether a parameter takes any number of values, so that a caller may leave it out.
func (f *Func) variadic(i int) bool {
	return f.signature != nil && f.signature.IsVariadic() && i == f.signature.NumIn()-1
}

// Stale returns the error of callers whose contract the function does not keep; nil if calls work.
func (f *Func) Stale(believed string) error {
	own := f.Contract()
	if believed == "" || own == nil {
		return nil
	}
	if e := contract.Stale(believed, os.Args[0], func(string) *contract.Func { return own }); e != nil {
		e.Function = f.Name
		return &Error{Value: e}
	}
	return nil
}

// signatureBytes bounds all signatures of a handshake, which is one frame; functions beyond it are listed without one.
const signatureBytes = 256 << 10

// Signed is Infos with the signatures, which the cluster keeps with a driver's job.
func Signed() []*mobulav1.FunctionInfo {
	infos, left := Infos(), signatureBytes
	for _, info := range infos {
		if c := Lookup(info.GetName()).Contract(); c != nil {
			if text := c.String(); len(text) <= left {
				info.Signature, left = text, left-len(text)
			}
		}
	}
	return infos
}
