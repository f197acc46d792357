package integration

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

// noteIsKilled is a task that would return, but is cancelled by force.
const noteIsKilled = "is killed"

func TestIsolatedTasksWithoutRetriesFailOnlyByTheirOwnFault(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		ctx := harness.Open(t)
		seeds := long.Size(1, uint64(10))
		for seed := range seeds {
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
				checkRandomNotes(ctx, t, rand.New(rand.NewPCG(seed, 0)))
			})
		}
	})
}

// checkRandomNotes runs tasks of which a few crash or are cancelled. Each other task must run once and have its value.
func checkRandomNotes(ctx context.Context, t *testing.T, chance *rand.Rand) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "runs")
	behaviours, refs := make([]string, 2000), make([]mobula.Ref[int], 2000)
	for i := range refs {
		if chance.IntN(80) == 0 {
			behaviours[i] = []string{work.NoteCrashes, work.NoteIsStuck, noteIsKilled, noteIsKilled}[chance.IntN(4)]
		}
		refs[i] = work.NoteRemote(ctx, path, i, behaviours[i], mobula.MaxRetries(0))
	}
	for i, behaviour := range behaviours {
		if behaviour == work.NoteIsStuck || behaviour == noteIsKilled {
			near := refs[max(0, i-chance.IntN(30)):][:1] // so that the cancellation races with the task
			_, _, err := mobula.Wait(ctx, near, 1, 100*time.Millisecond)
			if err := errors.Join(err, mobula.CancelForce(refs[i])); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i, ref := range refs {
		switch behaviours[i] {
		case work.NoteCrashes:
			harness.Fails(t, ref, mobula.WorkerCrashed)
		case work.NoteIsStuck:
			harness.Fails(t, ref, mobula.Cancelled)
		case noteIsKilled:
			if _, err := ref.Get(ctx); err != nil {
				harness.HasKind(t, err, mobula.Cancelled)
			}
		default:
			if got := harness.Get(t, ref); got != i {
				t.Errorf("task %d returns %d", i, got)
			}
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	runs := make(map[string]int)
	for number := range strings.FieldsSeq(string(text)) {
		runs[number]++
	}
	for i, behaviour := range behaviours {
		if n := runs[strconv.Itoa(i)]; n > 1 || n == 0 && behaviour == "" {
			t.Errorf("task %d has run %d times", i, n)
		}
	}
}
