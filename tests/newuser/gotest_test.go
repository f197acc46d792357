package newuser

import (
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/newuser/module"
)

const countSource = `package count

import "sync"

` + generateLine + `

//mobula:remote
func Count(n int) (total int) {
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() { total++ })
	}
	wg.Wait()
	return total
}

//mobula:actor
type Counter struct{}

func (*Counter) One() int { return 1 }
`

const countTests = `package count

import (
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

func TestClean(t *testing.T) {
	ctx, stop, err := mobula.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	if _, err := CountRefs(ctx, NewCounterRemote(ctx).OneRemote(ctx)).Get(ctx); err != nil {
		t.Fatal(err)
	}
}

func TestRaceWithCheckedResult(t *testing.T) {
	ctx, stop, err := mobula.Init(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	if _, err := CountRemote(ctx, 64).Get(ctx); err != nil {
		t.Error("the call failed:", err)
	}
}

func TestRaceWithIgnoredResult(t *testing.T) {
	ctx, stop, err := mobula.Init(t.Context(), mobula.WithOutput(nil))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	_, _ = CountRemote(ctx, 64).Get(ctx)
}
`

func TestGoTestIncludesWorkers(t *testing.T) {
	t.Parallel()
	long.Test(t, "it links tests with coverage and with the race detector")
	m := module.New(t)
	m.Write(t, "count.go", countSource)
	m.Write(t, "count_test.go", countTests)
	m.Go(t, "generate", "./...")

	m.Go(t, "test", "-vet=off", "-ldflags=-w", "-count=1", "-run=TestClean", "-coverprofile=profile", ".")
	blocks := 0
	for line := range strings.Lines(m.Read(t, "profile")) {
		if strings.Contains(line, "/count.go:") {
			if blocks++; strings.HasSuffix(line, " 0\n") {
				t.Errorf("a worker has run a block that is not covered: %s", line)
			}
		}
	}
	if blocks == 0 {
		t.Error("the coverage profile lacks count.go")
	}

	// The race detector needs cgo, which make turns off. Without -trimpath, Go reuses the other race tests' packages.
	if r := m.Run(t, "", []string{"CGO_ENABLED=1"}, "go", "test", "-vet=off", "-ldflags=-w", "-trimpath=false", "-race",
		"-c", "-o", "count.test", "."); r.Err != nil {
		t.Fatalf("build the test with the race detector: %v\n%s%s", r.Err, r.Stdout, r.Stderr)
	}
	for test, want := range map[string]string{
		"TestClean": "", "TestRaceWithCheckedResult": "the call failed", "TestRaceWithIgnoredResult": "count.go:",
	} {
		r := m.Run(t, "", []string{"GORACE=atexit_sleep_ms=0"}, "./count.test", "-test.run="+test)
		if out := r.Stdout + r.Stderr; (r.Err != nil) != (want != "") || !strings.Contains(out, want) {
			t.Errorf("%s: %v, want %q in the output:\n%s", test, r.Err, want, out)
		}
	}
}
