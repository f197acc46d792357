package integration

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/integration/model"
	"github.com/mobula-dev/mobula/tests/integration/tools"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen -go . ../../clients/python/tests/schemas/model.json ../../clients/typescript/test/schemas/tools.json

func TestTypedStubsCallPython(t *testing.T) {
	t.Parallel()
	harness.Alone(t, func() {
		folder, err := filepath.Abs(filepath.Join("..", "..", "clients", "python", "tests", "schemas"))
		if err != nil {
			t.Fatal(err)
		}
		ctx := openPython(t, folder)
		t.Run("functions", func(t *testing.T) {
			want := model.Judgement{Mood: model.MoodGood, Score: 1, Words: []string{"a", "good"}}
			got := harness.Get(t, model.JudgeRemote(ctx, "a good day",
				&model.JudgeArguments{Mode: new(model.ModeExact), Limit: new(2)}))
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
			if got := harness.Get(t, model.JudgeRefs(ctx, mobula.Val("rain"), nil)); got.Mood != model.MoodBad ||
				got.Score != 0.5 {
				t.Errorf("got %+v", got)
			}
			if got := harness.Get(t, model.NormRemote(ctx, []float32{3, 4})); got != 5 {
				t.Errorf("the norm is %v", got)
			}
			if got := harness.Get(t, model.TotalRemote(ctx, []int{1, 2, 3}, mobula.Resource("scale", 0))); got != 6 {
				t.Errorf("the total is %v", got)
			}
			now := time.Now().UTC()
			whole, at := model.SplitRemote(ctx, 2.5, now)
			if n, back := harness.Get(t, whole), harness.Get(t, at); n != 2 || !back.Equal(now) {
				t.Errorf("got %d and %v, want 2 and %v", n, back, now)
			}
		})
		t.Run("tensors", func(t *testing.T) {
			got := harness.Get(t, model.ScaleRemote(ctx, mobula.TensorOf([]float64{1, 2, 3, 4}, 2, 2),
				&model.ScaleArguments{By: new(10.0)}))
			elements, err := mobula.Elements[float64](got)
			if err != nil || !slices.Equal(got.Shape, []int{2, 2}) ||
				!slices.Equal(elements, []float64{10, 20, 30, 40}) {
				t.Errorf("got %v of shape %v, %v", elements, got.Shape, err)
			}
			if _, err := mobula.Elements[float32](got); err == nil {
				t.Error("the elements were read as others")
			}
		})
		t.Run("streams", func(t *testing.T) {
			if got, err := read(ctx, model.WordsRemote(ctx, "to be or not")); err != nil ||
				!slices.Equal(got, []string{"to", "be", "or", "not"}) {
				t.Errorf("got %v, %v", got, err)
			}
		})
		t.Run("actors", func(t *testing.T) {
			counter := model.NewCounterRemote(ctx, &model.NewCounterArguments{Start: new(10)}, mobula.Name("counter"))
			if got := harness.Get(t, counter.AddRemote(ctx, nil)); got != 11 {
				t.Errorf("it counted to %d", got)
			}
			found, err := model.GetCounter(ctx, "counter")
			if err != nil {
				t.Fatal(err)
			}
			if got, err := read(ctx, found.StepsRemote(ctx, 2)); err != nil || !slices.Equal(got, []int{12, 13}) {
				t.Errorf("got %v, %v", got, err)
			}
			if got := harness.Get(t,
				counter.MoodRemote(ctx, model.Judgement{Mood: model.MoodBad, Score: 1})); got != "BAD" {
				t.Errorf("the method got the mood %q, and no member of the enum", got)
			}
			boxes := map[string]model.Box{"a": {X: 5}}
			if got := harness.Get(t,
				model.UseRemote(ctx, counter, boxes, model.LevelHigh, []any{"x"})); got != int64(20) {
				t.Errorf("got %v", got)
			}
		})
		t.Run("errors", func(t *testing.T) {
			_, err := model.JudgeRemote(ctx, "", nil).Get(ctx)
			if e, ok := errors.AsType[*mobula.Error](err); !ok || e.Kind != mobula.TaskFailed ||
				e.Function != "model.judge" {
				t.Errorf("got %+v", err)
			}
		})
	})
}

// describedTools does what clients/typescript/test/schemas/tools.ts does, as far as it is called here.
const describedTools = `
import * as mobula from "mobula";
mobula.remote("render", (url, format = "png", size) => new Uint8Array([url.length, format.length, size?.width ?? 0]));
mobula.remote("lines", function* (text) { yield* text.split("\n"); });
mobula.remote("later", async (when) => when);
mobula.remote("total", (...numbers) => numbers.reduce((a, b) => a + b, 0));
mobula.remote("divide", (a, b) => [Math.floor(a / b), a % b]);
mobula.actor("Counter", class {
  constructor(start = 0) { this.n = start; }
  add(by) { return (this.n += by); }
  async *steps(n) { for (let i = 0; i < n; i++) yield this.add(1); }
});
`

func TestTypedStubsCallTypeScript(t *testing.T) { //nolint:paralleltest // it changes the working directory
	ctx := openTypeScript(t)
	if err := os.WriteFile("tools.js", []byte(describedTools), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile("package.json", []byte(`{"type": "module"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := harness.Get(t, tools.RenderRemote(ctx, "four", nil)); !slices.Equal(got, []byte{4, 3, 0}) {
		t.Errorf("got %v, want the defaults", got)
	}
	sized := &tools.RenderArguments{Format: new(tools.FormatJpg), Size: &tools.Size{Width: 7}}
	if got := harness.Get(t, tools.RenderRemote(ctx, "four", sized)); !slices.Equal(got, []byte{4, 3, 7}) {
		t.Errorf("got %v, want what was given", got)
	}
	if got, err := read(ctx, tools.LinesRemote(ctx, "so\nit\ngoes")); err != nil ||
		!slices.Equal(got, []string{"so", "it", "goes"}) {
		t.Errorf("got %q, %v", got, err)
	}
	if got := harness.Get(t, tools.LaterRemote(ctx, nil)); got != nil {
		t.Errorf("got %v, want nothing", got)
	}
	if got := harness.Get(t, tools.TotalRemote(ctx, []float64{1, 2, 0.5})); got != 3.5 {
		t.Errorf("the total is %v", got)
	}
	quotient, rest := tools.DivideRemote(ctx, 17, 5)
	if q, r := harness.Get(t, quotient), harness.Get(t, rest); q != 3 || r != 2 {
		t.Errorf("17 by 5 is %v, and %v is left", q, r)
	}
	counter := tools.NewCounterRemote(ctx, &tools.NewCounterArguments{Start: new(10.0)})
	if got := harness.Get(t, counter.AddRemote(ctx, 2)); got != 12 {
		t.Errorf("it counted to %v", got)
	}
	if got, err := read(ctx, counter.StepsRemote(ctx, 2)); err != nil || !slices.Equal(got, []float64{13, 14}) {
		t.Errorf("got %v, %v", got, err)
	}
}
