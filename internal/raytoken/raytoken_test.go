package raytoken

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// emptyHome gives the test a home directory and an environment without a token.
func emptyHome(t *testing.T) string {
	t.Helper()
	home := t.TempDir()
	t.Setenv("HOME", home)
	for _, name := range []string{Variable, PathVariable, ModeVariable} {
		t.Setenv(name, "")
	}
	return home
}

func TestVariableComesBeforeTheNamedFileAndThatBeforeTheHome(t *testing.T) { //nolint:paralleltest // it sets variables
	named := filepath.Join(emptyHome(t), "named")
	if _, err := Find(); !errors.Is(err, ErrNotFound) {
		t.Fatalf("got %v", err)
	}
	created, _, err := FindOrCreate()
	if err := errors.Join(err, os.WriteFile(named, []byte("\ufeff from the file\r\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ variable, value, want string }{
		{ModeVariable, "token", created.Value}, {PathVariable, named, "from the file"},
		{Variable, "from the variable", "from the variable"},
		{ModeVariable, "DISABLED", ""},
	} {
		t.Setenv(step.variable, step.value)
		if got, err := ForClient(); got != step.want || err != nil {
			t.Errorf("with %s: %q, %v", step.variable, got, err)
		}
	}
}

func TestUnusableFileIsAnErrorThatDoesNotShowTheToken(t *testing.T) {
	named := filepath.Join(emptyHome(t), "named")
	t.Setenv(PathVariable, named)
	for _, content := range []string{"\n", "hush\nhush", strings.Repeat("hush", 2*maxLength)} {
		if err := os.WriteFile(named, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, err := FindOrCreate(); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("%.20q: %v", content, err)
		}
	}
}

func TestConcurrentCreatorsGetOneToken(t *testing.T) { //nolint:paralleltest // it sets variables
	emptyHome(t)
	var (
		tokens   [8]Token
		creators atomic.Int32
		all      sync.WaitGroup
	)
	for i := range tokens {
		all.Go(func() {
			token, created, err := FindOrCreate()
			if tokens[i] = token; err != nil {
				t.Error(err)
			} else if created {
				creators.Add(1)
			}
		})
	}
	all.Wait()
	for _, token := range tokens {
		if token != tokens[0] || len(token.Value) < MinLength || creators.Load() != 1 {
			t.Fatalf("%d creators, and the tokens %v", creators.Load(), tokens)
		}
	}
}
