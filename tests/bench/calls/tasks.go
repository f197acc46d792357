package main

// Echo returns its argument.
//
//mobula:remote
func Echo(n int) int { return n }

// Compute takes a number of steps of a random number generator, and returns its state.
//
//mobula:remote
func Compute(steps int) int {
	state := 1
	for range steps {
		state = state*48271 ^ state>>7
	}
	return state
}

// Mirror is an actor without state.
//
//mobula:actor cpu=0
type Mirror struct{}

// NewMirror returns a Mirror.
func NewMirror() *Mirror { return &Mirror{} }

// Echo returns its argument.
func (*Mirror) Echo(n int) int { return n }
