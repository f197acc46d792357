package core

import (
	"fmt"
	"os"
	"reflect"
	"strings"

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

// contractMax is the longest contract that a call of this program's own method carries, in bytes.
const contractMax = 32 << 10

// describe returns the function's contract as text. It returns "" if the text is too long, or if the function itself
// would not satisfy it, which happens when two of its types have one name.
func (f *Func) describe() string {
	own := f.Contract()
	if own == nil {
		return ""
	}
	text := shortName(f.Name) + own.String()
	if len(text) > contractMax || contract.Stale(text, "", func(string) *contract.Func { return own }) != nil {
		return ""
	}
	return text
}

// shortName returns a name without the directories of its import path: "shop.Book.Enter".
func shortName(name string) string { return name[strings.LastIndexByte(name, '/')+1:] }

// CheckStubs returns the error for calls of a template whose stubs do not fit the function, or nil if they fit. Stubs
// fit if they have the function's fingerprint, or a contract that the function satisfies. That is the comparison of
// "mobula-gen breaking".
func (f *Func) CheckStubs(t *mobulav1.Template) error {
	var e *mobulav1.ErrorValue
	switch {
	case t.GetFingerprint() != 0 && f.Fingerprint != 0:
		if t.GetFingerprint() != f.Fingerprint {
			e = f.checkOtherBuild(t)
		}
	case t.GetContract() != "" && f.signature != nil:
		own := f.Contract()
		e = contract.Stale(t.GetContract(), os.Args[0], func(string) *contract.Func { return own })
	}
	if e == nil {
		return nil
	}
	e.Function = f.Name
	return &Error{Value: e}
}

// Stale is CheckStubs for a caller of which only the contract is known.
func (f *Func) Stale(believed string) error {
	return f.CheckStubs(&mobulav1.Template{Contract: believed})
}

// checkOtherBuild returns the error for a caller whose build has another signature of the function, or nil if its calls
// work. A caller without a contract that this build can read is refused, because nothing shows that they do.
func (f *Func) checkOtherBuild(t *mobulav1.Template) *mobulav1.ErrorValue {
	why := "the signatures cannot be compared"
	name := shortName(t.GetName()) // The caller may know the class from another package.
	if callers, err := contract.Parse(t.GetContract()); err == nil && f.signature != nil && callers.Funcs[name] != nil {
		differences := contract.Differences(callers.Funcs[name], f.Contract())
		if len(differences) == 0 {
			return nil
		}
		why = strings.Join(differences, "; ")
	}
	signature := func(text string, fingerprint uint64) string {
		return strings.TrimSpace(fmt.Sprintf("%s (fingerprint %016x)",
			strings.ReplaceAll(text, "\n", "; "), fingerprint))
	}
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Message: Clip(
			fmt.Sprintf("the caller and the actor are different builds, and the signature of %s differs: %s\n"+
				"  caller: %s\n  actor:  %s",
				f.Name, why, signature(t.GetContract(), t.GetFingerprint()), signature(f.describe(), f.Fingerprint)),
		),
		Hint: "call it from a build whose API the actor serves, which \"mobula-gen breaking\" checks, " +
			"or run the actor from the caller's build",
	}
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
