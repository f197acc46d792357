package usermodule

// With -trimpath, the key of a compiled package includes the version of its module. So Go compiles Mobula's packages
// again for users' modules, although it has compiled them for the repository. All users' modules share that second
// copy, and they also share what go vet has found out about each dependency.
//
// But a go command does not wait for a result on which another go command is working. If the cache is empty, each of
// several parallel tests would do all of that work. The functions below do it once, while the other tests wait.

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/dirlock"
)

// CompileClient puts the Go client into the build cache. Call it before a test compiles a user's module.
func CompileClient(tb testing.TB) {
	tb.Helper()
	compileClient.run(tb, "build", ".")
}

// VetClient puts what go vet needs to know about the Go client into the build cache. Call it before a test vets a
// user's module.
func VetClient(tb testing.TB) {
	tb.Helper()
	CompileClient(tb)
	vetClient.run(tb, "vet", ".")
}

// BuildGenerator puts the program that "go tool mobula-gen" runs into the build cache. go tool ignores the build
// flags in GOFLAGS. So if the tests have -trimpath, it compiles all of the generator's dependencies again, including
// the standard library.
func BuildGenerator(tb testing.TB) {
	tb.Helper()
	buildGenerator.run(tb, "tool", "-n", "mobula-gen")
}

var compileClient, vetClient, buildGenerator command

// source imports what every package with stubs and tests imports.
const source = `package cache

import (
	_ "testing"

	_ "` + Mobula + `/clients/go/mobula"
	_ "` + Mobula + `/clients/go/mobula/stub"
)
`

// command is a go command that runs once in a process.
type command struct {
	once sync.Once
	// The fields below are written only inside once.Do.
	output []byte
	err    error
}

// run runs the command in a new module, unless it has run before. If the command has failed, run fails the test.
func (c *command) run(tb testing.TB, args ...string) {
	tb.Helper()
	c.once.Do(func() {
		dir := tb.TempDir()
		Write(tb, dir, "example.com/cache")
		write(tb, dir, "cache.go", source)
		cmd := exec.CommandContext(tb.Context(), "go", args...)
		// Go's tools are faster if they collect garbage less often. The setting is no part of a key in the cache.
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOGC=400", "GOWORK=off", "GOOS=", "GOARCH=")
		lock := filepath.Join(Repository(tb), "tests", "framework", "usermodule")
		dirlock.Do(tb, lock, func() { c.output, c.err = cmd.CombinedOutput() })
	})
	if c.err != nil {
		tb.Fatalf("fill the build cache with go %s: %v\n%s", strings.Join(args, " "), c.err, c.output)
	}
}
