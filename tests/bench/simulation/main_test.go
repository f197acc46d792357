package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/bench/sample"
	"github.com/mobula-dev/mobula/tests/framework/fixture"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

func TestMain(m *testing.M) {
	if os.Getenv(roleVariable) != "" {
		main()
		return
	}
	os.Exit(fixture.Isolated(m.Run))
}

func TestASmallSimulationPrintsEveryRow(t *testing.T) {
	t.Parallel()
	long.Test(t, "it starts six processes")
	var out strings.Builder
	record := func(c sample.Cell) error {
		_, err := fmt.Fprintln(&out, c.Table, c.Case, c.Column, c.Values)
		return err
	}
	if err := run(t.Context(), sizesOf(true), record); err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{"sleeping Executor nodes: 2", "empty Executor nodes: 2", "creation Loss [64]", "generation 4"} {
		if !strings.Contains(out.String(), row) {
			t.Errorf("the row %q is missing in:\n%s", row, &out)
		}
	}
}
