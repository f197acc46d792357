package contract

import "strings"

// SameClass reports whether two actor classes have the same name apart from their modules. A release may move a class
// to another module, while the programs of the earlier release still call it by its earlier name.
//
// The names have the forms "example.com/shop.Cart" in Go, "shop.Cart" in Python, and "./shop.js#Cart" in TypeScript.
func SameClass(a, b string) bool { return withoutModule(a) == withoutModule(b) }

func withoutModule(class string) string {
	if _, name, ok := strings.CutLast(class, "#"); ok {
		return name
	}
	return class[strings.LastIndexByte(class, '.')+1:]
}
