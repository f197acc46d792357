package languages

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

// The cases are in ends.py. Each has its own cluster, with one actor of each language.
func TestOnlyARequestDeletesTheStateOfAnActor(t *testing.T) {
	t.Parallel()
	long.Test(t, "it starts about twenty clusters")
	dir, env, python := setUp(t)
	addTools(t, dir)
	support, err := filepath.Abs(filepath.Join("..", "..", "clients", "python", "tests"))
	if err != nil {
		t.Fatal(err)
	}
	env = append(env, "PYTHONPATH="+dir+string(filepath.ListSeparator)+support)
	t.Log(runFor(t, 8*time.Minute, dir, env, python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-p", "no:asyncio",
		"ends.py"))
}
