package main

import (
	"iter"
	"os"
	"time"
)

// Ticks yields until it is stopped, and then creates a file.
//
//mobula:remote
func Ticks(path string) iter.Seq[int] {
	return func(yield func(int) bool) {
		for yield(1) {
			<-time.After(time.Millisecond)
		}
		_ = os.WriteFile(path, nil, 0o600) // The test fails without the file.
	}
}

// Spin has no context through which it could be stopped.
//
//mobula:remote time_limit=20ms
func Spin() int { return (<-time.After(time.Hour)).Year() }

// Clock has an endless stream.
//
//mobula:actor
type Clock struct{}

// NewClock returns a Clock.
func NewClock() *Clock { return new(Clock) }

// Ticks is like the function Ticks.
func (*Clock) Ticks(path string) iter.Seq[int] { return Ticks(path) }
