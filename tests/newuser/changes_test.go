package newuser

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/newuser/module"
)

// generateLine is no directive here: go generate reads the lines of test files too, wherever they stand.
const generateLine = "//go:generate go tool mobula-gen ./..."

// shopMain asks a worker for prices. Those of the program's other files are added by their init functions.
const shopMain = `package main

import (
	"context"
	"fmt"
	"log"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

` + generateLine + `

var prices = map[string]int{}

// Price looks up.
//
//mobula:remote
func Price(what string) int { return prices[what] }

func main() {
	ctx, stop, err := mobula.Init(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	defer stop()
	for what := range prices {
		if n, err := PriceRemote(ctx, what).Get(ctx); n != 1 || err != nil {
			fmt.Println(what, n, err)
		}
	}
	fmt.Println(len(prices))
}
`

// shopTest does in tests what main does.
const shopTest = `package main

import (
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

func TestPrices(t *testing.T) {
	ctx, stop, err := mobula.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	for what := range prices {
		if n, err := PriceRemote(ctx, what).Get(ctx); n != 1 || err != nil {
			t.Error(what, n, err)
		}
	}
}
`

// priced is a file that adds the price of one thing.
func priced(what string) string {
	return "package main\n\nfunc init() { prices[\"" + what + "\"] = 1 }\n"
}

// generatedFiles returns the generated files of the module.
func generatedFiles(t *testing.T, m *module.Module) []string {
	t.Helper()
	var out []string
	err := filepath.WalkDir(m.Dir, func(path string, _ os.DirEntry, err error) error {
		if name, _ := filepath.Rel(m.Dir, path); strings.Contains(name, "mobula_") {
			out = append(out, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// asOld makes of the generated files what the first versions of the generator wrote.
func asOld(t *testing.T, m *module.Module) {
	t.Helper()
	for _, name := range generatedFiles(t, m) {
		text := strings.Replace(m.Read(t, name), "//go:build !generate\n\n", "", 1)
		if err := os.Remove(filepath.Join(m.Dir, name)); err != nil {
			t.Fatal(err)
		}
		m.Write(t, strings.Replace(name, "zz_", "", 1), text)
	}
}

func TestEveryInitRunsBeforeTheFirstTask(t *testing.T) {
	t.Parallel()
	long.Test(t, "it links four programs")
	m := module.New(t)
	m.Write(t, "main.go", shopMain)
	m.Write(t, "main_test.go", shopTest)
	for _, name := range []string{"apple", "pear", "zebra", "zzz_linux", "zzz_test", "Übung"} {
		m.Write(t, name+".go", priced(name))
	}
	m.Go(t, "generate", "./...")
	if got := m.Go(t, "run", "."); got != "5\n" {
		t.Errorf("the program printed %q, want 5", got)
	}
	m.Go(t, "test", "./...")

	t.Log("a file that comes later than the generated one")
	m.Write(t, "Übungen.go", priced("late"))
	r := m.Run(t, "", nil, "go", "run", ".")
	if r.Err != nil || r.Stdout != "late 0 <nil>\n6\n" || !strings.Contains(r.Stderr, "run go generate") {
		t.Errorf("with a file that was added since: %v\n%s%s", r.Err, r.Stdout, r.Stderr)
	}
	m.GoFails(t, "func init", "tool", "mobula-gen", "check", "./...")
	m.Go(t, "generate", "./...")
	if r := m.Run(t, "", nil, "go", "run", "."); r.Err != nil || r.Stdout != "6\n" || r.Stderr != "" {
		t.Errorf("after go generate: %v\n%s%s", r.Err, r.Stdout, r.Stderr)
	}
}

func TestFilesOfEarlierVersionsWorkAndAreReplaced(t *testing.T) {
	t.Parallel()
	long.Test(t, "it links six programs")
	m := module.New(t)
	m.Write(t, "main.go", shopMain)
	m.Write(t, "main_test.go", shopTest)
	m.Write(t, "apple.go", priced("apple"))
	m.Go(t, "generate", "./...")
	asOld(t, m)
	if r := m.Run(t, "", nil, "go", "run", "."); r.Err != nil || r.Stdout != "1\n" || r.Stderr != "" {
		t.Errorf("with the old files: %v\n%s%s", r.Err, r.Stdout, r.Stderr)
	}
	m.Go(t, "test", "./...")
	m.Write(t, "pear.go", priced("pear"))
	for range 2 {
		m.Go(t, "generate", "./...")
		m.Go(t, "tool", "mobula-gen", "check", "./...")
		if got := m.Go(t, "run", "."); got != "2\n" {
			t.Errorf("the program printed %q, want 2", got)
		}
		m.Go(t, "test", "./...")
	}
	if got := strings.Join(generatedFiles(t, m),
		" "); got != "mobula_gen.go zz_mobula_main_gen.go zz_mobula_main_gen_test.go" {
		t.Errorf("there are %s", got)
	}
}

func TestProgramsOfEarlierVersionsMayLeaveUnexportedFieldsBehind(t *testing.T) {
	t.Parallel()
	m := module.New(t)
	m.Write(t, "main.go", hiddenMain)
	m.Go(t, "generate", "./...")
	if r := m.Run(t, "", nil, "go", "run", "."); r.Err != nil || !strings.Contains(r.Stdout, "would be lost") {
		t.Errorf("with new files: %v\n%s%s", r.Err, r.Stdout, r.Stderr)
	}
	asOld(t, m)
	r := m.Run(t, "", nil, "go", "run", ".")
	if r.Err != nil || r.Stdout != "{7 0} <nil>\n" || !strings.Contains(r.Stderr, "hits") ||
		!strings.Contains(r.Stderr, "run go generate") {
		t.Errorf("with old files: %v\n%s%s", r.Err, r.Stdout, r.Stderr)
	}
}

// hiddenMain puts a struct whose unexported field holds something.
const hiddenMain = `package main

import (
	"context"
	"fmt"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

` + generateLine + `

type page struct {
	Number int
	hits   int
}

// Open opens a page.
//
//mobula:remote
func Open() {}

func main() {
	ctx, stop, err := mobula.Init(context.Background())
	if err != nil {
		panic(err)
	}
	defer stop()
	ref, err := mobula.Put(ctx, page{7, 1})
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(ref.Get(ctx))
}
`

func TestGenerateFollowsWhatIsRemoved(t *testing.T) {
	t.Parallel()
	const work = "// Package work works.\npackage work\n\n// Do does.\n//\n//mobula:remote\nfunc Do() {}\n\n" +
		"// A acts.\n//\n//mobula:actor\ntype A struct{}\n"
	const test = "package work\n\nimport \"testing\"\n\nfunc TestNothing(*testing.T) {}\n"
	const program = "package main\n\nimport _ \"example.com/app/tests\"\n\nfunc main() {}\n"
	for _, old := range []bool{false, true} {
		t.Run(map[bool]string{false: "", true: "of earlier versions"}[old], func(t *testing.T) {
			t.Parallel()
			if old {
				long.Test(t, "it runs the generator four more times")
			}
			m := module.New(t)
			m.Write(t, "main.go", program+"\n//go:generate go tool mobula-gen ./...\n")
			m.Write(t, "cmd/main.go", program)
			for _, what := range []string{"all", "actor", "tests", "files", "name"} { // what goes from each package
				m.Write(t, what+"/work.go", work)
				m.Write(t, what+"/work_test.go", test)
			}
			m.Go(t, "generate", "./...")
			if old {
				asOld(t, m)
			}
			m.Replace(t, "all/work.go", "//mobula:remote\n", "")
			m.Replace(t, "all/work.go", "//mobula:actor\n", "")
			m.Replace(t, "actor/work.go", "//mobula:actor\n", "")
			m.Replace(t, "name/work.go", "package work\n", "package labour\n")
			m.Replace(t, "name/work_test.go", "package work\n", "package labour\n")
			m.Write(t, "cmd/main.go", "package cmd\n")
			for _, name := range []string{"tests/work_test.go", "files/work.go", "files/work_test.go"} {
				if err := os.Remove(filepath.Join(m.Dir, name)); err != nil {
					t.Fatal(err)
				}
			}
			m.Go(t, "generate", "./...")
			m.Go(t, "tool", "mobula-gen", "check", "./...")
			m.Vet(t)
			m.Go(t, "generate", "./...") // removes what had to stay for the first
			const want = "actor/mobula_gen.go actor/zz_mobula_main_gen_test.go name/mobula_gen.go " +
				"name/zz_mobula_main_gen_test.go " +
				"tests/mobula_gen.go zz_mobula_main_gen.go"
			if got := strings.Join(generatedFiles(t, m), " "); got != want {
				t.Errorf("left are\n%s, want\n%s", got, want)
			}
		})
	}
}
