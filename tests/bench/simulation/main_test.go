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

func TestWrongArgumentsAreRefusedBeforeAnyMeasurement(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"-workers 0 -nodes 1 2": `unexpected argument "2"`,
		"-workers 0 -nodes 1,x": `"x" is not a number`,
		"-workers 16":           "which is 256",
	} {
		var out strings.Builder
		if err := run(strings.Fields(args), &out); err == nil || !strings.Contains(err.Error(), want) || out.Len() > 0 {
			t.Errorf("%s: got the error %v and the output %q", args, err, out.String())
		}
	}
}
