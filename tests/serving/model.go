// Package serving tests the Go package serve against real actors.
package serving

import (
	"errors"
	"os"
)

//go:generate go run github.com/mobula-dev/mobula/codegen/cmd/mobula-gen .

// Model multiplies.
//
//mobula:actor
type Model struct{ factor int }

// ErrNoFactor is the error of a model that does not start.
var ErrNoFactor = errors.New("no factor")

// NewModel makes a model.
func NewModel(factor int) (*Model, error) {
	if factor == 0 {
		return nil, ErrNoFactor
	}
	return &Model{factor: factor}, nil
}

// One multiplies a number. A negative one ends the process.
func (m *Model) One(x int) int {
	if x < 0 {
		os.Exit(1) //nolint:forbidigo // the crash that is tested
	}
	return m.factor * x
}

// Many gives for each number its product and the size of the batch. It forgets those that are negative.
func (m *Model) Many(xs []int) [][2]int {
	var results [][2]int
	for _, x := range xs {
		if x >= 0 {
			results = append(results, [2]int{m.factor * x, len(xs)})
		}
	}
	return results
}
