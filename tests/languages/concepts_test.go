package languages

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/newuser/module"
)

// pageStep matches a file that a page shows, or a script for this test with the output below it.
var pageStep = regexp.MustCompile("(?s)<!-- file: (\\S+) -->\n```\\w+\n(.*?)```" +
	"|<!-- tested: tests/languages/concepts_test.go -->\n```sh\n(.*?)```(?:\n```text\n(.*?)```)?")

func TestTheConceptPagesOnLanguagesCanBeFollowed(t *testing.T) {
	t.Parallel()
	for _, page := range []string{"languages.md", "calls-between-languages.md"} {
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			m, variables := projectOfAllLanguages(t)
			text, err := os.ReadFile(filepath.Join(m.Repository, "docs", "concepts", page))
			if err != nil {
				t.Fatal(err)
			}
			scripts := 0
			for _, step := range pageStep.FindAllStringSubmatch(string(text), -1) {
				name, content, script, output := step[1], step[2], step[3], step[4]
				if name != "" {
					m.Write(t, name, content)
					continue
				}
				scripts++
				// With -e, bash would continue after a failure on the left side of &&.
				r := m.Run(t, "", variables, "bash", "-euo", "pipefail", "-c", strings.ReplaceAll(script, " && ", "\n"))
				if r.Err != nil {
					t.Fatalf("%s: %v\n%s%s", script, r.Err, r.Stdout, r.Stderr)
				}
				if output != "" && r.Stdout != output {
					t.Errorf("%sprints %q, and the page shows %q\n%s", script, r.Stdout, output, r.Stderr)
				}
			}
			if blocks := strings.Count(string(text), "```sh\n"); scripts == 0 || scripts != blocks {
				t.Errorf("%d of the page's %d scripts have run", scripts, blocks)
			}
		})
	}
}

// projectOfAllLanguages returns a user's Go module that is also a TypeScript project. The variables activate the Python
// environment.
func projectOfAllLanguages(t *testing.T) (*module.Module, []string) {
	t.Helper()
	_, env, python := setUp(t)
	m := module.New(t)
	m.Write(t, "package.json", `{"type": "module"}`)
	m.Write(t, "tsconfig.json", `{"compilerOptions": {"module": "nodenext", "target": "es2022", "types": ["node"], `+
		`"strict": true, "skipLibCheck": true}}`)
	// npm would make the package's command executable. The file in the checkout need not be.
	const command = "node_modules/.bin/mobula-gen"
	m.Write(t, command, "#!/bin/sh\nexec node node_modules/mobula/dist/gen-schema/main.js \"$@\"\n")
	if err := os.Chmod(filepath.Join(m.Dir, command), 0o700); err != nil {
		t.Fatal(err)
	}
	client := filepath.Join(m.Repository, "clients", "typescript")
	links := map[string]string{"mobula": client}
	for _, name := range []string{"typescript", "@types", ".bin/tsc"} {
		links[name] = filepath.Join(client, "node_modules", name)
	}
	for name, target := range links {
		if err := os.Symlink(target, filepath.Join(m.Dir, "node_modules", name)); err != nil {
			t.Fatal(err)
		}
	}
	variables := slices.DeleteFunc(env, func(v string) bool { return !strings.HasPrefix(v, "MOBULA_BINARY=") })
	path := "PATH=" + filepath.Dir(python) + string(os.PathListSeparator) + os.Getenv("PATH")
	return m, append(variables, path, "npm_config_offline=true")
}
