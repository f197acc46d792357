package newuser

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/newuser/module"
)

// publicPackages returns the public packages of the Go client, each with all packages that it links.
func publicPackages(t *testing.T, m *module.Module, flags ...string) map[string][]string {
	t.Helper()
	packages := make(map[string][]string)
	list := slices.Concat([]string{"list", "-f", `{{.ImportPath}} {{join .Deps " "}}`}, flags)
	// The repository expands the pattern. In the user's module, Go would load the whole module graph for it, and the
	// module cache may lack the modules that only other systems need.
	names := strings.Fields(m.Go(t, "-C", m.Repository, "list", "-mod=readonly", "./clients/go/..."))
	for line := range strings.Lines(m.Go(t, append(list, names...)...)) {
		if paths := strings.Fields(line); !strings.Contains(paths[0], "/internal/") {
			packages[paths[0]] = paths[1:]
		}
	}
	if packages[module.Path+"/clients/go/mobula"] == nil {
		t.Fatalf("the public packages are %v", packages)
	}
	return packages
}

func TestImportingMobulaChangesNoGlobalState(t *testing.T) {
	t.Parallel()
	m := module.New(t)
	if err := os.CopyFS(m.Dir, os.DirFS(filepath.Join("testdata", "imports"))); err != nil {
		t.Fatal(err)
	}
	m.Write(t, "late/go.mod", "module github.com/zoe/late\n\ngo 1.26\n")
	m.Go(t, "mod", "edit", "-require=github.com/zoe/late@v0.0.0", "-replace=github.com/zoe/late=./late")
	without := m.Go(t, "run", ".")
	if !strings.Contains(without, "GET / 201\nPOST / 202\nGET /h2 203\nPUT /debug/requests 405\n") {
		t.Fatalf("without Mobula, the program prints\n%s", without)
	}
	var imports strings.Builder
	for path := range publicPackages(t, m) {
		fmt.Fprintf(&imports, "import _ %q\n", path)
	}
	m.Write(t, "imports.go", "package main\n\n"+imports.String())
	if with := m.Go(t, "run", "."); with != without {
		t.Errorf("with Mobula, the program prints\n%s\nand without it\n%s", with, without)
	}
}

// The program above links all packages together, so it would not notice that one of them alone adds routes.
func TestNoPublicPackageLinksDebugPagesOnItsOwn(t *testing.T) {
	t.Parallel()
	m := module.New(t)
	const pages, remover = "golang.org/x/net/trace", module.Path + "/clients/go/mobula/internal/defaultmux"
	for path, links := range publicPackages(t, m) {
		if slices.Contains(links, "expvar") || slices.Contains(links, "net/http/pprof") ||
			slices.Contains(links, pages) && !slices.Contains(links, remover) {
			t.Errorf("%s links a package that adds routes to http.DefaultServeMux", path)
		}
	}
	for path, links := range publicPackages(t, m, "-tags=grpcnotrace") {
		if slices.Contains(links, pages) {
			t.Errorf("%s links %s although the tag grpcnotrace is set", path, pages)
		}
	}
}
