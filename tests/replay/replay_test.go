package replay

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

var delve = flag.String("delve", "", "the dlv program; make debugger-test sets it")

const (
	variable = "MOBULA_SAVE_FAILED_TASKS"
	sample   = "../vectors/saved-tasks/go-1.task"
)

func TestMain(m *testing.M) {
	fixed = true
	os.Exit(fixture.Isolated(m.Run))
}

func start(t *testing.T, options ...mobula.InitOption) (context.Context, func()) {
	t.Helper()
	ctx, stop, err := mobula.Init(t.Context(),
		append(options, mobula.WithAddress(""), mobula.WithCPUs(1), mobula.WithStoreBytes(64<<20))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return ctx, stop
}

func put[T any](ctx context.Context, t *testing.T, v T) mobula.Ref[T] {
	t.Helper()
	ref, err := mobula.Put(ctx, v)
	if err != nil {
		t.Fatal(err)
	}
	return ref
}

// expect returns the last group of a pattern that the error must match.
func expect(t *testing.T, err error, pattern string) string {
	t.Helper()
	found := regexp.MustCompile(pattern).FindStringSubmatch(fmt.Sprint(err))
	if found == nil {
		t.Fatalf("the error is %v, want %s", err, pattern)
	}
	return found[len(found)-1]
}

const savedAs = `saved for replay on node \w+ \(.*?\) as (\S+\.task)`

func TestReplayGetsTheArgumentsOfTheFailedAttempt(t *testing.T) {
	t.Setenv(variable, t.TempDir())
	ctx, stop := start(t)
	random, digests := rand.NewChaCha8([32]byte{1}), map[string]string{}
	for i := range 12 {
		name, data, counts := fmt.Sprint(random.Uint64()), make([]byte, random.Uint64()%(1<<(2*i))),
			map[string]int{"n": i}
		_, _ = random.Read(data)
		want := Digest(name, bytes.Clone(data), maps.Clone(counts)).Error()
		argument := mobula.Val(data)
		if i%2 == 0 {
			argument = put(ctx, t, data)
		}
		_, err := DigestRefs(ctx, mobula.Val(name), argument, mobula.Val(counts)).Get(ctx)
		digests[expect(t, err, want+".*"+savedAs)] = want
	}
	stop()
	for path, want := range digests {
		_, err := mobula.Replay(t.Context(), path)
		expect(t, err, "^"+want+"$")
		if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
			t.Errorf("the file is %v, %v", info, err)
		}
	}
}

func TestOnlyFirstFailuresAreSavedAndACorrectionReturnsResults(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ctx, stop := start(t, mobula.WithWorkerEnv(variable, dir))
	text, _ := AttemptRemote(ctx, "text", mobula.MaxRetries(1), mobula.RetryErrors())
	_, err := text.Get(ctx)
	results := map[string][]any{expect(t, err, savedAs): {"text", 1}}
	_, err = DigestRefs(ctx, text, mobula.Val([]byte{}), mobula.Val(map[string]int{})).Get(ctx)
	expect(t, err, "not fixed")
	_, err = ParentRemote(ctx).Get(ctx)
	expect(t, err, savedAs)
	_, err = HoldRemote(ctx, []mobula.Ref[int]{put(ctx, t, 1)}).Get(ctx)
	expect(t, err, "holds 1.*not saved for replay: .*refs")
	for _, err := range CountRemote(ctx, 2).All(ctx) {
		if err != nil {
			results[expect(t, err, savedAs)] = []any{0, 1}
		}
	}
	stop()
	if files, err := os.ReadDir(dir); len(files) != 3 {
		t.Errorf("the files are %v (%v), want those of Attempt, Parent's child and Count", files, err)
	}
	for path, want := range results {
		if got, err := mobula.Replay(t.Context(), path); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Replay = %v, %v; want %v", got, err, want)
		}
	}
}

func TestFailureToSaveKeepsTheError(t *testing.T) {
	t.Parallel()
	ctx, _ := start(t, mobula.WithWorkerEnv(variable, filepath.Join(write(t, nil), "below")))
	_, err := DigestRemote(ctx, "", nil, nil).Get(ctx)
	expect(t, err, "digest .*not saved for replay: .*not a directory")
}

func write(t *testing.T, data []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestStoredSampleReplays(t *testing.T) {
	t.Parallel()
	_, err := mobula.Replay(t.Context(), sample)
	expect(t, err, Digest("sample", []byte{1, 2, 3}, map[string]int{"n": 4}).Error())
}

func TestUnsuitableFileIsRefused(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile(sample)
	if err != nil {
		t.Fatal(err)
	}
	with := func(old, replacement string) string {
		changed := bytes.Replace(data, []byte(old), []byte(replacement), 1)
		sum := sha256.Sum256(slices.Concat(changed[:32], changed[64:]))
		copy(changed[32:], sum[:])
		return write(t, changed)
	}
	for path, want := range map[string]string{
		write(t, data[:len(data)-1]):           "truncated",
		with("MOBULAT\x01", "MOBULAT\x02"):     "format 2",
		with(".Digest", ".Parent"):             "the signature of .*Parent has changed",
		with(".Digest", ".Absent"):             "not in this program",
		"../vectors/saved-tasks/python-1.task": "in a Python program",
		"replay.go":                            "not a saved task",
	} {
		_, err := mobula.Replay(t.Context(), path)
		expect(t, err, want)
		if _, ok := errors.AsType[*mobula.Error](err); !ok {
			t.Errorf("%v is a %T", err, err)
		}
	}
}

func TestDelveStopsInsideTheFunction(t *testing.T) {
	t.Parallel()
	if *delve == "" {
		t.Skip("make debugger-test runs this test")
	}
	program := filepath.Join(t.TempDir(), "replay.test")
	// The empty -ldflags restores the debug information.
	if output, err := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-gcflags=-N -l", "-ldflags=",
		"-o", program).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
	cmd := exec.CommandContext(t.Context(), *delve, "exec", "--allow-non-terminal-interactive", program, "--",
		"-test.run=TestStoredSampleReplays")
	cmd.Env = append(os.Environ(), "XDG_CONFIG_HOME="+t.TempDir(), "TERM=dumb", "DEBUGINFOD_URLS=")
	cmd.Stdin = strings.NewReader("break replay.Digest\ncontinue\nnext\nargs\nprint data\nstack\nexit\n")
	output, err := cmd.CombinedOutput()
	for _, want := range []string{`name = "sample"`, "[1,2,3]", "tests/replay.Digest", "mobula.Replay"} {
		if err != nil || !bytes.Contains(output, []byte(want)) {
			t.Fatalf("Delve did not print %s (%v):\n%s", want, err, output)
		}
	}
}
