// Package sample connects a suite's Go program to the benchmark runner. __init__.py describes the variables and the
// format.
package sample

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
)

// Cell holds samples for one cell of a table.
type Cell struct {
	Table  string    `json:"table"`
	Case   string    `json:"case"`
	Column string    `json:"column"`
	Unit   string    `json:"unit"`
	Values []float64 `json:"values,omitempty"`
}

// Quick reports whether the program should use tiny sizes, which only show that it works.
func Quick() bool { return os.Getenv("BENCH_QUICK") == "1" }

// System returns the runner's name for the system that is measured.
func System() string { return os.Getenv("BENCH_SYSTEM") }

// Record reports samples to the runner. If the runner has not started this program, Record prints them.
func Record(c Cell) error {
	name := os.Getenv("BENCH_SAMPLES")
	if name == "" {
		return json.NewEncoder(os.Stdout).Encode(c)
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("record samples: %w", err)
	}
	return errors.Join(json.NewEncoder(f).Encode(c), f.Close())
}
