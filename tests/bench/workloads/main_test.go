package main

import (
	"context"
	"errors"
	"math"
	"os"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/framework/fixture"
)

func TestMain(m *testing.M) { os.Exit(fixture.Isolated(m.Run)) }

func TestTheSmallestEfficientTaskIsAsLongAsTheOverhead(t *testing.T) {
	t.Parallel()
	for _, overhead := range []time.Duration{20 * time.Microsecond, 700 * time.Microsecond, 5 * time.Millisecond} {
		got, err := smallestEfficientTask(t.Context(), func(
			_ context.Context, tasks int, length time.Duration,
		) (time.Duration, error) {
			return time.Duration(tasks/workers) * (length + overhead), nil
		})
		if err != nil || math.Abs(float64(got)/float64(overhead)-1) > 0.01 {
			t.Errorf("with an overhead of %v: got %v, %v", overhead, got, err)
		}
	}
}

func TestNoTaskIsEfficientOnABusyMachine(t *testing.T) {
	t.Parallel()
	_, err := smallestEfficientTask(t.Context(), func(
		_ context.Context, tasks int, length time.Duration,
	) (time.Duration, error) {
		return time.Duration(tasks/workers) * 3 * length, nil
	})
	if !errors.Is(err, errNeverEfficient) {
		t.Errorf("got %v", err)
	}
}
