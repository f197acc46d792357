package main

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// edges are values at the limits of their types, as they are read into any.
func edges() []any {
	var deep any = "bottom"
	for range 100 {
		deep = []any{deep}
	}
	return []any{
		nil, true, int64(math.MinInt64), int64(math.MaxInt64), uint64(math.MaxUint64), math.Inf(1), math.Inf(-1),
		math.SmallestNonzeroFloat64, complex(1, -2),
		"", "Zoë \x00 🐟", strings.Repeat("é", 100_000), []byte{}, bytes.Repeat([]byte{1, 2, 3}, 5<<20), []float32{0.5},
		[]int64{math.MinInt64}, time.Unix(1e9, 1).UTC(), time.Nanosecond, []any{},
		map[string]any{"": nil, "__proto__": []any{nil}}, deep,
	}
}

// tryValues has values come back from a language as they went, and one that lies in itself refused.
func tryValues(ctx context.Context, c callee) error {
	for i, want := range edges() {
		if got, err := c.echo(ctx, want).Get(ctx); err != nil || !reflect.DeepEqual(got, want) {
			return fmt.Errorf("value %d, a %T, came back as another %T: %w", i, want, got, err)
		}
	}
	if got, err := c.echo(ctx, math.NaN()).Get(ctx); fmt.Sprint(got) != "NaN" {
		return fmt.Errorf("got %v for NaN: %w", got, err)
	}
	back, err := c.echo(ctx, []any{AddRemote(ctx, 1, 2), NewCounterRemote(ctx, 4)}).Get(ctx)
	if err != nil {
		return err
	}
	list, _ := back.([]any)
	inner, isRef := list[0].(mobula.Ref[any])
	handle, isHandle := list[1].(mobula.Handle)
	if !isRef || !isHandle {
		return fmt.Errorf("a ref and a handle in a list came back as %#v", back)
	}
	if err := is(5)(CounterHandle{handle}.AddRemote(ctx, 1).Get(ctx)); err != nil {
		return err
	}
	if got, err := inner.Get(ctx); got != int64(3) {
		return fmt.Errorf("a ref in a list has the value %v: %w", got, err)
	}
	cycle := []any{nil}
	cycle[0] = cycle
	return fails(ctx, endOf(c.echo(ctx, cycle)), mobula.BadValue, "")
}
