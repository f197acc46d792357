package docs

// The guides to Go show declarations and statements without the program around them. Linking a program takes seconds,
// so all blocks of a page that name this file in their mark become one program:
//
//   - A block of declarations goes to the top level.
//   - A block of statements becomes the body of a function that returns an error. It can use the context ctx from Init.
//   - A block of text directly below a block of statements is what those statements must print.

import (
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/newuser/module"
)

const guidesTest = "tests/docs/guides_test.go"

// guideImports lists the packages that the blocks may use, besides those that testdata/guide.go.txt imports.
var guideImports = []string{
	"errors", "image", "iter", "log/slog", "math/big", "os", "slices", "strconv", "strings", "sync", "time",
}

// step is a block of statements with the output that the page shows for it.
type step struct {
	block
	output string
}

func TestTheGuidesToGoPrintWhatTheyShow(t *testing.T) {
	t.Parallel()
	for _, page := range documents(t) {
		text := read(t, page)
		if !strings.Contains(text, "<!-- tested: "+guidesTest+" -->") {
			continue
		}
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			all, err := blocks(text)
			if err != nil {
				t.Fatal(err)
			}
			declarations, steps := splitGuide(t, all)
			m := module.New(t)
			m.Write(t, "main.go", guideProgram(t, declarations, steps))
			r := m.Run(t, "", nil, "bash", "-c", "go tool mobula-gen . && go run .")
			if r.Err != nil {
				t.Fatalf("%v\n%s%s", r.Err, r.Stdout, r.Stderr)
			}
			printed := strings.Split(r.Stdout, "\x00")
			if len(printed) != len(steps)+1 {
				t.Fatalf("the program finished %d of %d blocks\n%s", len(printed)-1, len(steps), r.Stderr)
			}
			for i, s := range steps {
				if printed[i] != s.output {
					t.Errorf("%s:%d printed\n%s\nand the page shows\n%s", page, s.line, printed[i], s.output)
				}
			}
		})
	}
}

// splitGuide returns the declarations and the steps among the blocks of a page.
func splitGuide(t *testing.T, all []block) (declarations string, steps []step) {
	t.Helper()
	for i, b := range all {
		switch {
		case b.mark == "tested" && b.name == guidesTest:
			if _, err := parser.ParseFile(token.NewFileSet(), "", "package main\n"+b.text, 0); err == nil {
				declarations += "\n" + b.text
			} else {
				steps = append(steps, step{block: b})
			}
		case b.language == "text" && b.mark == "":
			if len(steps) == 0 || steps[len(steps)-1].line != all[i-1].line {
				t.Fatalf("line %d: this output does not follow a block of statements", b.line)
			}
			steps[len(steps)-1].output = b.text
		}
	}
	return declarations, steps
}

// guideProgram returns the source of a program that runs the steps, and prints a zero byte after each.
func guideProgram(t *testing.T, declarations string, steps []step) string {
	t.Helper()
	around, err := os.ReadFile("testdata/guide.go.txt")
	if err != nil {
		t.Fatal(err)
	}
	var calls, imports strings.Builder
	for _, s := range steps {
		fmt.Fprintf(&calls, "step(%d, func() error {\n%sreturn nil\n})\n", s.line, s.text)
	}
	for _, name := range guideImports {
		if regexp.MustCompile(`\b` + path.Base(name) + `\.[A-Z]`).MatchString(declarations + calls.String()) {
			fmt.Fprintf(&imports, "%q\n", name)
		}
	}
	fill := strings.NewReplacer("// IMPORTS\n", imports.String(), "// STEPS\n", calls.String())
	return fill.Replace(string(around)) + declarations
}
