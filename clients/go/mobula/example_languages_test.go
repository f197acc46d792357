//go:build !mobula_thin

package mobula_test

import (
	"fmt"
	"os"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// The modules tools.py and tools.js are in testdata. TestMain copies them to the working directory.

func ExamplePythonFunction() {
	mean := mobula.PythonFunction[float64]("statistics", "fmean")
	fmt.Println(mean.Remote(ctx, []int{1, 2, 6}).Get(ctx))
	// Output:
	// 3 <nil>
}

func ExamplePythonFunc_Remote() {
	sqrt := mobula.PythonFunction[float64]("math", "sqrt")
	nine := sqrt.Remote(ctx, 81)
	fmt.Println(sqrt.Remote(ctx, nine).Get(ctx)) // The function receives the value of the ref.
	_, err := sqrt.Remote(ctx, -1).Get(ctx)
	fmt.Println(kind(err))
	// Output:
	// 3 <nil>
	// TaskFailed
}

func ExamplePythonFunc_With() {
	getenv := mobula.PythonFunction[string]("os", "getenv")
	fmt.Println(getenv.With(mobula.Env("MODE", "fast")).Remote(ctx, "MODE").Get(ctx))
	// Output:
	// fast <nil>
}

func ExamplePythonFunc_Stream() {
	// The function count in tools.py yields the numbers from 1 to n.
	for n, err := range mobula.PythonFunction[int]("tools", "count").Stream(ctx, 2).All(ctx) {
		fmt.Println(n, err)
	}
	// Output:
	// 1 <nil>
	// 2 <nil>
}

func ExampleNewPythonClass() {
	counter := mobula.NewPythonClass("tools", "Counter").Remote(ctx, 10)
	add := mobula.PythonMethod[int](counter, "add")
	fmt.Println(add.Remote(ctx, 5).Get(ctx))
	check(mobula.Kill(counter))
	// Output:
	// 15 <nil>
}

func ExamplePythonClass_Get() {
	class := mobula.NewPythonClass("tools", "Counter")
	created := class.With(mobula.Name("visits")).Remote(ctx, 10)
	check(created.WaitReady(ctx))
	found := must(class.Get(ctx, "visits"))
	fmt.Println(mobula.PythonMethod[int](found, "add").Remote(ctx, 1).Get(ctx))
	check(mobula.Kill(created))
	// Output:
	// 11 <nil>
}

func ExampleTypeScriptFunction() {
	words := mobula.TypeScriptFunction[[]string]("./tools.js", "words")
	fmt.Printf("%q\n", must(words.Remote(ctx, "one two").Get(ctx)))
	// Output:
	// ["one" "two"]
}

func ExampleNewTypeScriptClass() {
	counter := mobula.NewTypeScriptClass("./tools.js", "Counter").Remote(ctx, 10)
	add := mobula.TypeScriptMethod[int](counter, "add")
	fmt.Println(add.Remote(ctx, 5).Get(ctx))
	check(mobula.Kill(counter))
	// Output:
	// 15 <nil>
}

func ExampleProgramFunction() {
	program := must(os.Executable()) // This is usually the path of another Go program.
	square := mobula.ProgramFunction[int](program,
		"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo.Square")
	fmt.Println(square.Remote(ctx, 8).Get(ctx))
	// Output:
	// 64 <nil>
}
