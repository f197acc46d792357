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
	long.Test(t, "it starts six clusters")
	var out strings.Builder
	requestsAtDeath, commandsAtEnd := 0.0, 0.0
	received := make(map[string]float64)
	record := func(c sample.Cell) error {
		if c.Table == "groups" && c.Column == "Records per member" {
			received[c.Case] = c.Values[0]
		}
		if c.Case == "One node dies" && c.Unit == "" {
			requestsAtDeath += c.Values[0]
		}
		if c.Case == "All jobs end" && c.Column == "Commands" {
			commandsAtEnd = c.Values[0]
		}
		_, err := fmt.Fprintln(&out, c.Table, c.Case, c.Column, c.Values)
		return err
	}
	if err := run(t.Context(), sizesOf(true), record); err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{
		"sleeping Executor nodes: 2", "empty Executor nodes: 2", "creation Loss [64]", "generation 4", "All jobs end",
	} {
		if !strings.Contains(out.String(), row) {
			t.Errorf("the row %q is missing in:\n%s", row, &out)
		}
	}
	// A member needs the record of the server, and a few versions of the records of the groups that it is offered.
	if n := received["64 nodes: start"]; n < 2 || n > 16 {
		t.Errorf("each of 64 members has received %v records", n)
	}
	if n, ok := received["64 nodes: all watches break"]; n != 0 || !ok {
		t.Errorf("each member has received %v records after its watches broke", n)
	}
	if jobs := sizesOf(true).jobs.jobs; commandsAtEnd != float64(jobs) {
		t.Errorf("the end of %d jobs has caused %v commands", jobs, commandsAtEnd)
	}
	// One request of each of the 64 nodes would exceed that.
	if requestsAtDeath == 0 || requestsAtDeath > 6*actorsPerLink {
		t.Errorf("the death of a node with %d actors has caused %v requests", actorsPerLink, requestsAtDeath)
	}
}
