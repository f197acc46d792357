//go:build !mobula_thin

package mobula_test

import (
	"context"
	"errors"
	"flag"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/cluster"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

// ctx carries the session that all examples share. Its cluster has a node with 2 CPUs in zone a, and a node with 1 CPU,
// 1 GPU and a disk in zone b.
var ctx context.Context

// address is that of the first node.
var address string

func TestMain(m *testing.M) {
	mobula.Takeover()
	os.Exit(fixture.Isolated(func() int { return runOnCluster(m) }))
}

// runOnCluster runs the tests and examples while their cluster and their session are open.
func runOnCluster(m *testing.M) int {
	check(os.Unsetenv(fixture.LeaseVariable))
	dir := setUpLanguages()
	nodes := must(cluster.Start(context.Background(),
		cluster.Node{CPUs: 2, Labels: map[string]string{"zone": "a"}},
		cluster.Node{
			CPUs: 1, GPUs: 1, Labels: map[string]string{"zone": "b"}, Resources: map[string]float64{"disk": 1},
		},
	))
	address = nodes.Address()
	shared, stop, err := mobula.Init(context.Background(), mobula.WithAddress(address))
	check(err)
	ctx = shared //nolint:fatcontext // It is set once.
	// The first tasks with Spread wait only a second for other nodes, and tasks may move while a worker starts. So both
	// nodes get a worker now.
	for _, zone := range []string{"a", "b"} {
		must(demo.InfoRemote(ctx, mobula.OnNode(nodeIn(zone))).Get(ctx))
	}
	code := m.Run()
	stop()
	check(nodes.Close())
	check(os.RemoveAll(dir))
	return code
}

// setUpLanguages changes to a new directory that has the modules of testdata and the npm package, and returns that
// directory. It skips the examples of a language whose client is not built in this checkout.
func setUpLanguages() string {
	root := must(filepath.Abs(filepath.Join("..", "..", "..")))
	python, npm := filepath.Join(root, ".venv", "bin", "python"), filepath.Join(root, "clients", "typescript")
	flag.Parse()
	skipExamplesWithout(python, "Python")
	skipExamplesWithout(filepath.Join(npm, "dist", "worker", "index.js"), "TypeScript")
	check(os.Setenv("MOBULA_PYTHON", python))
	dir := must(os.MkdirTemp("", "examples"))
	check(os.CopyFS(dir, os.DirFS("testdata")))
	check(os.Mkdir(filepath.Join(dir, "node_modules"), 0o700))
	check(os.Symlink(npm, filepath.Join(dir, "node_modules", "mobula")))
	check(os.Chdir(dir))
	return dir
}

// skipExamplesWithout adds the examples of a language to the flag -skip if a file is missing. An example cannot skip
// itself.
func skipExamplesWithout(file, language string) {
	if _, err := os.Stat(file); err == nil {
		return
	}
	log.Printf("skipping the %s examples because %s is missing: run make %s", language, file, strings.ToLower(language))
	pattern := "^Example.*" + language
	if others := flag.Lookup("test.skip").Value.String(); others != "" {
		pattern += "|" + others
	}
	check(flag.Set("test.skip", pattern))
}

func check(err error) {
	if err != nil {
		log.Panicf("%+v", err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// kind returns the kind of an error.
func kind(err error) mobula.ErrorKind {
	e, ok := errors.AsType[*mobula.Error](err)
	if !ok {
		log.Panicf("%v is not a *mobula.Error", err)
	}
	return e.Kind
}

// zoneOf returns the zone of the node on which a task ran.
func zoneOf(task mobula.Ref[mobula.TaskInfo]) string {
	id := must(task.Get(ctx)).NodeID
	for _, node := range must(mobula.ListNodes(ctx)) {
		if node.ID == id {
			return node.Labels["zone"]
		}
	}
	return ""
}

// nodeIn returns the id of the node in a zone.
func nodeIn(zone string) string {
	for _, node := range must(mobula.ListNodes(ctx)) {
		if node.Labels["zone"] == zone {
			return node.ID
		}
	}
	return ""
}
