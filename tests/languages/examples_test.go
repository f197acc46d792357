package languages

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

// start starts a server and returns the address that stands in its first line. It is told to end with the test, and has
// to.
func start(t *testing.T, dir string, env []string, command ...string) (address string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), waitLimit)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, env
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		defer cancel()
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Errorf("%s: %v\n%s", command[0], err, stderr.String())
		}
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("the server says nothing: %v", err)
	}
	go func() { _, _ = io.Copy(io.Discard, out) }()
	return line[strings.Index(line, "http"):strings.LastIndex(line, "/")]
}

// ask sends a request, with a body if there is one, and returns the answer.
func ask(t *testing.T, url, body string) (status int, answer []byte) {
	t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	got, err := (&http.Client{Timeout: waitLimit}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer got.Body.Close() //nolint:errcheck // it was read
	answer, err = io.ReadAll(got.Body)
	if err != nil {
		t.Fatal(err)
	}
	return got.StatusCode, answer
}

// example copies an example to a directory of its own, with the npm package and its types beside it.
func example(t *testing.T, name string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	npm, err := filepath.Abs(filepath.Join("..", "..", "clients", "typescript"))
	if err != nil {
		t.Fatal(err)
	}
	types := filepath.Join(dir, "node_modules", "@types")
	for _, err := range []error{
		os.CopyFS(dir, os.DirFS(filepath.Join("..", "..", "examples", name))),
		os.RemoveAll(filepath.Join(dir, "node_modules")), os.MkdirAll(types, 0o700),
		os.Symlink(npm, filepath.Join(dir, "node_modules", "mobula")),
		os.Symlink(filepath.Join(npm, "node_modules", "@types", "node"), filepath.Join(types, "node")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.CommandContext(t.Context(), filepath.Join(npm, "node_modules", ".bin", "tsc"), "-p",
		dir).CombinedOutput(); err != nil {
		t.Fatalf("compile %s: %v\n%s", name, err, out)
	}
	return dir
}

func TestAWebServerInTypeScriptHasGoDraw(t *testing.T) {
	t.Parallel()
	long.Test(t, "it builds an example in several languages")
	_, env, _ := setUp(t)
	dir := example(t, filepath.Join("fractal", "web"))
	if err := build(filepath.Join(dir, "fractal"), "../../examples/fractal"); err != nil {
		t.Fatal(err)
	}
	url := start(t, dir, append(env, "PORT=0"), "node", "dist/server.js")
	status, picture := ask(t, url+"/?columns=101&rows=75", "")
	const head = 54 + 4*256
	if status != http.StatusOK || len(picture) != head+104*75 || string(picture[:2]) != "BM" {
		t.Fatalf("status %d, %d bytes", status, len(picture))
	}
	if middle, corner := picture[head+37*104+50], picture[head]; middle != 0 || corner < 200 {
		t.Errorf("the set's middle is %d and the corner %d", middle, corner)
	}
	if status, text := ask(t, url+"/?rows=-1", ""); status != http.StatusBadRequest ||
		!strings.Contains(string(text), "1 to 4096 pixels") {
		t.Errorf("a picture without rows: status %d, %s", status, text)
	}
}

// `make service-load-test` runs this example, because it needs torch.
func TestTheSearchServiceMatchesItsStubs(t *testing.T) {
	t.Parallel()
	_, env, python := setUp(t)
	example(t, filepath.Join("search", "web"))
	dir := filepath.Join("..", "..", "examples", "search")
	want, err := os.ReadFile(filepath.Join(dir, "model.json"))
	if err != nil {
		t.Fatal(err)
	}
	if got := run(t, dir, env, python, "-m", "mobula.gen",
		"model"); strings.TrimSpace(got) != strings.TrimSpace(string(want)) {
		t.Errorf("model.json is stale; the schema of model.py is:\n%s", got)
	}
}

func TestAServiceInGoAsksPythonAndTypeScript(t *testing.T) {
	t.Parallel()
	long.Test(t, "it builds an example in several languages")
	_, env, python := setUp(t)
	dir := example(t, "reviews")
	compiler, err := filepath.Abs(filepath.Join("..", "..", "clients", "typescript", "node_modules", "typescript"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(compiler, filepath.Join(dir, "node_modules", "typescript")); err != nil {
		t.Fatal(err)
	}
	for name, command := range map[string][]string{
		"sentiment.json": {python, "-m", "mobula.gen", "sentiment"},
		"text.json":      {"node", "node_modules/mobula/dist/gen-schema/main.js", "text.ts"},
	} {
		if want, err := os.ReadFile(filepath.Join(dir, name)); err != nil || strings.TrimSpace(run(t, dir,
			append(env, "PYTHONPATH="+dir), command...)) != strings.TrimSpace(string(want)) {
			t.Errorf("%s is not what %s says: %v", name, strings.Join(command, " "), err)
		}
	}
	run(t, dir, env, "node", "node_modules/mobula/dist/gen-schema/main.js", "--beside", "text.ts")
	if err := build(filepath.Join(dir, "reviews"), "../../examples/reviews"); err != nil {
		t.Fatal(err)
	}
	url := start(t, dir, append(env, "PYTHONPATH="+dir), "./reviews", "127.0.0.1:0")
	status, answer := ask(t, url+"/", "The tea is wonderful! It broke after a week.")
	var verdicts []struct {
		Sentence string
		Good     float64
		Because  []string
	}
	if err := json.Unmarshal(answer, &verdicts); status != http.StatusOK || err != nil || len(verdicts) != 2 {
		t.Fatalf("status %d, %v, %s", status, err, answer)
	}
	if v := verdicts[0]; v.Sentence != "The tea is wonderful!" || v.Good < 0.5 || len(v.Because) != 3 {
		t.Errorf("%+v", v)
	}
	if v := verdicts[1]; v.Sentence != "It broke after a week." || v.Good > 0.5 {
		t.Errorf("%+v", v)
	}
	if status, _ := ask(t, url+"/", strings.Repeat("long ", 20_000)); status != http.StatusRequestEntityTooLarge {
		t.Errorf("a review that is too long: status %d", status)
	}
}
