// Golist prints the exported API of Go packages, one feature on each line.
//
// Usage: golist DIR PATTERN...
//
// Packages below a folder named internal are left out. A line changes only when a program that uses the feature may
// stop compiling. So the lines have no parameter names, and one line lists all methods of an interface that other
// packages can implement.
package main

import (
	"errors"
	"fmt"
	"go/token"
	"go/types"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

const module = "github.com/mobula-dev/mobula/"

func main() {
	if err := run(os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "golist:", err)
		os.Exit(1) //nolint:forbidigo // This is main.
	}
}

func run(w io.Writer, args []string) error {
	if len(args) < 2 {
		return errors.New("usage: golist DIR PATTERN")
	}
	loaded, err := packages.Load(&packages.Config{Dir: args[0], Mode: packages.NeedName | packages.NeedTypes},
		args[1:]...)
	if err != nil {
		return fmt.Errorf("load packages: %w", err)
	}
	var lines []string
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
		}
		if !slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			lines = append(lines, features(p.Types)...)
		}
	}
	slices.Sort(lines)
	_, err = fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}

// features returns the lines of one package.
func features(pkg *types.Package) []string {
	l := lister{pkg: pkg}
	for _, name := range pkg.Scope().Names() {
		object := pkg.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		switch object := object.(type) {
		case *types.Const:
			l.add("%s const %s = %s", name, l.text(object.Type()), object.Val().ExactString())
		case *types.Var:
			l.add("%s var %s", name, l.text(object.Type()))
		case *types.Func:
			l.add("%s %s", name, l.text(object.Type()))
		case *types.TypeName:
			l.addType(object)
		}
	}
	return l.lines
}

// lister collects the lines of one package.
type lister struct {
	pkg   *types.Package
	lines []string
}

func (l *lister) add(format string, args ...any) {
	l.lines = append(l.lines, strings.TrimPrefix(l.pkg.Path(), module)+"."+fmt.Sprintf(format, args...))
}

// addType adds a type with its fields and methods. An alias of an internal type has the fields and methods of that
// type.
func (l *lister) addType(object *types.TypeName) {
	name, t := object.Name(), object.Type()
	params := ""
	if generic, ok := t.(interface{ TypeParams() *types.TypeParamList }); ok {
		params = l.typeParams(generic.TypeParams())
	}
	switch underlying := t.Underlying().(type) {
	case *types.Struct:
		l.add("%s type%s struct", name, params)
		if types.Comparable(t) {
			l.add("%s is comparable", name)
		}
		for field := range underlying.Fields() {
			if field.Exported() {
				l.add("%s.%s field %s", name, field.Name(), l.text(field.Type()))
			}
		}
	case *types.Interface:
		l.add("%s type%s interface", name, params)
		var methods []string
		for method := range underlying.Methods() {
			methods = append(methods, method.Name())
		}
		sealed := slices.ContainsFunc(methods, func(method string) bool { return !token.IsExported(method) })
		// A generated gRPC client gains a method with each new RPC.
		if !sealed && !strings.HasSuffix(name, "ServiceClient") {
			l.add("%s is implemented by {%s}", name, strings.Join(methods, ", "))
		}
	default:
		l.add("%s type%s %s", name, params, l.text(underlying))
	}

	for selection := range types.NewMethodSet(t).Methods() {
		if method := selection.Obj(); method.Exported() {
			l.add("%s.%s %s", name, method.Name(), l.text(method.Type()))
		}
	}
	for selection := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if method := selection.Obj(); method.Exported() {
			l.add("(*%s).%s %s", name, method.Name(), l.text(method.Type()))
		}
	}
}

// text writes a type. A function type is written without the names of its parameters.
func (l *lister) text(t types.Type) string {
	signature, ok := t.(*types.Signature)
	if !ok {
		return types.TypeString(t, func(other *types.Package) string {
			if other == l.pkg {
				return ""
			}
			return other.Name()
		})
	}
	params := l.tuple(signature.Params())
	if signature.Variadic() {
		params[len(params)-1] = "..." + strings.TrimPrefix(params[len(params)-1], "[]")
	}
	text := fmt.Sprintf("func%s(%s)", l.typeParams(signature.TypeParams()), strings.Join(params, ", "))
	if results := l.tuple(signature.Results()); len(results) > 0 {
		text += " " + strings.Join(results, ", ")
	}
	return text
}

func (l *lister) tuple(tuple *types.Tuple) []string {
	var texts []string
	for variable := range tuple.Variables() {
		texts = append(texts, l.text(variable.Type()))
	}
	return texts
}

func (l *lister) typeParams(list *types.TypeParamList) string {
	if list.Len() == 0 {
		return ""
	}
	var texts []string
	for param := range list.TypeParams() {
		texts = append(texts, param.Obj().Name()+" "+l.text(param.Constraint()))
	}
	return "[" + strings.Join(texts, ", ") + "]"
}
