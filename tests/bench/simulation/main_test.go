package main

import (
	"os"
	"strings"
	"testing"
)

func TestMain(m *testing.M) {
	if os.Getenv(roleVariable) != "" {
		main()
		return
	}
	m.Run()
}

func TestASmallSimulationPrintsEveryRow(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it starts six processes")
	}
	var out strings.Builder
	if err := run(strings.Fields("-nodes 2 -empty 1000 -length 20ms -workers 32 -fan-out 16"), &out); err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{"| 20ms | 2 |", "| empty | 2 |", "| creation | 64.0000 |", "| generation 4 |"} {
		if !strings.Contains(out.String(), row) {
			t.Errorf("the row %q is missing in:\n%s", row, &out)
		}
	}
}
